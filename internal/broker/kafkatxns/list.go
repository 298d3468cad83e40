package kafkatxns

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/state/kafkatxn"
)

// maxConcurrentEntries limits the entries that one listing reads, or one sweep resolves, at a time.
const maxConcurrentEntries = 32

// Describe returns the current entry of an ID.
func (s *Service) Describe(ctx context.Context, n kafkatxn.Name) (_ kafkatxn.Entry, found bool, _ error) {
	e, err := s.store.read(ctx, n)
	return e.Entry, e.Exists(), err
}

// CheckProducer returns a rejection unless an instance currently owns an ID.
func (s *Service) CheckProducer(ctx context.Context, n kafkatxn.Name, of kafkatxn.Instance) error {
	_, err := s.update(ctx, change{name: n, apply: func(e kafkatxn.Entry, env kafkatxn.Env) (kafkatxn.Entry, error) { return e, e.Check(of, env) }})
	return err
}

// Scan calls f with each entry of a tenant, or of all tenants if that is empty, until f returns false. The order is arbitrary.
func (s *Service) Scan(ctx context.Context, tenant string, f func(*kafkatxn.Entry) bool) error {
	return s.scan(ctx, tenantPrefix(tenant), f)
}

// ScanID is like Scan for the entries that a tenant's identities have for one ID.
func (s *Service) ScanID(ctx context.Context, tenant, id string, f func(*kafkatxn.Entry) bool) error {
	return s.scan(ctx, idPrefix(tenant, id), func(e *kafkatxn.Entry) bool { return e.ID != id || f(e) })
}

func (s *Service) scan(ctx context.Context, prefix []byte, f func(*kafkatxn.Entry) bool) error {
	for values, err := range s.store.pages(ctx, kv.KeyScan{Prefix: prefix, Limit: 1000}) {
		if err != nil {
			return err
		}
		for i := range values {
			if e, err := decode(&values[i]); err != nil || !f(&e.Entry) {
				return err
			}
		}
	}
	return nil
}

// Unfinished returns the open and decided transactions of all tenants, without reading the other entries. It sends no request
// if the local catalog shows that the cluster has never had a transactional producer.
func (s *Service) Unfinished(ctx context.Context) (all []kafkatxn.Entry, err error) {
	if s.store.info() != nil {
		err = s.ScanUnfinished(ctx, "", func(e *kafkatxn.Entry) bool {
			all = append(all, *e)
			return true
		})
	}
	return all, err
}

// ScanUnfinished is like Scan for the open and decided transactions.
func (s *Service) ScanUnfinished(ctx context.Context, tenant string, f func(*kafkatxn.Entry) bool) error {
	for page, err := range s.store.pages(ctx, kv.KeyScan{Prefix: withKind(unfinishedKind, tenantPrefix(tenant)), KeysOnly: true}) {
		if err != nil {
			return err
		}
		for keys := range slices.Chunk(page, maxConcurrentEntries) {
			entries, err := s.readIndexed(ctx, keys)
			if err != nil || slices.ContainsFunc(entries, func(e stored) bool { return e.Unfinished() && !f(&e.Entry) }) {
				return err
			}
		}
	}
	return nil
}

// readIndexed reads the entries for some keys of the kind unfinishedKind.
func (s *Service) readIndexed(ctx context.Context, keys []kv.KeyValue) ([]stored, error) {
	entries := make([]stored, len(keys))
	var reads errgroup.Group
	for i := range keys {
		reads.Go(func() (err error) {
			entries[i], err = s.store.readKey(ctx, withKind(entryKind, keys[i].Key))
			return err
		})
	}
	return entries, reads.Wait()
}

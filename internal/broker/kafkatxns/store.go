package kafkatxns

import (
	"context"
	"errors"
	"iter"
	"sync/atomic"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// Topic is the name of the internal cache that holds the entries.
const Topic = "_quire.kafka-txns"

var topicName = statestore.CatalogName(Topic)

// errConflict means that another writer has changed an entry since it was read.
var errConflict = errors.New("the entry has changed")

// store reads and writes entries. A finished entry has a TTL. An unfinished one has a second key instead, by which it is found among
// the many IDs that Flink leaves behind.
type store struct {
	cfg   *Config
	cache atomic.Pointer[kv.InternalCache]
}

// stored is an entry with the version of its key, which is empty if the entry does not exist.
type stored struct {
	kafkatxn.Entry
	version string
}

// info returns the topic in the local catalog, or nil.
func (s *store) info() (t *catalog.Topic) {
	s.cfg.Control.View(func(c *catalog.Catalog) { t, _ = c.Lookup(topicName) })
	return t
}

// topic is like info for the topic's handle.
func (s *store) topic() *topics.Topic {
	if s.info() == nil {
		return nil
	}
	t, _ := s.cfg.Topics.LookupName(topicName) // the topic is never deleted
	return t
}

// create returns the cache, and creates it if necessary.
func (s *store) create(ctx context.Context) (*kv.InternalCache, error) {
	if c := s.cache.Load(); c != nil {
		return c, nil
	}
	// A node that has just started may not know the timeline yet.
	if err := s.cfg.Control.Barrier(ctx); err != nil {
		return nil, err
	}
	if err := s.enable(ctx); err != nil {
		return nil, err
	}
	c, err := s.cfg.Keys.OpenInternalCache(ctx, Topic)
	if err == nil {
		s.cache.Store(c)
	}
	return c, err
}

// open returns the cache, or nil if no node has created it.
func (s *store) open(ctx context.Context) (*kv.InternalCache, error) {
	if s.cache.Load() == nil && s.info() == nil {
		if err := s.cfg.Control.BarrierOf(ctx, topicName); err != nil || s.info() == nil {
			return nil, err
		}
	}
	return s.create(ctx)
}

// read returns the current entry of an ID.
func (s *store) read(ctx context.Context, n kafkatxn.Name) (stored, error) {
	e, err := s.readKey(ctx, keyOf(n))
	e.Name = n
	return e, err
}

func (s *store) readKey(ctx context.Context, key []byte) (stored, error) {
	c, err := s.open(ctx)
	if c == nil {
		return stored{}, err
	}
	v, err := c.Value(ctx, key)
	if err != nil || !v.Found {
		return stored{}, err
	}
	return decode(&v)
}

func decode(v *kv.KeyValue) (stored, error) {
	e, err := kafkatxn.DecodeEntry(v.Value)
	if err != nil {
		return stored{}, status.New(status.DataCorrupt, "cannot read key %q of %s: %w", v.Key, Topic, err)
	}
	return stored{e, v.Version}, nil
}

// replace stores next on condition that old is current, and otherwise returns errConflict.
func (s *store) replace(ctx context.Context, old stored, next kafkatxn.Entry) (stored, error) {
	put := leader.KeyWrite{Key: keyOf(next.Name), Value: next.Encode(), WithNext: old.Unfinished() != next.Unfinished()}
	put.Condition = keyindex.Condition{IfVersion: old.version, IfAbsent: old.version == ""}
	index := leader.KeyWrite{Key: withKind(unfinishedKind, put.Key)}
	if !next.Unfinished() {
		put.Expiry.TTL, index.Change = keyindex.TTLOf(s.cfg.Lifetime), leader.KeyDelete
	}
	ops := []leader.KeyWrite{put, index}
	outcomes, err := s.write(ctx, ops[:leader.GroupLen(ops)])
	if err != nil {
		return stored{}, err
	}
	switch out := &outcomes[0]; {
	case status.CodeOf(out.Err) == status.ConditionFailed:
		return stored{}, errConflict
	case out.Err != nil:
		return stored{}, out.Err
	case out.Version == keyindex.Version{}:
		return stored{}, leader.ErrResultLost
	default:
		return stored{next, out.Version.String()}, nil
	}
}

func (s *store) write(ctx context.Context, ops []leader.KeyWrite) ([]leader.KeyOutcome, error) {
	c, err := s.create(ctx)
	if err != nil {
		return nil, err
	}
	done := make(chan []leader.KeyOutcome, 1)
	c.ChangeInOrder(ops, func(outcomes []leader.KeyOutcome) { done <- outcomes })
	select {
	case outcomes := <-done:
		return outcomes, nil
	case <-ctx.Done():
		return nil, status.New(status.Unknown, "the write to %s has no outcome yet: %s", Topic, topics.WaitError(ctx).Error())
	}
}

// pages yields the pages of a scan that are not empty. An error ends it.
func (s *store) pages(ctx context.Context, q kv.KeyScan) iter.Seq2[[]kv.KeyValue, error] {
	return func(yield func([]kv.KeyValue, error) bool) {
		c, err := s.open(ctx)
		for more := c != nil; more; more = q.After != nil {
			var page kv.KeyPage
			if page, err = c.Page(ctx, q); err != nil || len(page.Items) > 0 && !yield(page.Items, nil) {
				break
			}
			q.After = page.Next
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

// count returns the number of a tenant's entries.
func (s *store) count(ctx context.Context, tenant string) (n int, _ error) {
	for keys, err := range s.pages(ctx, kv.KeyScan{Prefix: tenantPrefix(tenant), KeysOnly: true}) {
		if err != nil {
			return 0, err
		}
		n += len(keys)
	}
	return n, nil
}

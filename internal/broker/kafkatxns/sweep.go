package kafkatxns

import (
	"bytes"
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

const (
	sweepInterval = 10 * time.Second
	// sweepsPerUpkeep is how many sweeps pass between two checks of the replicas and the tenants.
	sweepsPerUpkeep = 6
)

// Sweep maintains the entries while this broker leads them, until ctx is done. It starts no timer before the cluster has had a
// transactional producer. Until then, topicsChanged must receive a value after each change of the catalog.
func (s *Service) Sweep(ctx context.Context, topicsChanged <-chan struct{}) {
	for s.store.info() == nil {
		select {
		case <-topicsChanged:
		case <-ctx.Done():
			return
		}
	}
	for tick := range tasks.Every(ctx, sweepInterval) {
		if !s.Leads() || s.cfg.Topics.ReadOnly() {
			continue
		}
		var err error
		if tick%sweepsPerUpkeep == 0 {
			s.cfg.Protect(ctx, Topic)
			err = s.removeDeletedTenants(ctx)
		}
		if err = errors.Join(err, s.finishForgotten(ctx)); err != nil && ctx.Err() == nil {
			s.cfg.Log.Debug("failed to sweep the kafka transactions", "err", err)
		}
	}
}

// finishForgotten resolves the transactions that no participant waits for, so that their entries expire (X7). Their topics may have
// been deleted, or a node may have stopped before the first Begin or after the last marker.
func (s *Service) finishForgotten(ctx context.Context) error {
	var resolving errgroup.Group
	resolving.SetLimit(maxConcurrentEntries)
	err := s.ScanUnfinished(ctx, "", func(e *kafkatxn.Entry) bool {
		if env, t := s.env(), e.Txn; e.Expire(env).Decided() && env.Now.Sub(e.Updated).Abs() >= time.Second {
			resolving.Go(func() error {
				_, err := s.Resolve(ctx, t)
				return err
			})
		}
		return true
	})
	return errors.Join(err, resolving.Wait())
}

// removeDeletedTenants deletes the entries of the tenants that no longer exist. It reads one key of each other tenant.
func (s *Service) removeDeletedTenants(ctx context.Context) error {
	for after := []byte(nil); ; {
		tenant, err := s.tenantAfter(ctx, after)
		if tenant == "" {
			return err
		}
		if err = s.cfg.CheckTenant(ctx, tenant); status.CodeOf(err) == status.TenantNotFound {
			err = s.removeTenant(ctx, tenant)
		}
		if err != nil {
			return err
		}
		after = tenantPrefix(tenant)
		after[len(after)-1]++
	}
}

// tenantAfter returns the tenant of the first entry after a key, or "".
func (s *Service) tenantAfter(ctx context.Context, key []byte) (string, error) {
	for keys, err := range s.store.pages(ctx, kv.KeyScan{Prefix: tenantPrefix(""), After: key, Limit: 1, KeysOnly: true}) {
		if err != nil {
			return "", err
		}
		if tenant, _, ok := bytes.Cut(keys[0].Key[1:], []byte("/")); ok {
			return string(tenant), nil
		}
	}
	return "", nil
}

// removeTenant aborts a tenant's open transactions, and deletes its finished entries. The next upkeep finds any that remain.
func (s *Service) removeTenant(ctx context.Context, tenant string) error {
	var failed error
	err := s.ScanUnfinished(ctx, tenant, func(e *kafkatxn.Entry) bool {
		_, failed = s.Abort(ctx, e.Txn)
		return failed == nil
	})
	if err = errors.Join(err, failed); err != nil {
		return err
	}
	for keys, err := range s.store.pages(ctx, kv.KeyScan{Prefix: tenantPrefix(tenant), KeysOnly: true}) {
		var deletions []leader.KeyWrite
		for _, k := range keys {
			if finished := k.Expiry != 0; finished {
				deletions = append(deletions, leader.KeyWrite{Key: k.Key, Change: leader.KeyDelete, Condition: keyindex.Condition{IfVersion: k.Version}})
			}
		}
		if err == nil {
			_, err = s.store.write(ctx, deletions)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

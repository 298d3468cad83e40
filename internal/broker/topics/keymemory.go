package topics

import (
	"slices"

	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// The key indexes of caches, counters and indexed logs are held in memory. Each range has an account in a
// membudget.KeyShare, which decides who may add keys and who must evict. Existing keys are never rejected.

// KeyMemory returns the memory of all key indexes.
func (b *Manager) KeyMemory() *membudget.KeyShare { return b.keyMemory }

// KeyIndexBytes returns the estimated size of all key indexes.
func (b *Manager) KeyIndexBytes() int64 { return b.keyMemory.Used() }

// ReadCache returns the broker-wide read caches.
func (b *Manager) ReadCache() *logreader.Cache { return b.maps }

// openKeyAccount returns the account for the key indexes of one of t's ranges.
func (t *Topic) openKeyAccount(readByKey bool) *membudget.KeyAccount {
	if t.name.IsInternal() || !readByKey {
		return t.b.keyMemory.Open("")
	}
	return t.b.keyMemory.Open(t.name.Tenant)
}

// CheckTransactionMemory returns limit_reached if the key indexes have no memory left even for transactions.
func (b *Manager) CheckTransactionMemory() error {
	if b.keyMemory.AdmitsTransactions() {
		return nil
	}
	return b.keyMemoryError()
}

// errKeyMemory has no figures, because it is sent to tenants and created at a high rate.
var errKeyMemory = status.New(status.LimitReached, "the broker's memory for keys, or the tenant's part of it, is full: "+
	"restart the broker with a larger --memory, or give up data: delete keys of caches and counters or give them a TTL, "+
	"set when-full=evict on a cache, or trim logs with a key index")

func (b *Manager) keyMemoryError() error {
	b.metrics.Limit("key_index_bytes")
	return errKeyMemory
}

// RoomForKeys returns limit_reached if the range may not add a key. The state of groups and queues is exempt, because a
// failed write would end their leases.
func (s leaderEnv) RoomForKeys() error {
	if b := s.r.b; !s.r.keyAccount.Admits() && !slices.Contains(b.cfg.StateTopics, s.r.t.name.Short()) {
		return b.keyMemoryError()
	}
	return nil
}

// RoomForEffects is like RoomForKeys, for the effects of committed transactions.
func (s leaderEnv) RoomForEffects() error {
	if s.r.keyAccount.Admits() || s.r.b.keyMemory.AdmitsEffects() {
		return nil
	}
	return s.r.b.keyMemoryError()
}

// KeyPressure returns what the range must do to relieve the key memory.
func (s leaderEnv) KeyPressure() leader.KeyPressure {
	return leader.KeyPressure{Short: s.r.b.keyMemory.Short(), Evict: s.r.keyAccount.EvictionFraction()}
}

// Evicted counts evicted keys in the metrics.
func (s leaderEnv) Evicted(keys int) { s.r.b.metrics.EvictedKeys.Add(float64(keys)) }

// measureKeys records the current size of the range's key index. The caller must hold the range lock.
func (r *Range) measureKeys() {
	n := int64(0)
	if keys := r.Keys(); keys != nil {
		n = keys.Memory()
	}
	if n != r.keyMemory {
		r.keyAccount.Add(n - r.keyMemory)
		r.keyMemory = n
	}
}

// purgeKeys removes dead keys from the leader's index and evicts keys in the background, and reports whether there may
// be more such work. It does not wait for compaction, which can take long. The caller must hold the range lock.
func (r *Range) purgeKeys() bool {
	if r.purging {
		return true
	}
	state := r.PlanPurge(r.b.keyMemory.Short())
	evicting := r.Evict(r.keyAccount.EvictionFraction())
	r.purging = (state == leader.PurgeNow || evicting) && r.b.Spawn(func() {
		for r.purgeStep() {
		}
	})
	return state != leader.NoPurge || evicting
}

// purgeStep continues the passes that purgeKeys has begun, and reports whether they have more to do. It waits for the
// tombstones of an eviction to commit, so that they cannot crowd out the appends of clients.
func (r *Range) purgeStep() bool {
	part := r.lock()
	purging := r.Purge()
	evicting := !purging && r.Evict(0)
	committed := make(chan error, 1)
	if evicting {
		r.OnceCommitted(func(err error) { committed <- err })
	}
	more := (purging || evicting) && r.b.ctx.Err() == nil
	r.purging = more
	r.measureKeys()
	part.FlushAndUnlock()
	if evicting {
		_ = waitFor(r.b.ctx, committed) // after a failure, the next step finds that the range is not served
	}
	return more
}

// maintainKeyMemory refreshes the division of the key memory, and wakes the idle caches that must evict. It runs at each
// maintenance tick.
func (b *Manager) maintainKeyMemory() {
	s := b.keyMemory
	s.Refresh()
	b.metrics.KeyIndexes(s.Used(), s.Committed(), s.Limit())
	if !s.NeedsEviction() {
		return
	}
	for _, t := range b.AllTopics() {
		state := t.state.Load()
		for i := 0; state.Info.Settings.Evict && i < len(state.activeRanges); i++ {
			if r := state.activeRanges[i]; r.keyAccount.EvictionFraction() > 0 && r.RemoteLeader().IsZero() {
				r.idleState.Store(nil)
				b.needsMaintenance.add(t)
			}
		}
	}
}

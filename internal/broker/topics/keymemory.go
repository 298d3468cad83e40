package topics

import (
	"slices"

	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/producers"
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
	if b := s.r.b; !s.r.memory.keyAccount.Admits() && !slices.Contains(b.cfg.StateTopics, s.r.t.name.Short()) {
		return b.keyMemoryError()
	}
	return nil
}

// RoomForEffects is like RoomForKeys, for the effects of committed transactions.
func (s leaderEnv) RoomForEffects() error {
	if s.r.memory.keyAccount.Admits() || s.r.b.keyMemory.AdmitsEffects() {
		return nil
	}
	return s.r.b.keyMemoryError()
}

// KeyPressure returns what the range must do to relieve the key memory.
func (s leaderEnv) KeyPressure() leader.KeyPressure {
	return leader.KeyPressure{Short: s.r.b.keyMemory.Short(), Evict: s.r.memory.keyAccount.EvictionFraction()}
}

// Evicted counts evicted keys in the metrics.
func (s leaderEnv) Evicted(keys int) { s.r.b.metrics.EvictedKeys.Add(float64(keys)) }

// rangeMemory charges the key index and the deduplication state of one range to the broker's budgets, and frees keys when
// memory is short. Its fields, except for keyAccount, are protected by the range lock.
type rangeMemory struct {
	r *Range
	// keyAccount is charged with keyBytes and the size of the follower index.
	keyAccount *membudget.KeyAccount

	// keyBytes is the estimated size of the leader's key index at the last commit or maintenance.
	keyBytes int64
	// purging is set while a goroutine removes dead keys from the index.
	purging bool
	// chargedProducers is the deduplication state whose memory is charged to the broker's budget, or nil.
	chargedProducers *producers.State
}

// measureKeys records the current size of the range's key index. The caller must hold the range lock.
func (m *rangeMemory) measureKeys() {
	n := int64(0)
	if keys := m.r.leader.Keys(); keys != nil {
		n = keys.Memory()
	}
	if n != m.keyBytes {
		m.keyAccount.Add(n - m.keyBytes)
		m.keyBytes = n
	}
}

// purgeKeys removes dead keys from the leader's index and evicts keys in the background, and reports whether there may
// be more such work. It does not wait for compaction, which can take long. The caller must hold the range lock.
func (m *rangeMemory) purgeKeys() bool {
	r := m.r
	if m.purging {
		return true
	}
	state := r.leader.PlanPurge(r.b.keyMemory.Short())
	evicting := r.leader.Evict(m.keyAccount.EvictionFraction())
	m.purging = (state == leader.PurgeNow || evicting) && r.b.Spawn(func() {
		for m.purgeStep() {
		}
	})
	return state != leader.NoPurge || evicting
}

// purgeStep continues the passes that purgeKeys has begun, and reports whether they have more to do. It waits for the
// tombstones of an eviction to commit, so that they cannot crowd out the appends of clients.
func (m *rangeMemory) purgeStep() bool {
	r := m.r
	part := r.lock()
	purging := r.leader.Purge()
	evicting := !purging && r.leader.Evict(0)
	committed := make(chan error, 1)
	if evicting {
		r.leader.OnceCommitted(func(err error) { committed <- err })
	}
	more := (purging || evicting) && r.b.ctx.Err() == nil
	m.purging = more
	m.measureKeys()
	part.FlushAndUnlock()
	if evicting {
		_ = waitFor(r.b.ctx, committed) // after a failure, the next step finds that the range is not served
	}
	return more
}

// maintainKeyMemory refreshes the division of the key memory, and wakes the idle caches that must evict. It runs at each
// maintenance tick.
func (s *scheduler) maintainKeyMemory() {
	share := s.b.keyMemory
	share.Refresh()
	s.b.metrics.KeyIndexes(share.Used(), share.Committed(), share.Limit())
	if !share.NeedsEviction() {
		return
	}
	for _, t := range s.b.AllTopics() {
		state := t.state.Load()
		for i := 0; state.Info.Settings.Evict && i < len(state.activeRanges); i++ {
			if r := state.activeRanges[i]; r.memory.keyAccount.EvictionFraction() > 0 && r.RemoteLeader().IsZero() {
				r.maintenance.idle.Store(nil)
				s.due.add(t)
			}
		}
	}
}

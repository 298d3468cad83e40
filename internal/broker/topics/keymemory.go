package topics

import (
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// The key indexes of caches, counters and indexed logs are held in memory. Their total size is tracked
// incrementally and recomputed after ranges are dropped. Once it reaches Config.KeyIndexBytes, new keys
// are rejected and no new follower index is built. Existing keys are never affected.

// recomputeKeyMemory sets the total size of the key indexes from the per-range sizes.
func (b *Manager) recomputeKeyMemory(topics []*Topic) {
	sum := int64(0)
	for _, t := range topics {
		for _, r := range t.state.Load().activeRanges {
			sum += r.keyMemory.Load() + r.followerIndex.memory.Load()
		}
	}
	b.keyMemory.Store(sum)
}

// KeyIndexBytes returns the estimated size of all key indexes.
func (b *Manager) KeyIndexBytes() int64 { return b.keyMemory.Load() }

// ReadCache returns the broker-wide read caches.
func (b *Manager) ReadCache() *logreader.Cache { return b.maps }

// keyMemoryFull reports whether the key indexes have reached Config.KeyIndexBytes.
func (b *Manager) keyMemoryFull() bool { return b.keyMemory.Load() >= b.cfg.KeyIndexBytes }

// CheckKeyMemory returns limit_reached once the key indexes have reached their memory limit.
func (b *Manager) CheckKeyMemory() error {
	if !b.keyMemoryFull() {
		return nil
	}
	b.metrics.Limit("key_index_bytes")
	return status.New(status.LimitReached,
		"key indexes use %d bytes and have reached this broker's memory limit: delete keys of caches and counters, "+
			"trim logs with a key index or shorten their retention, or restart with a larger --memory", b.keyMemory.Load())
}

// measureKeys records the current size of the range's key index. The caller must hold the range lock.
func (r *Range) measureKeys() {
	n := int64(0)
	if keys := r.Keys(); keys != nil {
		n = keys.Memory()
	}
	if n != r.keyMemory.Load() {
		r.b.keyMemory.Add(n - r.keyMemory.Swap(n))
	}
}

// keyMemoryShort reports whether dead keys should be purged without delay. It leaves room for the keys that arrive
// before the next maintenance tick.
func (b *Manager) keyMemoryShort() bool { return b.keyMemory.Load() >= b.cfg.KeyIndexBytes/2 }

// purgeKeys removes deleted and expired keys from the leader's index in the background, and reports whether there may
// be any. It does not wait for compaction, which can take long. The caller must hold the range lock.
func (r *Range) purgeKeys() bool {
	if r.purging {
		return true
	}
	state := r.PlanPurge(r.b.keyMemoryShort())
	r.purging = state == leader.PurgeNow && r.b.Spawn(func() {
		for more := true; more; {
			part := r.lock()
			more = r.Purge() && r.b.ctx.Err() == nil
			r.purging = more
			r.measureKeys()
			part.FlushAndUnlock()
		}
	})
	return state != leader.NoPurge
}

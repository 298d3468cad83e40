//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"slices"

	"github.com/quirelog/quire/client"
)

// evictingKeyMemory is the key memory of the brokers in a run with evictWorkload. About a hundred of its keys fit.
const evictingKeyMemory = 512 << 10

// keyMemory returns the brokers' limit for key indexes, or zero for the default.
func (p plan) keyMemory() int64 {
	if slices.Contains(p.workloads, "evict") {
		return evictingKeyMemory
	}
	return 0
}

// evictWorkload writes several times the keys that fit into a cache that evicts, beside the other workloads, which must
// not notice. No write may be rejected, memory must stay limited, and all replicas must keep the same keys.
func evictWorkload(w *world) {
	w.createTopic("evict", client.TopicCache, "when-full=evict")
	key := func(n int) []byte { return fmt.Appendf(nil, "%04000d", n) }
	a, written, newest := w.actor("evicter"), 0, -1
	w.repeat(func(ctx context.Context) {
		for range 3 {
			_, err := a.Cache("evict").Put(ctx, key(written), value(written))
			if written++; !a.note(err) {
				return
			}
			newest = written - 1
		}
	})
	w.finally("evicted", func(ctx context.Context) error {
		for _, m := range w.machines {
			if m.proc != nil && m.proc.broker != nil {
				if used := m.proc.broker.Topics.KeyIndexBytes(); used > evictingKeyMemory*3/2 {
					return fmt.Errorf("the key indexes of %s take %d bytes", m.name, used)
				}
			}
		}
		for n := written - 1; n >= 0; n -= 1 + (written-n)/10 {
			_, kept, err := a.Cache("evict").Get(ctx, key(n))
			if err != nil {
				return err
			}
			_, keptByReplica, err := a.Cache("evict").Get(ctx, key(n), client.StaleOK())
			if err != nil {
				return err
			}
			if kept != keptByReplica || n == newest && !kept {
				return fmt.Errorf("key %d of %d is kept by the leader: %t, and by a replica: %t", n, written, kept, keptByReplica)
			}
		}
		return nil
	})
}

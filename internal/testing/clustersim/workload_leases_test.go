//go:build simruntime

package clustersim

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

// gentleSequels hand a node's queues over instead of losing them, so they end no lease. A full disk causes a failover.
var gentleSequels = []string{"", "restart", "busyfiles", "evacuate", "newnode", "shrink"}

// leasesWorkload holds long leases in several queues. Operations and gentle sequels must not end any.
func leasesWorkload(w *world) {
	l, producer := w.emptyLog("held"), w.actor("held-producer")
	w.repeat(func(ctx context.Context) { l.write(ctx, producer, l.next()) })
	type lease struct {
		client.Job
		protected bool
	}
	for _, name := range []string{"a", "b", "c"} {
		q := w.client("held-"+name).Queue(l.topic, name)
		var held []lease
		w.poll(func(ctx context.Context) {
			protected := w.protectsLeases()
			jobs, _ := q.Claim(ctx, 5, client.ClaimLease(time.Hour)) // a failure only costs a sample
			for _, job := range jobs {
				held = append(held, lease{job, protected})
			}
			for ; len(held) > 3; held = held[1:] {
				if err := held[0].Ack(ctx); status.CodeOf(err) == status.StaleReceipt && held[0].protected && w.protectsLeases() {
					w.failf("lost-lease", "queue %s: %v", name, err)
				}
			}
		})
	}
}

// protectsLeases reports whether the current phase is free of faults that may end a lease.
func (w *world) protectsLeases() bool {
	switch w.phase {
	case "setup", "storm", "healed":
		return len(w.faults) == 0
	}
	return slices.Contains(gentleSequels, w.sequel) && !w.riskedQuorum
}

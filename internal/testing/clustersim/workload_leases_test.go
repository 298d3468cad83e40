//go:build simruntime

package clustersim

import (
	"context"
	"time"

	"github.com/quirelog/quire/client"
)

// leasesWorkload holds long leases in several queues at all times, so that leaseAudit notices any that ends early.
func leasesWorkload(w *world) {
	l, producer := w.emptyLog("held"), w.actor("held-producer")
	w.repeat(func(ctx context.Context) { l.write(ctx, producer, l.next()) })
	for _, name := range []string{"a", "b", "c"} {
		q := w.client("held-"+name).Queue(l.topic, name)
		var held []client.Job
		w.poll(func(ctx context.Context) {
			jobs, _ := q.Claim(ctx, 5, client.ClaimLease(time.Hour)) // a failure only costs a sample
			for held = append(held, jobs...); len(held) > 3; held = held[1:] {
				_ = held[0].Ack(ctx) // leaseAudit checks the response
			}
		})
	}
}

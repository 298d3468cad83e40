//go:build simruntime

package clustersim

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

func TestOverdueJobsAreListedAfterEachNodeHasRestarted(t *testing.T) {
	scenario(t, func(w *world, n1, n2, n3 *machine) {
		w.createAt(n1, "t", client.TopicLog)
		c := w.via(n3)
		soon, later := time.Now().Add(40*time.Second), time.Now().Add(7*24*time.Hour)
		enqueue := func() {
			_, err := c.Produce(w.ctx, "t", record.Record{Value: []byte("a"), NotBefore: soon}, record.Record{Value: []byte("b"), NotBefore: later})
			w.must(err)
		}
		enqueue()
		_, err := c.Queue("t", "q").Claim(w.ctx, 1)
		w.must(err)
		enqueue() // the queue does not read these
		time.Sleep(time.Minute)
		for _, n := range []*machine{n1, n2, n3} {
			faults["kill"](w, n)()
			w.eventually("exact counts", func(ctx context.Context) error {
				for r, err := range w.admin.Admin().Readers(ctx, "t") {
					if err != nil || r.Counts == nil {
						return fmt.Errorf("no counts: %w %s", err, r.Unavailable)
					}
					if *r.Counts != (client.QueueCounts{Ready: 2, Delayed: 2}) || r.Lag.Oldest.Sub(soon).Abs() > time.Millisecond {
						return fmt.Errorf("%+v since %v, want 2 delayed and 2 ready since %v", *r.Counts, r.Lag.Oldest, soon)
					}
					return nil
				}
				return errors.New("the queue is not listed")
			})
		}
	})
}

//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// Topics are created, rolled, split and merged without a pause. Every cut must succeed quickly, and no writer may get an error.
func TestCutsSucceedWhileCatalogChanges(t *testing.T) {
	scenario(t, func(w *world, _, _, _ *machine) {
		busy, stop := context.WithCancel(w.ctx)
		for _, m := range w.machines {
			w.createAt(m, m.name, client.TopicLog)
			c := w.via(m)
			w.writers.Go(func() {
				for busy.Err() == nil {
					_, err := c.Produce(w.ctx, m.name, record.Record{Key: value(1), Value: make([]byte, 70<<10)}) // it fills a segment
					w.must(err)
				}
			})
			w.writers.Go(func() {
				for i := 0; busy.Err() == nil; i++ {
					name := fmt.Sprint(m.name, "-", i)
					_, err := c.Admin().CreateTopic(w.ctx, name, client.TopicConfig{})
					w.must(err)
					w.logf("split and merge: %v, %v", c.Admin().SplitTopic(w.ctx, name, nil), c.Admin().MergeTopic(w.ctx, name))
				}
			})
		}
		for i := range 9 {
			began := time.Now()
			taken, err := w.machines[i%3].running().Topics.Cuts().Take(w.ctx)
			if w.must(err); len(taken.Unavailable) > 0 || time.Since(began) > time.Second {
				w.failf("cut", "cut %d took %v, and lacks %d topics", i, time.Since(began), len(taken.Unavailable))
			}
			time.Sleep(50 * time.Millisecond)
		}
		stop()
		w.await("flush", &w.writers)
	})
}

//go:build simruntime

package clustersim

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// secret is in all the data that these scripts delete.
const secret = "top-secret"

// TestErasureSurvivesFailover cuts the power of a cache's leader while an erasure waits for that cache.
func TestErasureSurvivesFailover(t *testing.T) {
	scenario(t, func(w *world, n1, n2, _ *machine) {
		w.deleteSecrets(n1)
		w.admin = w.via(n2)
		w.background.Go(func() {
			time.Sleep(time.Second)
			n1.kill(true)
		})
		w.eventually("erase", func(ctx context.Context) error {
			e, err := w.admin.Admin().Erase(ctx, client.EraseOptions{})
			if err == nil && !e.Done() {
				err = fmt.Errorf("%+v", e)
			}
			return err
		})
		w.expectNoSecrets()
	})
}

// TestErasureDeadlineSurvivesPowerFailures lets most of a day pass while all nodes are down. What is due must then follow
// from the logs alone, and the journals must be wiped by processes that have deleted nothing.
func TestErasureDeadlineSurvivesPowerFailures(t *testing.T) {
	scenario(t, func(w *world, n1, _, _ *machine) {
		w.deleteSecrets(n1)
		time.Sleep(70 * time.Second) // the coordinator deletes the dead letter
		for _, downtime := range []time.Duration{17 * time.Hour, 0} {
			for _, m := range w.machines {
				m.kill(true)
				m.skew += downtime
			}
			time.Sleep(6 * time.Minute)
		}
		w.expectNoSecrets()
	})
}

// deleteSecrets stores and deletes a cache's value and a topic with a dead letter, both led by m.
func (w *world) deleteSecrets(m *machine) {
	w.createAt(m, "cache", client.TopicCache, "segment-bytes=1GiB")
	w.createAt(m, "jobs", client.TopicLog)
	cache, queue := w.admin.Cache("cache"), w.admin.Queue("jobs", "q")
	for _, key := range []string{"live", secret} {
		_, err := cache.Put(w.ctx, []byte(key), []byte(key))
		w.must(err)
	}
	_, err := w.admin.Produce(w.ctx, "jobs", record.Record{Value: []byte(secret)})
	w.must(err)
	jobs, err := queue.Claim(w.ctx, 1, client.ClaimMaxWait(5*time.Second))
	w.must(err)
	w.must(queue.Reject(w.ctx, jobs[0].Receipt))
	time.Sleep(time.Second)
	w.must(w.admin.Admin().DeleteTopic(w.ctx, "jobs"))
	w.must(cache.Delete(w.ctx, []byte(secret)))
}

// expectNoSecrets searches every byte of every disk, and checks that the cache has kept its other value.
func (w *world) expectNoSecrets() {
	w.eachStored(func(where string, data []byte) {
		if bytes.Contains(data, []byte(secret)) {
			w.failf("erased", "%s has deleted data", where)
		}
	})
	w.eventually("live-value", func(ctx context.Context) error {
		items, err := client.Collect(w.admin.Cache("cache").Scan(ctx, nil))
		if err == nil && len(items) != 1 {
			err = fmt.Errorf("the cache has %d keys, want 1", len(items))
		}
		return err
	})
}

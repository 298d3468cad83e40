package coordinator_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// leadDirectory makes a broker the leader of the directory, and waits until all brokers know that.
func (q *movingQueue) leadDirectory(at int) {
	q.mu.Lock()
	q.depose(at)
	q.mu.Unlock()
	q.faults.Wait()
}

// A broker keeps a queue in memory after it has lost the leadership of its store. Another broker then shards the
// queue, which moves it to the directory, which the first broker now leads.
func TestFormerCoordinatorServesQueueThatWasShardedElsewhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(1, true, false)
		defer w.close()
		w.mu.Lock()
		w.calm = true
		w.mu.Unlock()
		w.withMoves()
		q := &movingQueue{world: w, t: t, u: w.user()}
		q.claim()
		q.mustMove(1) // led by broker 1
		for range 20 {
			q.claim() // every broker learns where the queue is
		}
		q.leadDirectory(1)
		for key, sharded := byte(0), false; !sharded; key++ {
			if key == 200 {
				t.Fatal("the queue was not sharded")
			}
			w.append(&batch.Record{Key: []byte{key}})
			q.claim()
			tasks.Pause(t.Context(), 100*time.Millisecond)
			w.mu.Lock()
			sharded = w.isCut("q")
			w.mu.Unlock()
		}
		for key := range byte(30) {
			w.append(&batch.Record{Key: []byte{key}})
		}
		for claimed := 0; claimed < 30; {
			n := len(q.claim())
			if claimed += n; n == 0 {
				t.Fatalf("claimed %d records, want 30", claimed)
			}
		}
	})
}

func TestFormerCoordinatorServesQueueThatWasResumedElsewhere(t *testing.T) {
	withMovingQueue(t, func(t *testing.T, q *movingQueue) {
		for i, resume := range []bool{false, true} {
			m := &quirev1.PauseRequest{Topic: "t", Queue: "q", Resume: resume}
			if _, err := request[*quirev1.PauseResponse](t.Context(), q.u, wire.TypePauseRequest, m); err != nil {
				t.Fatal(err)
			}
			q.leadDirectory(1 - i)
		}
		if records := q.claim(); len(records) != 1 {
			t.Errorf("claimed %d records, want 1", len(records))
		}
	})
}

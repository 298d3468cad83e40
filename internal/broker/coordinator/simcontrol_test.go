package coordinator_test

import (
	"context"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Pause, purge and reset keep their promises under the faults of the other simulations, including late writes, and
// for even seeds while the queue is sharded and its parts move.
func TestPauseAndPurgeHoldUnderFaults(t *testing.T) {
	first, last := seeds(t)
	if os.Getenv(seedVariable)+os.Getenv(countVariable) == "" {
		last = first + (last-first)/2
	}
	sum := map[string]int{}
	for seed := first; seed <= last && !t.Failed(); seed++ {
		var w *world
		synctest.Test(t, func(*testing.T) { w = runOperatedQueue(seed) })
		for what, n := range w.counts {
			sum[what] += n
		}
		for _, broken := range w.broken[:min(len(w.broken), 3)] {
			t.Errorf("seed %d: %s\n%s", seed, broken, strings.Join(w.trace, "\n"))
		}
	}
	for _, what := range []string{"claims while paused", "claimed after purge", "purged when sharded", "reset to start"} {
		if sum[what] == 0 && last > first {
			t.Errorf("no run produced the event %q", what)
		}
	}
}

// operatedQueue is the model of a queue with one consumer and one operator. Records are identified by their append
// times. The fields are guarded by world.mu.
type operatedQueue struct {
	w *world
	// pauses counts the confirmed pauses, and paused is true until the operator sends a resume.
	pauses int
	paused bool
	// Records up to purged were appended before a confirmed purge was first sent, and must not be delivered. Records
	// after kept were appended after it was confirmed, and must be delivered.
	purged, kept     ident.Timestamp
	delivered, acked map[ident.Timestamp]bool
	// rewound is true once a reset to the start has been sent, after which any record may be repeated.
	rewound bool
}

func runOperatedQueue(seed uint64) *world {
	w := newWorld(seed, seed%2 == 0, os.Getenv(seedVariable) != "")
	defer w.close()
	w.level.Store(6)
	w.withLateWrites()
	q := &operatedQueue{w: w, delivered: map[ident.Timestamp]bool{}, acked: map[ident.Timestamp]bool{}}
	operator, consumer := w.user(), w.user()
	values := map[string]string{"max-attempts": "0", "order": []string{"none", "key"}[seed/2%2]}
	operator.insist(wire.TypeAlterQueueRequest, &quirev1.AlterQueueRequest{Topic: "t", Queue: "q", Settings: &quirev1.QueueSettings{Values: values}})
	w.users.Go(w.user().write)
	w.users.Go(func() { q.operate(operator, seed%3 == 0) })
	w.faults.Go(w.injectFaults)
	for !w.isCalm() {
		consumer.pause(time.Second)
		q.consume(consumer)
	}
	w.users.Wait()
	w.faults.Wait()
	q.drain(consumer)
	return w
}

// pause lets a random amount of simulated time pass; see world.travel.
func (u *user) pause(most time.Duration) { <-time.After(u.draw(most)) }

// insist repeats a request until it succeeds.
func (u *user) insist(t wire.Type, m wire.Message) {
	for began := time.Now(); ; u.pause(time.Second) {
		_, err := request[wire.Message](context.Background(), u, t, m)
		if err == nil {
			return
		}
		if time.Since(began) > settleTimeout {
			u.w.locked(func() { u.w.fail("no progress: %v fails with %v", t, err) })
			return
		}
	}
}

func (w *world) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// operate pauses and purges the queue twice, and then resets it to the start if rewind is set.
func (q *operatedQueue) operate(u *user, rewind bool) {
	w := q.w
	for id := uint64(1); id <= 2; id++ {
		u.pause(10 * time.Second)
		u.insist(wire.TypePauseRequest, &quirev1.PauseRequest{Topic: "t", Queue: "q"})
		w.locked(func() { q.paused, q.pauses = true, q.pauses+1 })
		u.pause(5 * time.Second)
		w.locked(func() { q.paused = false })
		u.insist(wire.TypePauseRequest, &quirev1.PauseRequest{Topic: "t", Queue: "q", Resume: true})

		u.pause(5 * time.Second)
		var before ident.Timestamp
		w.locked(func() { before = w.topic.clock })
		purge := &quirev1.ResetQueueRequest{Topic: "t", Queue: "q", Purge: true, Id: id}
		u.insist(wire.TypeResetQueueRequest, purge)
		w.locked(func() {
			w.note("purge %d is confirmed", id)
			if q.purged, q.kept = before, w.topic.clock; w.isCut("q") {
				w.counts["purged when sharded"]++
			}
		})
		u.pause(3 * time.Second)
		u.insist(wire.TypeResetQueueRequest, purge) // a late retry must not remove what was appended since
	}
	if rewind {
		w.locked(func() {
			q.rewound, q.purged, q.kept = true, 0, 0
			clear(q.delivered)
			w.counts["reset to start"]++
		})
		u.insist(wire.TypeResetQueueRequest, &quirev1.ResetQueueRequest{Topic: "t", Queue: "q", Id: 3})
	}
}

// consume claims a few records, checks them against the model, and acknowledges most of them.
func (q *operatedQueue) consume(u *user) {
	w, ctx := q.w, context.Background()
	var asked operatedQueue
	w.locked(func() { asked = *q })
	res, err := request[*quirev1.ClaimResponse](ctx, u, wire.TypeClaimRequest,
		&quirev1.ClaimRequest{Topic: "t", Queue: "q", Max: 2, LeaseMs: 3000, WaitMs: uint32(u.rng.IntN(500))})
	if err != nil {
		return
	}
	w.locked(func() {
		paused := asked.paused && q.paused && asked.pauses == q.pauses
		if paused {
			w.counts["claims while paused"]++
		}
		for _, r := range res.Records {
			name := ident.Timestamp(r.AppendTimeUs)
			w.note("%s is delivered", r.Value)
			switch q.delivered[name] = true; {
			case paused:
				w.fail("%s is delivered while the queue is paused", r.Value)
			case q.rewound:
			case name <= asked.purged:
				w.fail("%s is delivered after it was purged", r.Value)
			case q.acked[name]:
				w.fail("%s is delivered after it was acknowledged", r.Value)
			case asked.purged > 0:
				w.counts["claimed after purge"]++
			}
		}
	})
	for _, r := range res.Records {
		if u.rng.IntN(4) == 0 {
			continue
		}
		settled, err := request[*quirev1.SettleResponse](ctx, u, wire.TypeSettleRequest,
			&quirev1.SettleRequest{Topic: "t", Queue: "q", Verdict: ack, Receipts: []string{r.Receipt}})
		if err == nil && len(settled.Refused) == 0 {
			w.locked(func() { q.acked[ident.Timestamp(r.AppendTimeUs)] = true })
		}
	}
}

// drain consumes until the queue is empty, and checks that no record was lost.
func (q *operatedQueue) drain(u *user) {
	w := q.w
	for began := time.Now(); ; q.consume(u) {
		left, err := request[*quirev1.DescribeQueueResponse](context.Background(), u, wire.TypeDescribeQueueRequest,
			&quirev1.DescribeQueueRequest{Topic: "t", Queue: "q"})
		if err == nil && left.Depth == 0 {
			break
		}
		if time.Since(began) > settleTimeout {
			w.locked(func() { w.fail("no progress: the queue has %v, error %v", left, err) })
			return
		}
	}
	w.locked(func() {
		for _, r := range w.topic.all {
			if r.name > q.kept && !r.gone && !q.delivered[r.name] {
				w.fail("%s was never delivered, although no purge removed it", r.value)
			}
		}
	})
}

package coordinator_test

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// BusyQueueRate makes any queue that delivers records count as busy, in runs with sharding.
func (b *simBroker) BusyQueueRate() int {
	if !b.w.cuts {
		return math.MaxInt32
	}
	return 0
}

func (b *simBroker) NodeCount() int   { return cmp.Or(int(b.w.nodes.Load()), simBrokers) }
func (b *simBroker) NodeName() string { return fmt.Sprint("n", b.at) }

// PlanMove occasionally requests that parts be moved.
func (b *simBroker) PlanMove([]string, int) func(context.Context) {
	w := b.w
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.calm || b.rng.IntN(5) < 3 {
		return nil
	}
	return func(context.Context) {
		w.mu.Lock()
		defer w.mu.Unlock()
		if !w.calm {
			w.counts["parts moved"]++
			w.depose(b.rng.IntN(simBrokers))
		}
	}
}

// upgrade raises the feature level while consumers hold leases. No queue is sharded before that.
func (w *world) upgrade() {
	w.level.Store(2)
	<-time.After(w.user().draw(faultDuration / 4)) // see world.travel
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isCut("plain") || w.isCut("ordered") {
		w.fail("a queue is cut before all nodes know of that")
	}
	w.level.Store(3)
}

// isCut reports whether the queue's stored state is sharded. The caller must hold w.mu.
func (w *world) isCut(queue string) bool {
	for key, v := range w.caches[statestore.Readers].values {
		if in := (varint.Scanner{Rest: v.Value}); strings.HasSuffix(key, queue) {
			in.Uvarint()
			in.Uvarint()
			return rq.LayoutOf(in.Rest).IsSharded()
		}
	}
	return false
}

// cutAndDelete uses a queue until it is sharded and then deletes it immediately. None of its parts may be
// served afterwards.
func (u *user) cutAndDelete() {
	const name = "doomed"
	w, ctx := u.w, context.Background()
	extend := &quirev1.SettleRequest{Topic: "t", Queue: name, Verdict: quirev1.SettleRequest_VERDICT_EXTEND}
	for more := 1 + u.rng.IntN(6); more > 0; {
		if <-time.After(u.draw(time.Second)); w.isCalm() { // see world.travel
			return
		}
		res, _ := request[*quirev1.ClaimResponse](ctx, u, wire.TypeClaimRequest, &quirev1.ClaimRequest{Topic: "t", Queue: name, Max: 2, LeaseMs: 3_600_000})
		for _, r := range res.GetRecords() {
			extend.Receipts = append(extend.Receipts, r.Receipt)
		}
		w.mu.Lock()
		if w.isCut(name) {
			more--
		}
		w.mu.Unlock()
	}
	for {
		_, err := request[*quirev1.DeleteReaderResponse](ctx, u, wire.TypeDeleteReaderRequest, &quirev1.DeleteReaderRequest{Topic: "t", Queue: name})
		if err == nil || status.CodeOf(err) == status.ReaderNotFound {
			break
		}
		<-time.After(u.draw(time.Second))
	}
	served := false
	for _, receipt := range extend.Receipts {
		extend.Receipts = []string{receipt}
		res, err := request[*quirev1.SettleResponse](ctx, u, wire.TypeSettleRequest, extend)
		served = served || err == nil && len(res.Refused) == 0
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.counts["deleted when cut"]++; served || w.isCut(name) {
		w.fail("a part of a deleted queue is still there")
	}
}

// A waiting claim receives a new record immediately, regardless of which part owns the record and which broker
// serves the claim.
func TestWaitingClaimWakesForAnyPart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(1, true, false)
		defer w.close()
		w.mu.Lock()
		w.calm = true
		w.mu.Unlock()
		w.level.Store(3)
		u := w.user()
		for n := range 60 {
			after, key := u.draw(300*time.Millisecond), oneEach('a', "")[u.rng.IntN(3)]
			if n > 30 { // the queue is sharded by now; let watches time out between records
				after = u.draw(20 * time.Second)
			}
			due := time.Now().Add(after)
			time.AfterFunc(after, func() { w.append(&batch.Record{Key: []byte(key)}) })
			res, err := request[*quirev1.ClaimResponse](t.Context(), u, wire.TypeClaimRequest,
				&quirev1.ClaimRequest{Topic: "t", Queue: "q", WaitMs: 60_000, LeaseMs: 3_600_000})
			if late := time.Since(due); err != nil || len(res.Records) != 1 || late > 200*time.Millisecond {
				t.Fatalf("claim %d, %v after the record: %v, %v", n, late, res, err)
			}
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		if !w.isCut("q") {
			t.Error("queue is not sharded")
		}
	})
}

package coordinator_test

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// retry repeats a request until it has a final response, as clients do.
func retry[R wire.Message](c *cluster, t wire.Type, m wire.Message) (res R, err error) {
	c.t.Helper()
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); <-time.After(100 * time.Millisecond) {
		var response wire.Message
		if response, err = c.Handle(c.t.Context(), t, m); err == nil {
			return response.(R), nil
		}
		if status.IsPermanent(err) || !status.Lookup(status.CodeOf(err)).Retryable {
			return res, err
		}
	}
	c.t.Fatalf("%v still fails after a minute: %v", t, err)
	return res, err
}

// mustRetry is like retry, but the final response must be a success.
func mustRetry[R wire.Message](c *cluster, t wire.Type, m wire.Message) R {
	c.t.Helper()
	res, err := retry[R](c, t, m)
	if err != nil {
		c.t.Fatalf("%v: %v", t, err)
	}
	return res
}

func alterRequest(name, value string) *quirev1.AlterQueueRequest {
	return &quirev1.AlterQueueRequest{Topic: "t", Queue: "q", Settings: &quirev1.QueueSettings{Values: map[string]string{name: value}}}
}

// worker is a consumer of queue q that tolerates faults. It checks that no record is delivered after its ack or reject
// was confirmed.
type worker struct {
	c *cluster
	// settled holds the IDs of those records.
	settled map[string]bool
}

func newWorker(c *cluster) *worker { return &worker{c, map[string]bool{}} }

func (w *worker) claim() []*quirev1.QueueRecord {
	w.c.t.Helper()
	m := &quirev1.ClaimRequest{Topic: "t", Queue: "q", Max: 10, LeaseMs: 3000, WaitMs: 500}
	records := mustRetry[*quirev1.ClaimResponse](w.c, wire.TypeClaimRequest, m).Records
	for _, r := range records {
		if w.settled[r.Id] {
			w.c.t.Fatalf("%s is delivered after it was settled", r.Value)
		}
	}
	return records
}

// settle sends a verdict, and reports whether it may have been applied.
func (w *worker) settle(verdict quirev1.SettleRequest_Verdict, r *quirev1.QueueRecord) bool {
	res, err := retry[*quirev1.SettleResponse](w.c, wire.TypeSettleRequest, settleRequest(verdict, r))
	confirmed := err == nil && len(res.Refused) == 0
	w.settled[r.Id] = confirmed && verdict != nack
	return confirmed || status.CodeOf(err) == status.Unknown
}

func (w *worker) describe() *quirev1.DescribeQueueResponse {
	return mustRetry[*quirev1.DescribeQueueResponse](w.c, wire.TypeDescribeQueueRequest, &quirev1.DescribeQueueRequest{Topic: "t", Queue: "q"})
}

// process passes records to handle until the queue is empty. handle reports whether it may have settled the record.
// Those records must have exactly the wanted values.
func (w *worker) process(want []string, handle func(*quirev1.QueueRecord) bool) {
	w.c.t.Helper()
	done := map[string]string{}
	eventually(w.c.t, fmt.Sprint("processing of ", want), func() bool {
		for _, r := range w.claim() {
			if handle(r) {
				done[r.Id] = string(r.Value)
			}
		}
		return len(done) >= len(want) && w.describe().Depth == 0
	})
	if got := slices.Sorted(maps.Values(done)); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		w.c.t.Fatalf("processed %q, want %q", got, want)
	}
}

func (w *worker) ackAll(want ...string) {
	w.c.t.Helper()
	w.process(want, func(r *quirev1.QueueRecord) bool { return w.settle(ack, r) })
}

// keepBusy appends and acknowledges a record for each future part of the queue, and then pauses.
func (w *worker) keepBusy() {
	left := oneEach('A', "")
	w.c.produce("t", left...)
	eventually(w.c.t, "an ack of each record", func() bool {
		for _, r := range w.claim() {
			if w.settle(ack, r) {
				left = slices.DeleteFunc(left, func(v string) bool { return v == string(r.Value) })
			}
		}
		return len(left) == 0
	})
	<-time.After(700 * time.Millisecond)
}

func (w *worker) shardQueue() {
	w.c.busy.Store(true)
	eventually(w.c.t, "sharding", func() bool {
		w.keepBusy()
		return len(w.describe().Brokers) == clusterSize
	})
}

// assignment sends a member's request to group g, and returns the response with its decoded cursor.
func (c *cluster) assignment(m *quirev1.SyncGroupRequest) (*quirev1.SyncGroupResponse, cursors.Cursor) {
	c.t.Helper()
	m.Topic, m.Group, m.SessionMs, m.HeardTurn = "t", "g", 3_600_000, math.MaxUint64
	res := mustRetry[*quirev1.SyncGroupResponse](c, wire.TypeSyncGroupRequest, m)
	at, err := cursors.Decode(res.Cursor)
	if err != nil {
		c.t.Fatal(err)
	}
	return res, at
}

package bench

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/record"
)

// fakeQueue is a WorkQueue that delivers a fixed list of records, which a test may corrupt.
type fakeQueue struct {
	records []record.Record
	depth   uint64
	claimed int
}

func (l *fakeQueue) Claim(_ context.Context, n int) ([]record.Record, error) {
	n = min(n, len(l.records))
	out := l.records[:n]
	l.records, l.claimed = l.records[n:], n
	return out, nil
}

func (l *fakeQueue) Ack(context.Context) error {
	l.depth -= uint64(l.claimed)
	return nil
}

func (l *fakeQueue) Depth(context.Context) (uint64, error) { return l.depth, nil }

// newFakeQueueLoad returns a load with 100 records per writer, and the queue that holds them.
func newFakeQueueLoad(t *testing.T) (*QueueLoad, *fakeQueue) {
	w := write(t)
	q := &fakeQueue{depth: uint64(len(w.records))}
	for _, r := range w.records {
		q.records = append(q.records, record.Record{Key: r.key, Value: r.value})
	}
	return &QueueLoad{Settings: Settings{Batch: 2}, Queues: []WorkQueue{q}, Content: w.content, Ledger: w.ledger}, q
}

func TestQueueLoadDetectsViolations(t *testing.T) {
	tests := []struct {
		name string
		harm func(q *fakeQueue)
		want string
	}{
		{"nothing", func(*fakeQueue) {}, ""},
		{"a record comes after its ack", func(q *fakeQueue) { q.records = slices.Insert(q.records, 10, q.records[3]) }, "after it was acknowledged"},
		{"a record is given to two", func(q *fakeQueue) { q.records = slices.Insert(q.records, 10, q.records[10]) }, "delivered to two consumers"},
		{"a record is lost", func(q *fakeQueue) { q.records = q.records[1:] }, "delivered no records"},
		{"a record was lost before", func(q *fakeQueue) { q.depth-- }, "the queue has 199 records, want 200"},
		{"a value is another", func(q *fakeQueue) { q.records[7].Value[63]++ }, "has the wrong value"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, q := newFakeQueueLoad(t)
				tt.harm(q)
				_, err := l.Work(t.Context())
				switch {
				case tt.want == "" && (err != nil || l.Acked() != 200 || l.Times().Left != 0):
					t.Errorf("%v, %d acknowledged, %d left", err, l.Acked(), l.Times().Left)
				case tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want)):
					t.Errorf("%v, want %q", err, tt.want)
				}
			})
		})
	}
}

func TestQueueLoadKeepsFixedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := newFakeQueueLoad(t)
		l.Rate, l.Duration = 100, time.Second
		took, err := l.Work(t.Context())
		if want := 980 * time.Millisecond; err != nil || took != want || l.Acked() != 100 || l.Times().Left != 100 {
			t.Errorf("%d records in %s, %d left, %v; want 100 in %s, 100 left", l.Acked(), took, l.Times().Left, err, want)
		}
	})
}

// slowHandle is one handle on a shared fakeQueue. Each claim and acknowledgement takes a second.
type slowHandle struct {
	*fakeQueue
	mu   *sync.Mutex
	held int
}

func (h *slowHandle) Claim(ctx context.Context, n int) ([]record.Record, error) {
	<-time.After(time.Second)
	h.mu.Lock()
	defer h.mu.Unlock()
	recs, err := h.fakeQueue.Claim(ctx, n)
	h.held = len(recs)
	return recs, err
}

func (h *slowHandle) Ack(context.Context) error {
	<-time.After(time.Second)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.depth -= uint64(h.held)
	return nil
}

func TestPrefetchOverlapsClaimsWithAcknowledgements(t *testing.T) {
	load, q := newFakeQueueLoad(t)
	load.Batch = 7 // leaves a partial last claim
	claims := (len(q.records) + load.Batch - 1) / load.Batch
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		worker := &prefetchingQueue{WorkQueue: &slowHandle{fakeQueue: q, mu: &mu}, spare: &slowHandle{fakeQueue: q, mu: &mu}}
		defer worker.Close()
		load.Queues = []WorkQueue{worker}
		took, err := load.Work(t.Context())
		if want := time.Duration(claims+1) * time.Second; err != nil || took != want || q.depth != 0 {
			t.Errorf("took %s and left %d records, error %v; want %s", took, q.depth, err, want)
		}
	})
}

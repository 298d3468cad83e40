//go:build ci

package node_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/status"
)

func subscribe(t *testing.T, b *node.Broker, req logreader.SubscribeRequest) *logreader.Subscription {
	t.Helper()
	s, err := b.Logs.Subscribe(context.Background(), req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

func produceAll(t *testing.T, b *node.Broker, topic string, list []string) {
	t.Helper()
	for _, v := range list {
		if err := produce(b, topic, v); err != nil {
			t.Fatal(err)
		}
	}
}

// next reads deliveries until it has n records. It returns them and the size of each overflow gap.
func next(t *testing.T, s *logreader.Subscription, n int) (records []string, gaps []uint64) {
	t.Helper()
	for len(records) < n {
		d, err := s.Next(context.Background())
		if err != nil {
			t.Fatal(err)
		}
		if d.Gap != nil {
			if d.Gap.Reason != logreader.GapOverflow || !d.Gap.Known {
				t.Fatalf("gap %+v", d.Gap)
			}
			gaps = append(gaps, d.Gap.Records)
		}
		records = append(records, values(t, d)...)
	}
	return records, gaps
}

// Under OverflowBlock, a subscriber without credit falls behind and loses nothing.
func TestBlockedSubscriberLosesNothing(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", nil)
	s := subscribe(t, b, logreader.SubscribeRequest{Topic: "t", QueueRecords: 5})
	produceAll(t, b, "t", numbers(0, 50))
	s.Grant(1000, 1<<20)
	got, gaps := next(t, s, 50)
	same(t, got, numbers(0, 50))
	if gaps != nil {
		t.Errorf("gaps %v", gaps)
	}
}

// A subscription delivers no more records than were granted.
func TestSubscriptionRespectsCredit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := open(t, vfs.NewMem())
		create(t, b, "t", nil)
		s := subscribe(t, b, logreader.SubscribeRequest{Topic: "t"})
		if err := produce(b, "t", numbers(0, 20)...); err != nil {
			t.Fatal(err)
		}
		s.Grant(7, 1<<20)
		got, _ := next(t, s, 7)
		same(t, got, numbers(0, 7))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if d, err := s.Next(ctx); status.CodeOf(err) != status.Canceled {
			t.Errorf("beyond the window: %v, %v", values(t, d), err)
		}
		s.Grant(100, 1<<20)
		got, _ = next(t, s, 13)
		same(t, got, numbers(7, 20))
		s.Close()
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// shutWindow makes the subscription notice that it has no credit.
func shutWindow(t *testing.T, s *logreader.Subscription) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if _, err := s.Next(ctx); status.CodeOf(err) != status.Canceled {
		t.Fatalf("Next with a closed window = %v, want canceled", err)
	}
}

func TestDropOldestKeepsNewestRecords(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", nil)
	s := subscribe(t, b, logreader.SubscribeRequest{Topic: "t", Overflow: logreader.OverflowDropOldest, QueueRecords: 10})
	shutWindow(t, s)
	produceAll(t, b, "t", numbers(0, 50))
	s.Grant(1000, 1<<20)
	got, gaps := next(t, s, 10)
	same(t, got, numbers(40, 50))
	if fmt.Sprint(gaps) != "[40]" {
		t.Errorf("gaps %v, want 40 records", gaps)
	}
}

// An overflow gap does not count internal records.
func TestOverflowGapCountsUserRecords(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", nil)
	s := subscribe(t, b, logreader.SubscribeRequest{Topic: "t", Overflow: logreader.OverflowDropOldest, QueueRecords: 10})
	shutWindow(t, s)
	h := batch.Producer{ID: randomProducerID(1), Session: 1}
	for n := uint64(1); n <= 50; n++ {
		expectProduce(t, b, "t", sequences(h, n, n), "appended")
		h.Floor, h.Prev = n, n
		if n%5 == 0 { // each new segment starts with an internal producer snapshot
			if err := b.Topics.Admin().RestripeTopic(context.Background(), "t"); err != nil {
				t.Fatal(err)
			}
		}
	}
	s.Grant(1000, 1<<20)
	d, err := s.Next(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	got := values(t, d)
	if d.Gap == nil || !d.Gap.Known || d.Gap.Records+uint64(len(got)) != 50 {
		t.Errorf("a gap of %+v before %d records of 50", d.Gap, len(got))
	}
	same(t, got, numbers(51-len(got), 51))
}

// A retention gap counts only user records.
func TestRetentionGapCountsUserRecords(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", map[string]string{"segment-bytes": "65536"})
	h := batch.Producer{ID: randomProducerID(1), Session: 1}
	key := strings.Repeat("k", 4000)
	const all = 400
	for n := uint64(1); n <= all; n++ {
		expectProduce(t, b, "t", sequences(h, n, n, key), "appended")
		h.Floor, h.Prev = n, n
	}
	kept, err := b.Logs.Fetch(context.Background(), logreader.FetchRequest{Topic: "t", MaxRecords: 30}) // in the second segment
	if err != nil {
		t.Fatal(err)
	}
	if _, err := b.Topics.Admin().AlterTopic(context.Background(), "t", map[string]string{"retention-bytes": "300000"}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "retention", func() bool { return describe(t, b, "t").Start > 100 })
	d, err := b.Logs.Fetch(context.Background(), logreader.FetchRequest{Topic: "t", Start: logreader.Start{Kind: logreader.StartCursor, Cursor: kept.Cursor}})
	if err != nil {
		t.Fatal(err)
	}
	first := 0
	if _, err := fmt.Sscanf(values(t, d)[0], "v%d", &first); err != nil {
		t.Fatal(err)
	}
	if d.Gap == nil || !d.Gap.Known || d.Gap.Records != uint64(first-31) {
		t.Errorf("a gap of %+v between records 30 and %d", d.Gap, first)
	}
}

func TestDropNewestKeepsOldestRecords(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", nil)
	s := subscribe(t, b, logreader.SubscribeRequest{Topic: "t", Overflow: logreader.OverflowDropNewest, QueueRecords: 10})
	shutWindow(t, s)
	produceAll(t, b, "t", numbers(0, 50))
	s.Grant(1000, 1<<20)
	got, gaps := next(t, s, 10)
	same(t, got, numbers(0, 10))
	if gaps != nil {
		t.Errorf("gaps %v before the queue", gaps)
	}
	produceAll(t, b, "t", numbers(50, 53))
	got, gaps = next(t, s, 3)
	same(t, got, numbers(50, 53))
	if fmt.Sprint(gaps) != "[40]" {
		t.Errorf("gaps %v, want 40 records", gaps)
	}
}

func TestDisconnectEndsSlowSubscription(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", nil)
	s := subscribe(t, b, logreader.SubscribeRequest{Topic: "t", Overflow: logreader.OverflowDisconnect, QueueRecords: 10})
	produceAll(t, b, "t", numbers(0, 11))
	if _, err := s.Next(context.Background()); status.CodeOf(err) != status.SlowConsumer {
		t.Errorf("Next with 11 records queued and a limit of 10 = %v, want slow_consumer", err)
	}
}

// A stalled subscriber does not delay the others.
func TestSlowSubscriberDoesNotDelayOthers(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", nil)
	for _, o := range []logreader.Overflow{logreader.OverflowBlock, logreader.OverflowDropOldest, logreader.OverflowDropNewest} {
		subscribe(t, b, logreader.SubscribeRequest{Topic: "t", Overflow: o, QueueRecords: 1})
	}
	s := subscribe(t, b, logreader.SubscribeRequest{Topic: "t"})
	s.Grant(1000, 1<<20)
	for i := range 100 {
		produceAll(t, b, "t", numbers(i, i+1))
		got, _ := next(t, s, 1)
		same(t, got, numbers(i, i+1))
	}
}

// Filters are applied by the broker, and cursors advance past the records that they exclude.
func TestFiltersPickByKeyAndPrefix(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", nil)
	for range 3 {
		if err := produce(b, "t", "a", "b", "c", "d"); err != nil { // keys k0 k1 k2 k0
			t.Fatal(err)
		}
	}
	fetch := func(f logreader.Filter, start logreader.Start, max int) ([]string, string) {
		d, err := b.Logs.Fetch(context.Background(), logreader.FetchRequest{Topic: "t", Filter: f, Start: start, MaxRecords: max})
		if err != nil {
			t.Fatal(err)
		}
		return values(t, d), d.Cursor
	}
	got, _ := fetch(logreader.Filter{Key: []byte("k0")}, logreader.Start{}, 0)
	same(t, got, []string{"a", "d", "a", "d", "a", "d"})
	got, _ = fetch(logreader.Filter{Prefix: []byte("k")}, logreader.Start{}, 0)
	if len(got) != 12 {
		t.Errorf("prefix k: %d records", len(got))
	}
	got, _ = fetch(logreader.Filter{Key: []byte("k")}, logreader.Start{}, 0)
	if len(got) != 0 {
		t.Errorf("key k: %v", got)
	}
	var all []string
	start := logreader.Start{}
	for range 10 {
		part, cursor := fetch(logreader.Filter{Key: []byte("k0")}, start, 1)
		all = append(all, part...)
		start = logreader.Start{Kind: logreader.StartCursor, Cursor: cursor}
	}
	same(t, all, []string{"a", "d", "a", "d", "a", "d"})
	_, err := b.Logs.Fetch(context.Background(), logreader.FetchRequest{Topic: "t", Filter: logreader.Filter{Key: []byte("a"), Prefix: []byte("a")}})
	if status.CodeOf(err) != status.InvalidArgument {
		t.Errorf("both filters: %v", err)
	}
}

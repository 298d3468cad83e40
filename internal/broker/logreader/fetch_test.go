package logreader

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/status"
)

func TestStartSelectsFirstRecord(t *testing.T) {
	c := newFakeCluster(t)
	c.produce("a", "b") // at time 1
	c.roll(1)
	c.produce("c")
	c.split(1)
	c.produce("d")
	for at, want := range map[ident.Timestamp][]string{1: {"a", "b", "c", "d"}, 2: {"c", "d"}, 3: {"d"}, 4: nil} {
		if got, _ := c.fetchAll(FetchRequest{Start: Start{Kind: StartTime, Time: at}}); !slices.Equal(got, want) {
			t.Errorf("from time %d: got %q, want %q", at, got, want)
		}
	}
	end := c.fetch(FetchRequest{Start: Start{Kind: StartEnd}})
	c.want(end)
	c.produce("e")
	c.want(c.fetch(FetchRequest{Start: after(end.Cursor)}), "e")
}

func TestCursorResumesInsideBatch(t *testing.T) {
	c := newFakeCluster(t)
	c.produce("a", "b", "c")
	c.write(batch.Control, "internal")
	c.roll(1) // drops the uncommitted batch
	c.write(batch.Control, "internal")
	c.produce("d")
	first := c.fetch(FetchRequest{MaxRecords: 2})
	c.want(first, "a", "b")
	if first.AtEnd {
		t.Error("AtEnd is set although records remain")
	}
	c.want(c.fetch(FetchRequest{Start: after(first.Cursor)}), "c", "d")
	c.want(c.fetch(FetchRequest{Start: after(first.Start)}), "a", "b", "c", "d")
}

func TestInvalidRequestsAreRejected(t *testing.T) {
	c := newFakeCluster(t)
	c.produce("a")
	changed := func(change func(*cursors.Cursor)) FetchRequest {
		at := c.log.locator.end()
		change(&at)
		return FetchRequest{Start: after(at.Encode())}
	}
	for name, test := range map[string]struct {
		req  FetchRequest
		want status.Code
	}{
		"malformed cursor": {FetchRequest{Start: after("nonsense")}, status.CursorInvalid},
		"other topic":      {changed(func(at *cursors.Cursor) { at.Topic = ident.TopicID{8} }), status.CursorInvalid},
		"future offset":    {changed(func(at *cursors.Cursor) { at.Entries[0].Place.Offset++ }), status.CursorInvalid},
		"future epoch":     {changed(func(at *cursors.Cursor) { at.Entries[0].Place.Epoch++ }), status.CursorInvalid},
		"future range":     {changed(func(at *cursors.Cursor) { at.Entries[0].Place.Range++ }), status.CursorInvalid},
		"unknown start":    {FetchRequest{Start: Start{Kind: 99}}, status.InvalidArgument},
		"key and prefix":   {FetchRequest{Filter: Filter{Key: []byte("a"), Prefix: []byte("a")}}, status.InvalidArgument},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := c.log.Fetch(t.Context(), test.req)
			wantCode(t, err, test.want)
		})
	}
}

func TestCursorAheadOfStaleWatermarkIsAccepted(t *testing.T) {
	c := newFakeCluster(t)
	c.lagging = true
	c.produce("a", "b")
	at := c.log.locator.end()
	at.Entries[0].Place.Offset = 1 // as issued by a broker that is up to date
	c.want(c.fetch(FetchRequest{Start: after(at.Encode())}), "b")
}

func TestFetchStopsAtHighWatermark(t *testing.T) {
	c := newFakeCluster(t)
	c.produce("a")
	c.write(batch.Data, "b")
	d := c.fetch(FetchRequest{})
	c.want(d, "a")
	c.commit()
	c.want(c.fetch(FetchRequest{Start: after(d.Cursor)}), "b")
}

func TestEndIsConfirmedByLeader(t *testing.T) {
	c := newFakeCluster(t)
	c.produce("a")
	c.lagging = true
	c.produce("b")

	c.leaderErr = status.New(status.Unavailable, "no leader")
	d := c.fetch(FetchRequest{})
	if c.want(d, "a"); d.AtEnd {
		t.Error("AtEnd is set without a leader")
	}
	for _, start := range []Start{after(d.Cursor), {Kind: StartEnd}} {
		_, err := c.log.Fetch(t.Context(), FetchRequest{Start: start})
		wantCode(t, err, status.Unavailable)
	}

	c.leaderErr = nil
	d = c.fetch(FetchRequest{})
	if c.want(d, "a", "b"); !d.AtEnd {
		t.Error("AtEnd is not set after the leader confirmed the end")
	}
}

func TestRetentionGapCountsUserRecords(t *testing.T) {
	c := newFakeCluster(t)
	c.produce("a", "b")
	c.write(batch.Control, "internal")
	c.produce("c")
	cursor := c.fetch(FetchRequest{MaxRecords: 1}).Cursor
	c.roll(1)
	c.produce("d")
	c.trim(1)

	d := c.fetch(FetchRequest{Start: after(cursor)})
	c.want(d, "d")
	wantGap(t, d, Gap{Reason: GapRetention, Records: 2, Known: true})
	for _, start := range []Start{{}, after(d.Start)} {
		if got, _ := c.fetchAll(FetchRequest{Start: start}); !slices.Equal(got, []string{"d"}) {
			t.Errorf("from %+v: got %q, want d", start, got)
		}
	}
}

func TestCursorInLostTailGetsGap(t *testing.T) {
	c := newFakeCluster(t)
	c.produce("a")
	c.produce("b", "c")
	_, cursor := c.fetchAll(FetchRequest{})
	c.failOver(1, 1)
	c.produce("x", "y", "z")
	d := c.fetch(FetchRequest{Start: after(cursor)})
	c.want(d, "x", "y", "z")
	wantGap(t, d, Gap{Reason: GapLost, Records: 2, Known: true})
}

func TestFilterSelectsKeys(t *testing.T) {
	for _, indexed := range []bool{false, true} {
		c := newFakeCluster(t)
		c.info.Settings.KeyIndex = indexed
		c.produce("a=1", "ab=1", "b=1")
		c.roll(1)
		c.produce("b=2", "a=2")
		for _, test := range []struct {
			filter Filter
			want   []string
		}{
			{Filter{Key: []byte("a")}, []string{"a=1", "a=2"}},
			{Filter{Key: []byte("b")}, []string{"b=1", "b=2"}},
			{Filter{Prefix: []byte("a")}, []string{"a=1", "ab=1", "a=2"}},
			{Filter{Key: []byte("c")}, nil},
		} {
			got, cursor := c.fetchAll(FetchRequest{Filter: test.filter, MaxRecords: 1})
			if !slices.Equal(got, test.want) {
				t.Errorf("indexed=%v, filter %+v: got %q, want %q", indexed, test.filter, got, test.want)
			}
			c.want(c.fetch(FetchRequest{Start: after(cursor)})) // the cursor is past the other keys too
		}
	}
}

func TestKeysStayInOrderAcrossSplitsAndMerges(t *testing.T) {
	c := newFakeCluster(t)
	reshapes := []func(){
		func() { c.split(1) },    // into 2 and 3
		func() { c.split(3) },    // into 4 and 5
		func() { c.merge(2, 4) }, // into 6
		func() { c.merge(6, 5) },
		func() {},
	}
	for n, reshape := range reshapes {
		c.produce(generation(n)...)
		reshape()
	}
	for _, limit := range []int{1, 3, 16, 0} {
		got, _ := c.fetchAll(FetchRequest{MaxRecords: limit})
		next := map[string]int{}
		for _, v := range got {
			if want := fmt.Sprint(keyOf(v), "=", next[keyOf(v)]); v != want {
				t.Fatalf("limit %d: got %s, want %s", limit, v, want)
			}
			next[keyOf(v)]++
		}
		if want := 16 * len(reshapes); len(got) != want {
			t.Errorf("limit %d: got %d records, want %d", limit, len(got), want)
		}
	}
}

func TestFetchLimits(t *testing.T) {
	c := newFakeCluster(t)
	large := "k=" + strings.Repeat("x", 1000)
	for range 3 {
		c.produce(large)
	}
	c.want(c.fetch(FetchRequest{MaxBytes: 1}), large) // the first record is delivered regardless of its size
	if d := c.fetch(FetchRequest{MaxBytes: 1500}); d.Records() > 2 || d.AtEnd {
		t.Errorf("a fetch of 1500 bytes returned %d records, AtEnd %v", d.Records(), d.AtEnd)
	}
	for range 11 {
		c.produce(slices.Repeat([]string{"k"}, 1000)...)
	}
	for _, limit := range []int{0, maxFetchRecords + 1} {
		if d := c.fetch(FetchRequest{MaxRecords: limit}); d.Records() != maxFetchRecords {
			t.Errorf("limit %d: got %d records, want %d", limit, d.Records(), maxFetchRecords)
		}
	}
}

func TestFetchTriesEveryReplica(t *testing.T) {
	c := newFakeCluster(t)
	c.produce("a")
	down := status.New(status.Unavailable, "down")
	for _, store := range []ident.StoreID{storeA, storeB} {
		c.replicaErr = map[ident.StoreID]error{store: down}
		c.want(c.fetch(FetchRequest{}), "a")
	}
	c.replicaErr[storeA] = down
	_, err := c.log.Fetch(t.Context(), FetchRequest{})
	wantCode(t, err, status.Unavailable)

	c.replicaErr = map[ident.StoreID]error{storeA: ErrShortReplica, storeB: ErrShortReplica}
	_, err = c.log.Fetch(t.Context(), FetchRequest{})
	wantCode(t, err, status.DataCorrupt)
}

// pending is a read that runs in the background of a synctest bubble.
type pending struct {
	Delivery
	err  error
	done chan struct{}
}

func startRead(read func() (Delivery, error)) *pending {
	p := &pending{done: make(chan struct{})}
	go func() {
		defer close(p.done)
		p.Delivery, p.err = read()
	}()
	return p
}

// wantDone checks whether the read has returned once all goroutines are blocked.
func (p *pending) wantDone(t *testing.T, want bool) {
	t.Helper()
	synctest.Wait()
	select {
	case <-p.done:
		if !want {
			t.Fatalf("the read returned %d records and error %v, want it to wait", p.Records(), p.err)
		}
	default:
		if want {
			t.Fatal("the read is still waiting")
		}
	}
}

func TestLongPollWakesOnMatchingCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		p := startRead(func() (Delivery, error) {
			return c.log.Fetch(t.Context(), FetchRequest{Wait: time.Minute, Filter: Filter{Key: []byte("a")}})
		})
		p.wantDone(t, false)
		c.produce("b")
		p.wantDone(t, false)
		c.write(batch.Data, "a")
		p.wantDone(t, false)
		c.commit()
		p.wantDone(t, true)
		c.want(p.Delivery, "a")
	})
}

func TestLongPollEndsAtMaxWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, began := newFakeCluster(t), time.Now()
		if d := c.fetch(FetchRequest{Wait: time.Hour}); !d.AtEnd || time.Since(began) != MaxWait {
			t.Errorf("returned after %v with AtEnd %v, want %v and true", time.Since(began), d.AtEnd, MaxWait)
		}
	})
}

func TestLongPollIsInterrupted(t *testing.T) {
	for want, interrupt := range map[status.Code]func(*fakeCluster, context.CancelFunc){
		status.Canceled:    func(_ *fakeCluster, cancel context.CancelFunc) { cancel() },
		status.Unavailable: func(c *fakeCluster, _ context.CancelFunc) { close(c.done) },
		status.CursorTopicGone: func(c *fakeCluster, _ context.CancelFunc) {
			c.change(func() { c.deleted = status.New(status.CursorTopicGone, "deleted") })
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newFakeCluster(t)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			p := startRead(func() (Delivery, error) { return c.log.Fetch(ctx, FetchRequest{Wait: time.Minute}) })
			p.wantDone(t, false)
			interrupt(c, cancel)
			p.wantDone(t, true)
			wantCode(t, p.err, want)
		})
	}
}

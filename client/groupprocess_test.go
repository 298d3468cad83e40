package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/quiretest"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// groupFixture is a group on a topic whose record i has the value i and one of 16 keys.
type groupFixture struct {
	*quiretest.Broker
	t     *testing.T
	group *client.Group

	mu      sync.Mutex
	handled []int
}

func testGroup(t *testing.T, records int, test func(*testing.T, *groupFixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &groupFixture{Broker: quiretest.New(t), t: t}
		f.CreateTopic("orders", client.TopicConfig{})
		f.group = f.Client().Group("orders", "billing")
		f.produce(0, records)
		test(t, f)
	})
}

func (f *groupFixture) produce(from, to int) {
	var recs []record.Record
	for i := from; i < to; i++ {
		recs = append(recs, record.Record{Key: fmt.Append(nil, "key", i%16), Value: fmt.Append(nil, i)})
	}
	if _, err := f.Client().Produce(f.t.Context(), "orders", recs...); err != nil {
		f.t.Fatal(err)
	}
}

// start runs Process in the background and notes the records for which handle succeeds. The returned function
// cancels it and returns its result.
func (f *groupFixture) start(handle func(ctx context.Context, i int) error, opts ...client.MemberOption) (stop func() error) {
	ctx, cancel := context.WithCancel(f.t.Context())
	result := make(chan error, 1)
	go func() {
		result <- f.group.Process(ctx, func(ctx context.Context, rec client.GroupRecord) error {
			i, _ := strconv.Atoi(string(rec.Value))
			if err := handle(ctx, i); err != nil {
				return err
			}
			f.mu.Lock()
			defer f.mu.Unlock()
			f.handled = append(f.handled, i)
			return nil
		}, opts...)
	}()
	return func() error {
		cancel()
		return <-result
	}
}

func handlerTaking(d time.Duration) func(context.Context, int) error {
	return func(context.Context, int) error {
		<-time.After(d)
		return nil
	}
}

// finish stops the members and checks that they handled n records, each once and in order for its key.
func (f *groupFixture) finish(n int, stops ...func() error) {
	f.t.Helper()
	for _, stop := range stops {
		if err := stop(); err != nil {
			f.t.Errorf("Process: %v", err)
		}
	}
	var count [16]int
	for _, i := range f.handled {
		if i/16 != count[i%16] {
			f.t.Fatalf("record %d is a duplicate or out of order in %v", i, f.handled)
		}
		count[i%16]++
	}
	if len(f.handled) != n {
		f.t.Errorf("handled %d records, want %d", len(f.handled), n)
	}
	f.wantLag(0)
}

func (f *groupFixture) wantLag(n int) {
	f.t.Helper()
	d, err := f.group.Describe(f.t.Context())
	if err != nil || d.Lag.Records != uint64(n) || len(d.Members) != 0 {
		f.t.Errorf("group has lag %d and %d members (error %v), want lag %d and none", d.Lag.Records, len(d.Members), err, n)
	}
}

func TestGroupProcessCommitsUpToFailedRecord(t *testing.T) {
	for _, bad := range []int{0, 5, 16, 39} {
		testGroup(t, 40, func(t *testing.T, f *groupFixture) {
			failure := errors.New("database is down")
			stop := f.start(func(_ context.Context, i int) error {
				if i == bad {
					return failure
				}
				return nil
			})
			virtual.Sleep(time.Second)
			if err := stop(); !errors.Is(err, failure) {
				t.Errorf("Process = %v, want the handler's error", err)
			}
			f.wantLag(40 - bad)
			stop = f.start(handlerTaking(0))
			virtual.Sleep(time.Second)
			f.finish(40, stop)
		})
	}
}

func TestGroupProcessFinishesHandlerAndCommitsOnCancel(t *testing.T) {
	testGroup(t, 10, func(t *testing.T, f *groupFixture) {
		stop := f.start(func(ctx context.Context, _ int) error {
			<-time.After(time.Second)
			return ctx.Err()
		})
		virtual.Sleep(3500 * time.Millisecond)
		if err := stop(); err != nil || !slices.Equal(f.handled, []int{0, 1, 2, 3}) {
			t.Errorf("Process = %v after handling %v, want nil after 0 to 3", err, f.handled)
		}
		f.wantLag(6)
	})
}

func TestGroupProcessKeepsSessionDuringSlowHandler(t *testing.T) {
	testGroup(t, 2, func(t *testing.T, f *groupFixture) {
		stop := f.start(handlerTaking(time.Minute), client.MemberSessionTimeout(5*time.Second),
			client.OnFenced(func(client.Fenced) { t.Error("member was fenced") }))
		virtual.Sleep(3 * time.Minute)
		f.finish(2, stop)
	})
}

func TestGroupProcessKeepsKeyOrderAcrossRebalancesAndSplits(t *testing.T) {
	testGroup(t, 160, func(t *testing.T, f *groupFixture) {
		if err := f.Client().Admin().SplitTopic(t.Context(), "orders", nil); err != nil {
			t.Fatal(err)
		}
		f.produce(160, 320)
		// Members join and leave in the middle of batches.
		stop := f.start(handlerTaking(100 * time.Millisecond))
		for range 12 {
			virtual.Sleep(730 * time.Millisecond)
			next := f.start(handlerTaking(100 * time.Millisecond))
			virtual.Sleep(520 * time.Millisecond)
			if err := stop(); err != nil {
				t.Error(err)
			}
			stop = next
		}
		virtual.Sleep(time.Minute)
		f.finish(320, stop)
	})
}

func TestGroupProcessSurvivesOutages(t *testing.T) {
	testGroup(t, 10, func(t *testing.T, f *groupFixture) {
		f.Stop()
		stop := f.start(handlerTaking(time.Second))
		virtual.Sleep(time.Minute)
		f.Start()
		virtual.Sleep(5 * time.Second) // in the middle of the first batch
		f.Stop()
		virtual.Sleep(time.Minute)
		f.Start()
		f.produce(10, 20)
		virtual.Sleep(time.Minute)
		if err := stop(); err != nil {
			t.Error(err)
		}
		// Records handled before the second outage may be redelivered.
		if got := slices.Compact(slices.Sorted(slices.Values(f.handled))); len(got) != 20 {
			t.Errorf("handled %v, want 0 to 19", f.handled)
		}
		f.wantLag(0)
	})
}

func TestGroupProcessCancelsHandlerAndRejoinsWhenFenced(t *testing.T) {
	testGroup(t, 10, func(t *testing.T, f *groupFixture) {
		fences := 0
		stop := f.start(func(ctx context.Context, _ int) error {
			if fences == 0 {
				<-ctx.Done()
			}
			return ctx.Err()
		}, client.OnFenced(func(client.Fenced) { fences++ }))
		virtual.Sleep(time.Second)
		if _, err := f.group.Reset(t.Context(), client.FromStart()); err != nil {
			t.Fatal(err)
		}
		virtual.Sleep(10 * time.Second)
		f.finish(10, stop)
		if fences != 1 {
			t.Errorf("OnFenced was called %d times, want 1", fences)
		}
	})
}

func TestGroupProcessReturnsFinalErrors(t *testing.T) {
	testGroup(t, 1, func(t *testing.T, f *groupFixture) {
		stop := f.start(handlerTaking(0))
		virtual.Sleep(time.Second)
		if err := f.group.Delete(t.Context()); err != nil {
			t.Fatal(err)
		}
		virtual.Sleep(10 * time.Second)
		if err := stop(); status.CodeOf(err) != status.ReaderNotFound {
			t.Errorf("Process of a deleted group = %v", err)
		}
		if err := f.Client().Group("missing", "billing").Process(t.Context(), nil); status.CodeOf(err) != status.TopicNotFound {
			t.Errorf("Process of a missing topic = %v", err)
		}
		stop = f.start(func(ctx context.Context, _ int) error {
			<-ctx.Done()
			return ctx.Err()
		})
		virtual.Sleep(time.Second)
		_ = f.Client().Close()
		synctest.Wait()
		if err := stop(); !errors.Is(err, client.ErrClosed) {
			t.Errorf("Process of a closed client = %v", err)
		}
	})
}

func TestGroupProcessReportsGaps(t *testing.T) {
	for _, callback := range []bool{false, true} {
		testGroup(t, 16, func(t *testing.T, f *groupFixture) {
			m, err := f.group.Join(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			_ = m.Close()
			settings := client.TopicSettings{}.SegmentAge(time.Second).RetentionAge(time.Minute)
			if _, err := f.Client().Admin().AlterTopic(t.Context(), "orders", settings); err != nil {
				t.Fatal(err)
			}
			virtual.Sleep(10 * time.Minute)
			f.produce(0, 16)
			var gap client.Gap
			var opts []client.MemberOption
			if callback {
				opts = append(opts, client.OnGap(func(g client.Gap) { gap = g }))
			} else if gapErr, ok := errors.AsType[*client.GapError](f.group.Process(t.Context(), nil)); ok {
				gap = gapErr.Gap
			}
			stop := f.start(handlerTaking(0), opts...)
			virtual.Sleep(time.Second)
			f.finish(16, stop)
			if gap.Reason != "retention" {
				t.Errorf("with OnGap %v: gap = %+v, want one by retention", callback, gap)
			}
		})
	}
}

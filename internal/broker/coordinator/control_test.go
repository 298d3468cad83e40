package coordinator_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

func (d *session) setPaused(paused bool) {
	d.t.Helper()
	ask[*quirev1.PauseResponse](d, wire.TypePauseRequest, &quirev1.PauseRequest{Topic: "t", Queue: "q", Resume: !paused})
}

// resetQueue purges queue q, or resets it to the start, and returns the effect as text.
func (d *session) resetQueue(id uint64, purge bool) string {
	d.t.Helper()
	m := &quirev1.ResetQueueRequest{Topic: "t", Queue: "q", Purge: purge, Id: id}
	return effectText(ask[*quirev1.ResetQueueResponse](d, wire.TypeResetQueueRequest, m).Effect)
}

func effectText(e *quirev1.ResetEffect) string {
	return fmt.Sprintf("skipped %d, repeated %d, leased %d", e.Skipped, e.Repeated, e.Leased)
}

func (d *session) produceDelayed(delay time.Duration, values ...string) {
	d.t.Helper()
	b := batch.NewBuilder(batch.Options{})
	for _, v := range values {
		if err := b.Add(&batch.Record{Key: []byte(v[:1]), Value: []byte(v), NotBefore: ident.Timestamp(time.Now().Add(delay).UnixMicro())}); err != nil {
			d.t.Fatal(err)
		}
	}
	d.append("t", b)
}

func (d *session) rejectWithReason(reason string, records ...*quirev1.QueueRecord) {
	d.t.Helper()
	m := &quirev1.SettleRequest{Topic: "t", Queue: "q", Verdict: quirev1.SettleRequest_VERDICT_REJECT, Reason: reason}
	for _, r := range records {
		m.Receipts = append(m.Receipts, r.Receipt)
	}
	ask[*quirev1.SettleResponse](d, wire.TypeSettleRequest, m)
}

// peekAll returns the sorted values of the leased or delayed records, reading pages of one record.
func (d *session) peekAll(delayed bool) (list []string) {
	d.t.Helper()
	for m := (&quirev1.PeekQueueRequest{Topic: "t", Queue: "q", Delayed: delayed, Limit: 1}); ; {
		page := ask[*quirev1.PeekQueueResponse](d, wire.TypePeekQueueRequest, m)
		for _, r := range page.Records {
			list = append(list, string(r.Record.Value))
		}
		if m.After = page.Next; m.After == "" {
			return slices.Sorted(slices.Values(list))
		}
	}
}

// inBubble runs f in simulated time, with a broker that has the topic t.
func inBubble(t *testing.T, f func(t *testing.T, d *session, fs vfs.FS)) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		d := openWith(t, fs, 0, coordinator.Config{})
		d.create("t")
		f(t, d, fs)
	})
}

func TestPausedQueueDeliversNothingAndKeepsLeases(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, fs vfs.FS) {
		d.produce("t", "a", "b", "c")
		held := d.claim(2, time.Hour)
		d.setPaused(true)
		if d.settle(ack, held[0])+d.settle(nack, held[1]) > 0 {
			t.Error("a paused queue rejected a valid receipt")
		}
		d.want(d.claim(10, 0))
		if d.Begin(&quirev1.ClaimRequest{Topic: "t", Queue: "q"}) != nil {
			t.Error("the fast path delivered a record of a paused queue")
		}
		d.close()

		d = openWith(t, fs, 0, coordinator.Config{})
		if d.want(d.claim(10, 0)); !d.describe().Paused {
			t.Error("the pause did not survive a restart")
		}
		began := time.Now()
		resumed := make(chan struct{})
		time.AfterFunc(time.Second, func() {
			defer close(resumed)
			d.setPaused(false)
		})
		defer func() { <-resumed }() // the claim can return before the resume does
		d.want(d.await(10), "b/2", "c/1")
		if waited := time.Since(began); waited > 1100*time.Millisecond {
			t.Errorf("a waiting claim continued after %v, want right after the resume at 1s", waited)
		}
	})
}

func TestPurgeRemovesEverythingButDeadLetters(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, fs vfs.FS) {
		d.produceDelayed(20*time.Second, "scheduled")
		d.produceDelayed(5*time.Second, "delayed")
		d.produce("t", "dead", "leased", "retrying", "ready")
		held := d.claim(3, time.Hour)
		eventually(t, "a run with the scheduled job", func() bool { return d.stores("scheduled") })
		d.rejectWithReason("bad", held[0])
		d.settle(nack, held[2])
		d.produce("t", "unread")
		synctest.Wait()
		const want = "skipped 6, repeated 0, leased 1"
		preview := &quirev1.PreviewResetRequest{Topic: "t", Queue: "q", Start: &quirev1.Start{At: &quirev1.Start_End{End: true}}}
		if got := effectText(ask[*quirev1.PreviewResetResponse](d, wire.TypePreviewResetRequest, preview).Effect); got != want {
			t.Errorf("preview = %s, want %s", got, want)
		}
		if got := d.resetQueue(7, true); got != want {
			t.Errorf("purge = %s, want %s", got, want)
		}
		if d.settle(ack, held[1]) != 1 {
			t.Error("a receipt from before the purge was accepted")
		}
		d.produce("t", "after")
		d.close()

		d = openWith(t, fs, 0, coordinator.Config{})
		if got := d.resetQueue(7, true); got != want {
			t.Errorf("retried purge = %s, want %s", got, want)
		}
		virtual.Sleep(21 * time.Second) // simulated time
		d.want(d.claim(10, 0), "after/1")
		if got := d.describe(); got.Depth != 1 || got.Delayed != 0 || len(d.dead()) != 1 {
			t.Errorf("queue = %v, want one record and one dead letter", got)
		}
		schedule, err := d.StateStore(t.Context(), statestore.Schedule)
		if err != nil {
			t.Fatal(err)
		}
		if n, err := schedule.Count(t.Context(), nil); n != 0 || err != nil {
			t.Errorf("the schedule has %d keys, error %v; want none", n, err)
		}
		d.wantNoPages()
	})
}

func TestQueueResetRepeatsRecordsAndInvalidatesReceipts(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, _ vfs.FS) {
		d.produce("t", "acked", "dead", "leased")
		d.produceDelayed(15*time.Second, "scheduled")
		held := d.claim(3, time.Hour)
		d.settle(ack, held[0])
		d.rejectWithReason("bad", held[1])
		if got, want := d.resetQueue(1, false), "skipped 0, repeated 2, leased 1"; got != want {
			t.Errorf("reset = %s, want %s", got, want)
		}
		d.want(d.claim(10, time.Hour), "acked/1", "dead/1", "leased/1")
		if d.settle(ack, held[2]) != 1 {
			t.Error("a receipt from before the reset ended the new lease")
		}
		if n := d.settleByReason(&quirev1.SettleDeadByReasonRequest{All: true}); n != 1 {
			t.Errorf("discarded %d dead letters of records that are leased again, want 1", n)
		}
		virtual.Sleep(16 * time.Second) // simulated time
		d.want(d.claim(10, 0), "scheduled/1")
	})
}

func TestShardedQueueIsViewedPausedAndPurgedAsOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openCut(t)
		leased, delayed, ready := oneEach('a', "1"), oneEach('a', "2"), oneEach('a', "3")
		d.produce("t", leased...)
		d.produceDelayed(time.Hour, delayed...)
		d.wantAll(leased...)
		if got := d.peekAll(false); !slices.Equal(got, slices.Sorted(slices.Values(leased))) {
			t.Errorf("leased records = %q, want %q", got, leased)
		}
		eventually(t, "three delayed records", func() bool { return slices.Equal(d.peekAll(true), slices.Sorted(slices.Values(delayed))) })
		if got := d.describe().Consumers; len(got) != 1 || got[0].InFlight != 3 {
			t.Errorf("consumers = %v, want one with 3 leases", got)
		}
		d.setPaused(true)
		d.produce("t", ready...)
		d.wantAll()
		if got, want := d.resetQueue(1, true), "skipped 9, repeated 0, leased 3"; got != want {
			t.Errorf("purge = %s, want %s", got, want)
		}
		d.produce("t", leased...)
		d.wantAll()
		d.setPaused(false)
		d.wantAll(leased...)
		if got := d.peekAll(true); len(got) > 0 {
			t.Errorf("delayed records after the purge = %q, want none", got)
		}
	})
}

func TestPausedGroupAssignsNoKeys(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, fs vfs.FS) {
		keyRanges := func(res *quirev1.SyncGroupResponse, err error) int {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
			at, err := cursors.Decode(res.Cursor)
			if err != nil {
				t.Fatal(err)
			}
			return len(at.KeyRanges())
		}
		d.produce("t", "a", "b")
		joined := d.joins(1)
		ask[*quirev1.PauseResponse](d, wire.TypePauseRequest, &quirev1.PauseRequest{Topic: "t", Group: "g"})
		at, _ := cursors.Decode(joined.Cursor)
		if err := d.commit(at, 1, joined.Turn, 1); err != nil {
			t.Errorf("commit of a record that was being processed: %v", err)
		}
		d.close()

		d = openWith(t, fs, 0, coordinator.Config{})
		if n := keyRanges(d.say(&quirev1.SyncGroupRequest{Member: 1, Turn: joined.Turn + 1})); n != 0 {
			t.Errorf("a member of a paused group has %d key ranges, want none", n)
		}
		ask[*quirev1.PauseResponse](d, wire.TypePauseRequest, &quirev1.PauseRequest{Topic: "t", Group: "g", Resume: true})
		if n := keyRanges(d.say(&quirev1.SyncGroupRequest{Member: 1, Turn: joined.Turn + 1})); n != 1 {
			t.Errorf("the member has %d key ranges after the resume, want 1", n)
		}
	})
}

func TestMistakenRequestsCreateNothing(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, _ vfs.FS) {
		d.claim(1, 0)
		d.joins(1)
		for _, c := range []struct {
			m    wire.Message
			want string
		}{
			{&quirev1.ResetGroupRequest{Topic: "t", Group: "q"}, "is a queue, not a group"},
			{&quirev1.ResetQueueRequest{Topic: "t", Queue: "g"}, "is a group, not a queue"},
			{&quirev1.PauseRequest{Topic: "t", Group: "q"}, "is a queue, not a group"},
			{&quirev1.ResetQueueRequest{Topic: "t", Queue: "x", Purge: true}, "no group or queue"},
			{&quirev1.PreviewResetRequest{Topic: "t", Queue: "x", Purge: true}, "no group or queue"},
			{&quirev1.PreviewResetRequest{Topic: "t", Group: "q"}, "is a queue, not a group"},
			{&quirev1.PeekQueueRequest{Topic: "t", Queue: "x"}, "no group or queue"},
			{&quirev1.CountDeadReasonsRequest{Topic: "t", Queue: "x"}, "no group or queue"},
		} {
			if _, err := d.Handle(t.Context(), 0, c.m); status.CodeOf(err) != status.ReaderNotFound || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%T %v: error %v, want %q", c.m, c.m, err, c.want)
			}
		}
		if got := d.listLag(""); len(got) != 2 {
			t.Errorf("groups and queues = %q, want only g and q", got)
		}
	})
}

func TestInvalidRequestsCreateNothing(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, _ vfs.FS) {
		settings := func(name, value string) *quirev1.QueueSettings {
			return &quirev1.QueueSettings{Values: map[string]string{name: value}}
		}
		malformed := &quirev1.Start{At: &quirev1.Start_Cursor{Cursor: "malformed"}}
		for _, m := range []wire.Message{
			&quirev1.ClaimRequest{Topic: "t", Queue: "x", LeaseMs: uint64((13 * time.Hour).Milliseconds())},
			&quirev1.ClaimRequest{Topic: "t", Queue: "x", Max: 1 << 20},
			&quirev1.ClaimRequest{Topic: "t", Queue: "x", Consumer: "a\nb"},
			&quirev1.AlterQueueRequest{Topic: "t", Queue: "x", Settings: settings("order", "random")},
			&quirev1.AlterQueueRequest{Topic: "t", Queue: "x", Settings: settings("unknown", "1")},
			&quirev1.ResetQueueRequest{Topic: "t", Queue: "x", Start: malformed},
			&quirev1.SyncGroupRequest{Topic: "t", Group: "x", Join: true},
			&quirev1.SyncGroupRequest{Topic: "t", Group: "x", Join: true, Member: 1, SessionMs: 1},
			&quirev1.SyncGroupRequest{Topic: "t", Group: "x", Join: true, Member: 1, Name: "a\nb"},
			&quirev1.SyncGroupRequest{Topic: "t", Group: "x", Join: true, Member: 1, Cursor: "malformed"},
			&quirev1.SyncGroupRequest{Topic: "t", Group: "x", Join: true, Member: 1, Start: malformed},
			&quirev1.ResetGroupRequest{Topic: "t", Group: "x", Start: malformed},
		} {
			_, err := d.Handle(t.Context(), 0, m)
			if code := status.CodeOf(err); code != status.InvalidArgument && code != status.CursorInvalid {
				t.Errorf("%T %v: error %v, want invalid_argument or cursor_invalid", m, m, err)
			}
			// Every release that has the reset of a queue checks its position before forwarding it.
			if _, reset := m.(*quirev1.ResetQueueRequest); !reset {
				if _, err := d.HandleForwarded(t.Context(), rq.Part{}, m); err == nil {
					t.Errorf("%T %v was accepted when forwarded", m, m)
				}
			}
			if got := d.listLag(""); len(got) != 0 {
				t.Fatalf("%T %v created %q", m, m, got)
			}
		}
	})
}

// listLag lists the groups and queues of all topics except hidden, reading pages of one entry.
func (d *session) listLag(hidden string) (list []string) {
	d.t.Helper()
	for m := (&quirev1.ListReaderLagRequest{Limit: 1}); ; {
		page, err := d.ListReaderLag(d.t.Context(), m, func(topic string) bool { return topic != hidden })
		if err != nil {
			d.t.Fatal(err)
		}
		for _, r := range page.Readers {
			age := time.Since(time.UnixMicro(r.Lag.GetOldestUs())).Truncate(time.Second)
			list = append(list, fmt.Sprintf("%s/%s lag=%d age=%v paused=%v%s", r.Topic, r.Name, r.Lag.GetRecords(), age, r.Paused, r.Error))
		}
		if m.After = page.Next; m.After == "" {
			return list
		}
	}
}

func TestReaderListShowsLagOfVisibleTopics(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, _ vfs.FS) {
		d.create("secret")
		ask[*quirev1.ClaimResponse](d, wire.TypeClaimRequest, &quirev1.ClaimRequest{Topic: "secret", Queue: "s"})
		d.produce("t", "a", "b", "c")
		d.joins(1)
		d.settle(ack, d.claim(2, time.Hour)[0])
		d.setPaused(true)
		virtual.Sleep(2 * time.Second) // simulated time
		want := []string{"t/g lag=3 age=2s paused=false", "t/q lag=2 age=2s paused=true"}
		if got := d.listLag("secret"); !slices.Equal(got, want) {
			t.Errorf("list = %q, want %q", got, want)
		}
	})
}

func TestDeadLettersAreCountedAndSettledByReason(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, _ vfs.FS) {
		reasons := func() (list []string) {
			m := &quirev1.CountDeadReasonsRequest{Topic: "t", Queue: "q"}
			for _, r := range ask[*quirev1.CountDeadReasonsResponse](d, wire.TypeCountDeadReasonsRequest, m).Reasons {
				list = append(list, fmt.Sprint(r.Reason, "=", r.Count))
			}
			return list
		}
		d.produce("t", slices.Repeat([]string{"x"}, 43)...)
		held := d.claim(43, time.Hour)
		d.rejectWithReason("timeout", held[:40]...)
		d.rejectWithReason("", held[40:42]...)
		d.rejectWithReason("bad", held[42])
		if got, want := reasons(), []string{"timeout=40", "=2", "bad=1"}; !slices.Equal(got, want) {
			t.Errorf("reasons = %q, want %q", got, want)
		}
		d.settleByReason(&quirev1.SettleDeadByReasonRequest{Reason: "timeout", Redrive: true})
		d.settleByReason(&quirev1.SettleDeadByReasonRequest{Reason: ""})
		if got, n := reasons(), len(d.all()); !slices.Equal(got, []string{"bad=1"}) || n != 40 {
			t.Errorf("reasons = %q and %d redriven records, want bad=1 and 40", got, n)
		}
	})
}

// settleByReason sends m for queue q and follows its cursor to the end. It leaves the last page's cursor in m.
func (d *session) settleByReason(m *quirev1.SettleDeadByReasonRequest) (settled uint64) {
	d.t.Helper()
	for m.Topic, m.Queue = "t", "q"; ; {
		page := ask[*quirev1.SettleDeadByReasonResponse](d, wire.TypeSettleDeadByReasonRequest, m)
		if settled += page.Settled; page.Next == "" {
			return settled
		}
		m.After = page.Next
	}
}

func TestRetriedDiscardSparesLaterDeadLetters(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, _ vfs.FS) {
		d.produce("t", "early", "late")
		held := d.claim(2, time.Hour)
		d.rejectWithReason("", held[0])
		m := &quirev1.SettleDeadByReasonRequest{All: true}
		first := d.settleByReason(m)
		virtual.Sleep(time.Second) // simulated time
		d.rejectWithReason("", held[1])
		d.dead()
		if retry := d.settleByReason(m); first != 1 || retry != 0 {
			t.Errorf("discarded %d dead letters and %d in the retry, want 1 and 0", first, retry)
		}
	})
}

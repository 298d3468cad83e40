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
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// session is a test fixture: a broker with its coordinator.
type session struct {
	t testing.TB
	*host
	*coordinator.Coordinator
	quota *switchQuota
}

func open(t testing.TB, fs vfs.FS) *session {
	t.Helper()
	return openAt(t, fs, 0)
}

// openAt opens a broker whose clock is ahead.
func openAt(t testing.TB, fs vfs.FS, ahead time.Duration) *session {
	t.Helper()
	return openWith(t, fs, ahead, coordinator.Config{
		SweepEvery: 50 * time.Millisecond, SparseFor: 100 * time.Millisecond, MaintenanceEvery: 10 * time.Millisecond,
	})
}

func openWith(t testing.TB, fs vfs.FS, ahead time.Duration, cfg coordinator.Config) *session {
	t.Helper()
	return openAs(t, fs, ahead, cfg, func(b *host) coordinator.Broker { return b })
}

// openAs opens a broker and passes it to the coordinator wrapped by as.
func openAs(t testing.TB, fs vfs.FS, ahead time.Duration, cfg coordinator.Config, as func(*host) coordinator.Broker) *session {
	t.Helper()
	quota := new(switchQuota)
	cfg.Quotas = quota
	b, err := node.Open(node.Config{
		Coordinator: cfg, CoordinatorHost: func(b *node.Broker) coordinator.Broker { return as(hostOf(b)) },
		Dir: "d", FS: fs, MaintenanceInterval: 20 * time.Millisecond, Clock: func() time.Time { return time.Now().Add(ahead) },
		Store: storage.Config{JournalFileBytes: 256 << 10, BallastReserve: -1, MinFreeBytes: -1},
	})
	if err != nil {
		t.Fatal(err)
	}
	d := &session{t, hostOf(b), b.Coordinator, quota}
	t.Cleanup(d.close)
	return d
}

func (d *session) close() {
	_ = d.node.Close()
}

func (d *session) create(topic string) {
	d.t.Helper()
	if _, err := d.node.Tenants.CreateTopic(d.t.Context(), topic, catalog.Log, nil); err != nil {
		d.t.Fatal(err)
	}
}

func (d *session) produce(topic string, values ...string) {
	d.t.Helper()
	b := batch.NewBuilder(batch.Options{})
	for _, v := range values {
		if err := b.Add(&batch.Record{Key: []byte(v[:1]), Value: []byte(v)}); err != nil {
			d.t.Fatal(err)
		}
	}
	d.append(topic, b)
}

func (d *session) append(topic string, b *batch.Builder) {
	d.t.Helper()
	done := make(chan error, 1)
	d.Topics.Produce(topics.ProduceRequest{Topic: topic, Batch: b.Finish()}, func(_ leader.Result, err error) { done <- err })
	if err := <-done; err != nil {
		d.t.Fatal(err)
	}
}

// ask sends a request and fails the test on error.
func ask[R wire.Message](d *session, t wire.Type, m wire.Message) R {
	d.t.Helper()
	answer, err := d.Handle(d.t.Context(), t, m)
	if err != nil {
		d.t.Fatal(err)
	}
	return answer.(R)
}

func (d *session) claim(n uint32, lease time.Duration) []*quirev1.QueueRecord {
	d.t.Helper()
	m := &quirev1.ClaimRequest{Topic: "t", Queue: "q", Max: n, LeaseMs: uint64(lease.Milliseconds())}
	return ask[*quirev1.ClaimResponse](d, wire.TypeClaimRequest, m).Records
}

// await claims up to n records, waiting for the first.
func (d *session) await(n uint32) []*quirev1.QueueRecord {
	d.t.Helper()
	m := &quirev1.ClaimRequest{Topic: "t", Queue: "q", Max: n, WaitMs: 10_000}
	return ask[*quirev1.ClaimResponse](d, wire.TypeClaimRequest, m).Records
}

func (d *session) settle(v quirev1.SettleRequest_Verdict, records ...*quirev1.QueueRecord) (refused int) {
	d.t.Helper()
	m := &quirev1.SettleRequest{Topic: "t", Queue: "q", Verdict: v}
	for _, r := range records {
		m.Receipts = append(m.Receipts, r.Receipt)
	}
	return len(ask[*quirev1.SettleResponse](d, wire.TypeSettleRequest, m).Refused)
}

func (d *session) dead() (letters []*quirev1.DeadLetter) {
	d.t.Helper()
	for m := (&quirev1.ListDeadLettersRequest{Topic: "t", Queue: "q"}); ; {
		page := ask[*quirev1.ListDeadLettersResponse](d, wire.TypeListDeadLettersRequest, m)
		letters = append(letters, page.Letters...)
		if m.After = page.Next; m.After == "" {
			return letters
		}
	}
}

func (d *session) describe() *quirev1.DescribeQueueResponse {
	d.t.Helper()
	return ask[*quirev1.DescribeQueueResponse](d, wire.TypeDescribeQueueRequest, &quirev1.DescribeQueueRequest{Topic: "t", Queue: "q"})
}

func values(records []*quirev1.QueueRecord) (list []string) {
	for _, r := range records {
		list = append(list, fmt.Sprintf("%s/%d", r.Value, r.Attempt))
	}
	return list
}

func (d *session) want(records []*quirev1.QueueRecord, want ...string) {
	d.t.Helper()
	if got := values(records); !slices.Equal(got, want) {
		d.t.Errorf("claimed %v, want %v", got, want)
	}
}

const (
	ack    = quirev1.SettleRequest_VERDICT_ACK
	nack   = quirev1.SettleRequest_VERDICT_NACK
	reject = quirev1.SettleRequest_VERDICT_REJECT
	extend = quirev1.SettleRequest_VERDICT_EXTEND
)

func TestRecordIsRedeliveredUntilSettled(t *testing.T) {
	fs := vfs.NewMem()
	d := open(t, fs)
	d.create("t")
	d.want(d.claim(10, 0))
	d.produce("t", "a1", "b1", "a2", "c1")
	first := d.claim(2, 0)
	d.want(first, "a1/1", "b1/1")
	d.want(d.claim(10, 0), "a2/1", "c1/1")
	d.want(d.claim(10, 0))
	if n := d.settle(ack, first[0]); n != 0 {
		t.Errorf("%d receipts were rejected, want 0", n)
	}
	if n := d.settle(ack, first[0]); n != 0 {
		t.Error("retried ack was rejected")
	}
	if n := d.settle(nack, first[0]); n != 1 {
		t.Error("nack of an acked record was accepted")
	}
	d.settle(nack, first[1])
	d.want(d.claim(10, 0), "b1/2")
	d.close()
	d = open(t, fs)
	d.want(d.claim(10, 0), "b1/3", "a2/2", "c1/2")
	if n := d.settle(ack, first[1]); n != 1 {
		t.Error("receipt from before the restart was accepted")
	}
}

// after reopens the broker after a simulated power failure.
func (d *session) after(fs *vfs.MemFS) *session {
	d.t.Helper()
	return open(d.t, fs.CrashClone(vfs.CrashCloneCfg{}))
}

func TestAckSurvivesPowerFailure(t *testing.T) {
	fs := vfs.NewCrashableMem()
	d := open(t, fs)
	d.create("t")
	want := []string{"a1/2", "a2/2", "a3/2", "a4/2", "a5/2"}
	d.produce("t", "a1", "a2", "a3", "a4", "a5")
	for i, r := range d.claim(10, 0) {
		d.settle(ack, r)
		cut := d.after(fs)
		cut.want(cut.claim(10, 0), want[i+1:]...)
	}
}

func TestExpiredLeaseIsRedelivered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := open(t, vfs.NewMem())
		d.create("t")
		d.produce("t", "a1")
		first := d.claim(1, time.Second)
		second := d.await(1)
		d.want(second, "a1/2")
		if n := d.settle(ack, first...); n != 1 {
			t.Error("expired receipt was accepted")
		}
		if d.describe().OldestUs == 0 {
			t.Error("OldestUs = 0, want the time of the leased record")
		}
		if n := d.settle(ack, second...); n != 0 {
			t.Error("receipt of the second delivery was rejected")
		}
		if at := d.describe().OldestUs; at != 0 {
			t.Errorf("OldestUs of an empty queue = %v, want 0", at)
		}
	})
}

func TestRecordIsDeadLetteredAfterMaxAttempts(t *testing.T) {
	fs := vfs.NewMem()
	d := open(t, fs)
	d.create("t")
	// The record has a message ID, which must not make the topic drop the redrive as a duplicate.
	b := batch.NewBuilder(batch.Options{})
	if err := b.Add(&batch.Record{Key: []byte("a"), Value: []byte("a1"), Headers: []record.Header{record.MessageID("a1")}}); err != nil {
		t.Fatal(err)
	}
	d.append("t", b)
	d.produce("t", "b1")
	d.set("max-attempts", "2")
	first := d.claim(1, 0)
	d.settle(nack, first...)
	second := d.claim(1, 0)
	ask[*quirev1.SettleResponse](d, wire.TypeSettleRequest, &quirev1.SettleRequest{
		Topic: "t", Queue: "q", Verdict: nack, Receipts: []string{second[0].Receipt}, Reason: "no such address",
	})
	d.want(d.claim(10, 0), "b1/1")
	dead := d.dead() // a rejected record is listed immediately
	if len(dead) != 1 || d.describe().Depth != 1 {
		t.Fatalf("dead letters = %v, want one, and depth 1", dead)
	}
	if r := dead[0].Record; string(r.Value) != "a1" || r.Attempt != 2 || dead[0].Reason != "no such address" {
		t.Errorf("%v", dead[0])
	}
	if id := first[0].Id; id == "" || second[0].Id != id || dead[0].Record.Id != id {
		t.Errorf("record ID changed: %s at first, %s on redelivery, %s as a dead letter", id, second[0].Id, dead[0].Record.Id)
	}
	d.close()
	d = open(t, fs)
	redrive := &quirev1.SettleDeadLettersRequest{Topic: "t", Queue: "q", Ids: []string{dead[0].Id}, Redrive: true}
	for i := range uint32(2) {
		res := ask[*quirev1.SettleDeadLettersResponse](d, wire.TypeSettleDeadLettersRequest, redrive)
		if len(res.Unknown) != int(i) {
			t.Errorf("redrive %d: unknown dead letters = %v", i, res.Unknown)
		}
	}
	d.want(d.claim(10, 0), "b1/2", "a1/1")
}

func (d *session) set(name, value string) map[string]string {
	d.t.Helper()
	return ask[*quirev1.AlterQueueResponse](d, wire.TypeAlterQueueRequest, &quirev1.AlterQueueRequest{
		Topic: "t", Queue: "q", Settings: &quirev1.QueueSettings{Values: map[string]string{name: value}},
	}).Settings.Values
}

// A listing that follows a reject includes the new dead letter.
func TestRejectedRecordIsListedImmediately(t *testing.T) {
	d := open(t, vfs.NewMem())
	d.create("t")
	for i := range 20 {
		d.produce("t", fmt.Sprint("a", i))
		d.settle(quirev1.SettleRequest_VERDICT_REJECT, d.await(1)...)
		if n := len(d.dead()); n != i+1 {
			t.Fatalf("%d dead letters after %d records were rejected", n, i+1)
		}
	}
}

// The redelivery delay grows with each attempt, and the dead letter's reason is that the lease expired.
func TestQueueBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		d := open(t, fs)
		d.create("t")
		d.produce("t", "a1")
		d.set("max-attempts", "3")
		if got := d.set("backoff", "400ms")["backoff"]; got != "400ms" {
			t.Errorf("the back-off is %q", got)
		}
		first := d.claim(1, 0)
		gave := time.Now()
		d.settle(nack, first...)
		d.want(d.claim(1, 0))
		second := d.await(1)
		d.want(second, "a1/2")
		if took := time.Since(gave); took < 400*time.Millisecond {
			t.Errorf("redelivered after %v, want at least 400ms", took)
		}
		gave = time.Now()
		d.settle(nack, second...)
		d.close()
		d = open(t, fs)
		m := &quirev1.ClaimRequest{Topic: "t", Queue: "q", Max: 1, WaitMs: 10_000, LeaseMs: 1000}
		d.want(ask[*quirev1.ClaimResponse](d, wire.TypeClaimRequest, m).Records, "a1/3")
		if took := time.Since(gave); took < 800*time.Millisecond {
			t.Errorf("second redelivery after %v, want at least 800ms", took)
		}
		eventually(t, "a dead letter", func() bool { return len(d.dead()) == 1 })
		if got := d.dead()[0].Reason; got != rq.LeaseEnded {
			t.Errorf("dead letter reason = %q, want lease expiry", got)
		}
	})
}

// A request with a value out of range is rejected and has no effect.
func TestOutOfRangeRequestsAreRejected(t *testing.T) {
	d := open(t, vfs.NewMem())
	d.create("t")
	const session = wire.TypeSyncGroupRequest
	for _, c := range []struct {
		what string
		t    wire.Type
		m    wire.Message
	}{
		{"too many records", wire.TypeClaimRequest, &quirev1.ClaimRequest{Topic: "t", Queue: "q", Max: 1001}},
		{"a short lease", wire.TypeClaimRequest, &quirev1.ClaimRequest{Topic: "t", Queue: "q", LeaseMs: 999}},
		{"a lease of a year", wire.TypeClaimRequest, &quirev1.ClaimRequest{Topic: "t", Queue: "q", LeaseMs: 365 * 24 * 3600 * 1000}},
		{"a back-off of a day", wire.TypeAlterQueueRequest, &quirev1.AlterQueueRequest{
			Topic: "t", Queue: "q", Settings: &quirev1.QueueSettings{Values: map[string]string{"backoff": "1d"}},
		}},
		{"no name", wire.TypeClaimRequest, &quirev1.ClaimRequest{Topic: "t"}},
		{"no receipts", wire.TypeSettleRequest, &quirev1.SettleRequest{Topic: "t", Queue: "q", Verdict: ack}},
		{"no verdict", wire.TypeSettleRequest, &quirev1.SettleRequest{Topic: "t", Queue: "q", Receipts: []string{"r"}}},
		{"a short session", session, &quirev1.SyncGroupRequest{Topic: "t", Group: "g", Member: 1, Join: true, SessionMs: 999}},
		{"a long session", session, &quirev1.SyncGroupRequest{Topic: "t", Group: "g", Member: 1, Join: true, SessionMs: 3600*1000 + 1}},
		{"a long name", session, &quirev1.SyncGroupRequest{Topic: "t", Group: strings.Repeat("g", 250), Member: 1, Join: true}},
	} {
		d.claim(1, 0) // creates the queue
		if _, err := d.Handle(t.Context(), c.t, c.m); status.CodeOf(err) != status.InvalidArgument {
			t.Errorf("%s: %v", c.what, err)
		}
	}
}

func TestOrderedQueueDeliversKeyInOrder(t *testing.T) {
	d := open(t, vfs.NewMem())
	d.create("t")
	d.set("order", "key")
	d.produce("t", "a1", "a2", "b1", "b2", "a3")
	first := d.claim(10, 0)
	d.want(first, "a1/1", "b1/1")
	d.settle(nack, first[0])
	d.want(d.claim(10, 0), "a1/2")
	d.settle(ack, first[1])
	d.want(d.claim(10, 0), "b2/1")
}

func eventually(t testing.TB, what string, f func() bool) {
	t.Helper()
	deadline := time.After(time.Minute) // some tests need 13 s of CPU under the race detector
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for !f() {
		select {
		case <-deadline:
			t.Fatalf("%s: timed out after a minute", what)
		case <-tick.C:
		}
	}
}

// Deleting a topic removes all stored data of its queues.
func TestQueueIsDeletedWithTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := open(t, vfs.NewMem())
		d.create("t")
		d.produce("t", "a1", "b1")
		d.later("t", "late", time.Hour)
		records := d.claim(10, 0)
		d.settle(quirev1.SettleRequest_VERDICT_REJECT, records[0])
		d.settle(ack, records[1])
		eventually(t, "a dead letter and one in the schedule", func() bool { return len(d.dead()) == 1 && d.delayedAtRest() == 1 })
		if err := d.Topics.Admin().DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		d.awaitEmpty("_quire.readers", statestore.SideStore(0), "_quire.delayed")
	})
}

// awaitEmpty waits until the named state stores have no keys.
func (d *session) awaitEmpty(stores ...string) {
	t := d.t
	t.Helper()
	for _, name := range stores {
		keys, err := d.StateStore(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, name+" without keys", func() bool {
			left, err := keys.Scan(t.Context(), nil, nil, 10)
			return err == nil && len(left.Items) == 0 && left.Next == nil
		})
	}
}

// later appends a record that queues must not deliver before delay has elapsed.
func (d *session) later(topic, value string, delay time.Duration) {
	d.t.Helper()
	b := batch.NewBuilder(batch.Options{})
	now := d.Now()
	if err := b.Add(&batch.Record{Value: []byte(value), Time: now, NotBefore: now + ident.Timestamp(delay.Microseconds())}); err != nil {
		d.t.Fatal(err)
	}
	d.append(topic, b)
}

func TestDelayedRecordsAreDeliveredWhenDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		d := open(t, fs)
		d.create("t")
		began := time.Now()
		d.later("t", "much later", time.Hour)
		d.later("t", "soon", time.Second)
		d.produce("t", "now")
		d.want(d.claim(10, 0), "now/1")
		d.want(d.await(10), "soon/1")
		if took := time.Since(began); took < time.Second || took > 3*time.Second {
			t.Errorf("record delayed by 1s was delivered after %v", took)
		}
		eventually(t, "a record in the schedule", func() bool { q := d.describe(); return q.Delayed == 1 && q.InFlight == 2 })
		d.close()
		d = open(t, fs)
		d.want(d.claim(10, 0), "soon/2", "now/2")
		if q := d.describe(); q.Delayed != 1 || q.Depth != 3 {
			t.Errorf("%v", q)
		}
	})
}

// A scheduled record is delivered when it is due, even after a restart, and is redelivered until it is settled.
func TestScheduleSurvivesRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		d := open(t, fs)
		d.create("t")
		d.set("max-attempts", "3")
		d.later("t", "late", 20*time.Minute)
		d.later("t", "later", 30*time.Minute)
		d.want(d.claim(10, 0))
		eventually(t, "two records in a run", func() bool { return d.delayedAtRest() == 2 && d.stores("later") })
		virtual.Sleep(time.Second)
		d.close()
		d = openAt(t, fs, 25*time.Minute)
		first := d.await(10)
		d.want(first, "late/1")
		d.close()
		d = openAt(t, fs, 26*time.Minute)
		again := d.await(10)
		d.want(again, "late/2")
		if again[0].Id != first[0].Id {
			t.Errorf("delayed record has ID %s before the restart and %s after", first[0].Id, again[0].Id)
		}
		first = again
		d.settle(ack, first...)
		d.close()
		d = openAt(t, fs, 40*time.Minute)
		for i := range 3 {
			later := d.await(10)
			d.want(later, fmt.Sprint("later/", i+1))
			d.settle(nack, later...)
		}
		eventually(t, "a dead letter of the schedule", func() bool { return len(d.dead()) == 1 && d.describe().Depth == 0 })
		if got := string(d.dead()[0].Record.Value); got != "later" {
			t.Errorf("the dead letter is %q", got)
		}
	})
}

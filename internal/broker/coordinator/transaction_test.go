package coordinator_test

import (
	"context"
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/diagnosis"
	"github.com/quirelog/quire/internal/state/outbox"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// txSession is a real broker in a synctest bubble, whose deliveries can be stalled. It has the input topic "t", the
// counter "sums" and the cache "state".
type txSession struct {
	*session
	fs     *vfs.MemFS
	broker *stallingBroker
}

type stallingBroker struct {
	*host
	stalled, busy atomic.Bool
	holdEntries   atomic.Pointer[chan func()]
	duringScan    atomic.Pointer[func()]
}

func (b *stallingBroker) Deliver(d *outbox.Delivery, done func(outbox.Receipt, error)) {
	if b.stalled.Load() {
		done(outbox.Receipt{}, status.New(status.DiskFull, "the disk is full"))
		return
	}
	b.host.Deliver(d, done)
}

// NodeCount and BusyQueueRate shard every active queue three ways once busy is set.
func (b *stallingBroker) NodeCount() int { return map[bool]int{false: 1, true: 3}[b.busy.Load()] }

func (b *stallingBroker) BusyQueueRate() int {
	return map[bool]int{false: math.MaxInt, true: 0}[b.busy.Load()]
}

func (b *stallingBroker) NodeName() string { return "n" }

func withTxSession(t *testing.T, f func(*testing.T, *txSession)) {
	synctest.Test(t, func(t *testing.T) {
		d := openTx(t, vfs.NewCrashableMem(), false)
		d.create("t")
		d.createTargets()
		f(t, d)
	})
}

// createTargets creates the counter "sums" and the cache "state".
func (d *session) createTargets() {
	d.t.Helper()
	for name, typ := range map[string]catalog.TopicType{"sums": catalog.Counter, "state": catalog.Cache} {
		if _, err := d.node.Tenants.CreateTopic(d.t.Context(), name, typ, nil); err != nil {
			d.t.Fatal(err)
		}
	}
}

func openTx(t testing.TB, fs *vfs.MemFS, stalled bool) *txSession {
	b := &stallingBroker{}
	b.stalled.Store(stalled)
	cfg := coordinator.Config{MaintenanceEvery: 200 * time.Millisecond, BusyFor: 1}
	return &txSession{openAs(t, fs, 0, cfg, func(inner *host) coordinator.Broker {
		b.host = inner
		return b
	}), fs, b}
}

// crash returns a broker with the data that a power failure would leave now. It is stalled if this one is.
func (d *txSession) crash() *txSession {
	fs := d.fs.CrashClone(vfs.CrashCloneCfg{})
	d.close()
	return openTx(d.t, fs, d.broker.stalled.Load())
}

// adding returns a transaction that acknowledges jobs of queue q and adds to the counter.
func adding(delta int64, jobs ...*quirev1.QueueRecord) *quirev1.CommitRequest {
	m := &quirev1.CommitRequest{
		Topic: "t", Targets: []*quirev1.Target{{Topic: "sums"}, {Topic: "state"}},
		Effects: []*quirev1.Effect{{Kind: quirev1.Effect_KIND_ADD, Key: []byte("sum"), Delta: delta}},
	}
	for _, j := range jobs {
		m.Queue, m.Receipts = "q", append(m.Receipts, j.Receipt)
	}
	return m
}

func withMessageID(id string, m *quirev1.CommitRequest) *quirev1.CommitRequest {
	m.MessageId = []byte(id)
	return m
}

// ifFirst makes a transaction conditional on being the first with this condition.
func ifFirst(m *quirev1.CommitRequest) *quirev1.CommitRequest {
	m.Effects = append(m.Effects, &quirev1.Effect{Kind: quirev1.Effect_KIND_PUT, Target: 1, Key: []byte("first"), IfAbsent: true})
	return m
}

// outcome sends a transaction and returns "committed", "repeated" or the error code.
func (d *session) outcome(m *quirev1.CommitRequest) string {
	res, err := d.Handle(d.t.Context(), wire.TypeCommitRequest, m)
	switch {
	case err != nil:
		return string(status.CodeOf(err))
	case res.(*quirev1.CommitResponse).Repeated:
		return "repeated"
	}
	return "committed"
}

func (d *session) wantOutcome(m *quirev1.CommitRequest, want string) {
	d.t.Helper()
	if got := d.outcome(m); got != want {
		d.t.Fatalf("outcome of the transaction is %s, want %s", got, want)
	}
}

// stall stalls all deliveries, and then stores a transaction. The channel receives its outcome.
func (d *txSession) stall(m *quirev1.CommitRequest) <-chan string {
	d.broker.stalled.Store(true)
	outcome := make(chan string, 1)
	go func() { outcome <- d.outcome(m) }()
	<-time.After(100 * time.Millisecond)
	return outcome
}

// drain resumes deliveries, and checks that all entries disappear without a request.
func (d *txSession) drain() {
	d.t.Helper()
	d.broker.stalled.Store(false)
	virtual.Sleep(2 * time.Second)
	store, err := d.StateStore(d.t.Context(), statestore.Readers)
	if err != nil {
		d.t.Fatal(err)
	}
	if left, err := store.HasEntries(d.t.Context(), []byte{statestore.EntryKind}); left || err != nil {
		d.t.Fatalf("entries are left: %v, %v", left, err)
	}
}

func (d *session) wantSum(want int64) {
	d.t.Helper()
	if v, err := d.Keys.ReadKey(d.t.Context(), kv.KeyRead{Topic: "sums", Sum: true, Key: []byte("sum")}); err != nil || v.Sum != want {
		d.t.Fatalf("sum is %d, %v; want %d", v.Sum, err, want)
	}
}

// eachKindOfJob runs f with a job from the log, and with one from the store of delayed records.
func eachKindOfJob(t *testing.T, f func(*testing.T, *txSession, *quirev1.QueueRecord)) {
	for _, delay := range []time.Duration{0, time.Second} {
		withTxSession(t, func(t *testing.T, d *txSession) {
			d.set("order", "key") // such a queue moves even short delays to the store
			d.produceDelayed(delay, "a1")
			m := &quirev1.ClaimRequest{Topic: "t", Queue: "q", LeaseMs: 1000, WaitMs: 10_000}
			f(t, d, ask[*quirev1.ClaimResponse](d.session, wire.TypeClaimRequest, m).Records[0])
		})
	}
}

func TestReservedJobIsNotRedelivered(t *testing.T) {
	eachKindOfJob(t, func(t *testing.T, d *txSession, job *quirev1.QueueRecord) {
		tx := adding(5, job)
		d.stall(tx)
		d.produce("t", "a2")
		if d.settle(nack, job) != 1 || d.settle(ack, job) != 1 || d.settle(quirev1.SettleRequest_VERDICT_EXTEND, job) != 0 {
			t.Error("a reserved job must reject acks and nacks, and accept extensions")
		}
		d.wantOutcome(adding(6, job), "stale_receipt")
		virtual.Sleep(2 * time.Second) // longer than the lease
		d.want(d.claim(10, 0))
		d = d.crash()
		d.want(d.claim(10, 0))
		d.Coordinator.HandOver(t.Context(), func(context.Context) {})
		d.want(d.claim(10, 0))
		d.drain()
		d.wantSum(5)
		d.wantOutcome(tx, "repeated")
		d.want(d.claim(10, 0), "a2/1")
	})
}

func TestCommittedJobIsNotRedeliveredAfterPowerFailure(t *testing.T) {
	for _, after := range []time.Duration{0, time.Second} { // before and after the entry is deleted
		eachKindOfJob(t, func(_ *testing.T, d *txSession, job *quirev1.QueueRecord) {
			tx := adding(5, job)
			d.wantOutcome(tx, "committed")
			d.wantSum(5)
			virtual.Sleep(after)
			d = d.crash()
			d.want(d.claim(10, 0))
			d.drain()
			d.wantOutcome(tx, "repeated")
			d.want(d.claim(10, 0))
			d.wantSum(5)
		})
	}
}

func TestTransactionWithOneStaleReceiptHasNoEffect(t *testing.T) {
	withTxSession(t, func(_ *testing.T, d *txSession) {
		d.produce("t", "a1", "b1")
		short, long := d.claim(1, time.Second)[0], d.claim(1, time.Hour)[0]
		virtual.Sleep(2 * time.Second)
		d.wantOutcome(adding(1, long, short), "stale_receipt")
		d.wantOutcome(adding(2, long), "committed")
		d.wantOutcome(adding(2, long), "repeated")
		d.wantOutcome(adding(4, long), "stale_receipt")
		d.wantSum(2)
	})
}

func TestFailedConditionRedeliversJobUntilConflictLimit(t *testing.T) {
	withTxSession(t, func(t *testing.T, d *txSession) {
		d.produce("t", "a1", "b1")
		d.wantOutcome(ifFirst(adding(1, d.await(1)...)), "committed")
		for attempt := range rq.MaxConflicts {
			jobs := d.await(1)
			d.want(jobs, fmt.Sprint("b1/", attempt+1))
			d.wantOutcome(ifFirst(adding(2, jobs...)), "condition_failed")
			d.wantOutcome(ifFirst(adding(2, jobs...)), "condition_failed")
			d.wantOutcome(adding(2, jobs...), "stale_receipt")
		}
		if dead := d.dead(); len(dead) != 1 || dead[0].Reason != rq.ConditionFailed {
			t.Errorf("dead letters are %v, want one because of the condition", dead)
		}
		d.wantSum(1)
	})
}

// The entry's job has the same location as a job of the reset queue, but must not acknowledge that.
func TestResetQueueDeliversReservedJobAgain(t *testing.T) {
	eachKindOfJob(t, func(_ *testing.T, d *txSession, job *quirev1.QueueRecord) {
		tx := adding(5, job)
		d.stall(tx)
		d.resetQueue(1, false)
		d.want(d.claim(10, 0), "a1/1")
		virtual.Sleep(time.Second) // the attempt is stored
		d = d.crash()
		d.drain()
		d.wantSum(5)
		d.wantOutcome(tx, "repeated")
		d.want(d.claim(10, 0), "a1/2")
	})
}

func TestDeletingQueueWaitsForTransactions(t *testing.T) {
	withTxSession(t, func(t *testing.T, d *txSession) {
		d.produce("t", "a1")
		outcome, deletion := d.stall(adding(5, d.await(1)...)), &quirev1.DeleteReaderRequest{Topic: "t", Queue: "q"}
		d.wantError(wire.TypeDeleteReaderRequest, deletion, status.Overloaded)
		d.broker.stalled.Store(false)
		ask[*quirev1.DeleteReaderResponse](d.session, wire.TypeDeleteReaderRequest, deletion)
		if got := <-outcome; got != "committed" {
			t.Errorf("outcome is %s, want committed", got)
		}
		d.want(d.claim(10, 0), "a1/1")
	})
}

func TestTransactionSurvivesDeletionOfInputAndTarget(t *testing.T) {
	withTxSession(t, func(t *testing.T, d *txSession) {
		d.produce("t", "a1")
		tx := adding(5, d.await(1)...)
		tx.Effects = append(tx.Effects, &quirev1.Effect{Kind: quirev1.Effect_KIND_PUT, Target: 1, Key: []byte("k")})
		d.stall(tx)
		for _, topic := range []string{"t", "state"} {
			if err := d.Topics.Admin().DeleteTopic(t.Context(), topic); err != nil {
				t.Fatal(err)
			}
		}
		d = d.crash()
		d.drain()
		d.wantSum(5)
	})
}

func TestQueueIsShardedOnlyWithoutReservedJobs(t *testing.T) {
	withTxSession(t, func(t *testing.T, d *txSession) {
		d.set("order", "key")
		d.produce("t", oneEach('a', "")...)
		early := d.all()
		d.stall(adding(1, early[0]))
		virtual.Sleep(11 * time.Second) // its request times out, so that no request is in flight
		d.broker.busy.Store(true)
		keepBusy := func() (shards int) {
			for i := 0; i < 20 && shards < 3; i++ {
				d.produce("t", oneEach('A', "")...)
				d.settle(ack, d.wantAll(oneEach('A', "")...)...)
				<-time.After(200 * time.Millisecond)
				shards = len(d.describe().Brokers)
			}
			return shards
		}
		if n := keepBusy(); n != 1 {
			t.Fatalf("a queue with a reserved job has %d shards", n)
		}
		d.drain()
		if n := keepBusy(); n != 3 {
			t.Fatalf("the busy queue has %d shards, want 3", n)
		}
		d.wantOutcome(adding(8, early[1:]...), "not_atomic")
		d.wantOutcome(adding(2, early[1]), "committed")
		d.wantOutcome(adding(4, early[2]), "committed")
		d = d.crash()
		d.want(d.all())
		d.wantSum(7)
	})
}

// memberAt returns a member's request to commit an offset of a topic with one range.
func memberAt(joined *quirev1.SyncGroupResponse, id uint64, offset ident.Offset, transactions uint64) *quirev1.SyncGroupRequest {
	at, _ := cursors.Decode(joined.Cursor)
	for i := range at.Entries {
		if !at.Entries[i].Unassigned() {
			at.Entries[i].Place.Offset = offset
		}
	}
	return &quirev1.SyncGroupRequest{
		Group: "g", Member: id, Turn: joined.Turn, HeardTurn: joined.Turn, Cursor: at.Encode(), Transactions: transactions,
	}
}

func byMember(member *quirev1.SyncGroupRequest, m *quirev1.CommitRequest) *quirev1.CommitRequest {
	m.Member = member
	return m
}

func (d *session) wantGroup(members int, lag uint64) {
	d.t.Helper()
	g := ask[*quirev1.DescribeGroupResponse](d, wire.TypeDescribeGroupRequest, &quirev1.DescribeGroupRequest{Topic: "t", Group: "g"})
	if len(g.Members) != members || g.Lag.Records != lag {
		d.t.Fatalf("the group has %d members and a lag of %d, want %d and %d", len(g.Members), g.Lag.Records, members, lag)
	}
}

func TestReservedMemberKeepsItsKeys(t *testing.T) {
	withTxSession(t, func(t *testing.T, d *txSession) {
		d.produce("t", "a1", "a2", "a3")
		joined := d.joins(1)
		d.stall(byMember(memberAt(joined, 1, 2, 1), adding(5)))
		wantNoKeys := func() {
			t.Helper()
			if at, _ := cursors.Decode(d.joins(2).Cursor); len(at.KeyRanges()) > 0 {
				t.Fatalf("another member was assigned %v", at.KeyRanges())
			}
		}
		wantNoKeys()
		_, _ = d.say(&quirev1.SyncGroupRequest{Member: 1, Turn: joined.Turn + 1, HeardTurn: joined.Turn + 1})
		wantNoKeys()
		d.wantError(wire.TypeResetGroupRequest, &quirev1.ResetGroupRequest{Topic: "t", Group: "g"}, status.Overloaded)
		d = d.crash()
		wantNoKeys()
		virtual.Sleep(11 * time.Second) // longer than a session
		wantNoKeys()
		_, _ = d.say(&quirev1.SyncGroupRequest{Member: 1, Leave: true})
		wantNoKeys()
		d.drain()
		d.wantGroup(1, 1)
		d.wantSum(5)
	})
}

// The new coordinator has yet to commit the cursor of a transaction that the old one has reported as committed.
func TestAssignmentIncludesCommittedTransaction(t *testing.T) {
	withTxSession(t, func(t *testing.T, d *txSession) {
		d.produce("t", "a1", "a2")
		member := memberAt(d.joins(1), 1, 1, 1)
		d.wantOutcome(byMember(member, adding(1)), "committed")
		d.broker.stalled.Store(true)
		d = d.crash()
		time.AfterFunc(time.Second, func() { d.broker.stalled.Store(false) })
		if res, err := d.say(&quirev1.SyncGroupRequest{Member: 1, Turn: member.Turn}); err != nil || res.Cursor != member.Cursor {
			t.Errorf("assignment is %v, %v; want the committed cursor %s", res, err, member.Cursor)
		}
	})
}

func TestMemberTransactionsAreCounted(t *testing.T) {
	withTxSession(t, func(t *testing.T, d *txSession) {
		d.produce("t", "a1", "a2", "a3", "a4")
		joined := d.joins(1)
		first, second := byMember(memberAt(joined, 1, 1, 1), adding(1)), byMember(memberAt(joined, 1, 2, 2), ifFirst(adding(2)))
		d.wantOutcome(byMember(memberAt(joined, 1, 0, 1), adding(100)), "invalid_argument")
		d.wantOutcome(first, "committed")
		d.drain()
		d = d.crash()
		d.wantOutcome(first, "repeated")
		d.wantOutcome(second, "committed")
		d.wantOutcome(first, "unknown_outcome")
		d.wantGroup(1, 2)
		d.wantOutcome(byMember(second.Member, adding(100)), "member_fenced")

		if _, err := d.say(memberAt(d.joins(2), 2, 3, 1)); status.CodeOf(err) != status.MemberFenced {
			t.Fatalf("plain commit after a lost transaction = %v, want member_fenced", err)
		}
		d.wantOutcome(byMember(memberAt(d.joins(3), 3, 3, 1), ifFirst(adding(100))), "condition_failed")
		d.wantGroup(0, 2)
		d.wantSum(3)
	})
}

// The transaction arrives after another member has committed the same records and has returned the keys.
func TestLateTransactionForReleasedKeysIsFenced(t *testing.T) {
	for _, how := range []string{"heartbeat", "let go", "heartbeat and crash", "let go and crash"} {
		withTxSession(t, func(_ *testing.T, d *txSession) {
			d.produce("t", "a1", "a2")
			joined := d.joins(1)
			d.wantOutcome(byMember(memberAt(joined, 1, 1, 1), adding(1)), "committed")
			late := byMember(memberAt(joined, 1, 2, 2), adding(100))
			d.joins(2)
			release := memberAt(joined, 1, 1, 1)
			if release.LetsGo = strings.HasPrefix(how, "let go"); !release.LetsGo {
				release = &quirev1.SyncGroupRequest{Member: 1, Turn: joined.Turn + 1}
			}
			_, _ = d.say(release)
			d.wantOutcome(byMember(memberAt(d.joins(2), 2, 2, 1), adding(2)), "committed")
			if _, _ = d.say(&quirev1.SyncGroupRequest{Member: 2, Leave: true}); strings.HasSuffix(how, "crash") {
				d = d.crash()
			}
			d.wantOutcome(late, "member_fenced")
			d.wantSum(3)
		})
	}
}

func TestMessageIDMakesTransactionIdempotent(t *testing.T) {
	withTxSession(t, func(_ *testing.T, d *txSession) {
		d.wantOutcome(withMessageID("a", ifFirst(adding(1))), "committed")
		d.wantOutcome(withMessageID("a", adding(100)), "repeated")
		refused := withMessageID("b", ifFirst(adding(100)))
		d.wantOutcome(refused, "condition_failed")
		release := withMessageID("b", adding(2))
		release.Effects = append(release.Effects, &quirev1.Effect{Kind: quirev1.Effect_KIND_DELETE, Target: 1, Key: []byte("first")})
		d.wantOutcome(release, "committed")
		d.drain()
		d.wantOutcome(refused, "condition_failed")

		d.stall(withMessageID("c", adding(4)))
		d = d.crash()
		retry := d.stall(withMessageID("c", adding(4)))
		d.drain()
		if got := <-retry; got != "repeated" {
			d.t.Errorf("outcome of a retry is %s, want repeated", got)
		}
		d.wantOutcome(withMessageID("a", adding(100)), "repeated")
		d.wantSum(7)
	})
}

func TestInvalidTransactionKeepsLease(t *testing.T) {
	withTxSession(t, func(t *testing.T, d *txSession) {
		d.produce("t", "a1")
		job := d.await(1)[0]
		for i, c := range []struct {
			change func(*quirev1.CommitRequest)
			want   string
		}{
			{func(m *quirev1.CommitRequest) { m.MessageId = []byte("m") }, "invalid_argument"},
			{func(m *quirev1.CommitRequest) { m.Queue = "" }, "invalid_argument"},
			{func(m *quirev1.CommitRequest) { m.Receipts = nil }, "invalid_argument"},
			{func(m *quirev1.CommitRequest) { m.Receipts = append(m.Receipts, "junk") }, "stale_receipt"},
			{func(m *quirev1.CommitRequest) { m.Queue = "other" }, "reader_not_found"},
			{func(m *quirev1.CommitRequest) { m.Effects[0].Target = 2 }, "invalid_argument"},
			{func(m *quirev1.CommitRequest) { m.Effects[0].Kind = 260 }, "invalid_argument"},
			{func(m *quirev1.CommitRequest) { m.Effects[0].Target = 1 }, "wrong_topic_type"},
			{func(m *quirev1.CommitRequest) { m.Targets[0].Topic = "missing" }, "topic_not_found"},
			{func(m *quirev1.CommitRequest) { ifFirst(m).Effects[1].Value = make([]byte, outbox.MaxBytes) }, "batch_too_large"},
		} {
			m := adding(1, job)
			if c.change(m); d.outcome(m) != c.want {
				t.Errorf("case %d: outcome is %s, want %s", i, d.outcome(m), c.want)
			}
		}
		d.wantOutcome(adding(2, job), "committed")
		d.wantSum(2)
	})
}

type healthyTopic struct{}

func (healthyTopic) Health(context.Context) (diagnosis.Health, error) { return diagnosis.Health{}, nil }

func (healthyTopic) Contents(context.Context) (diagnosis.Contents, error) {
	return diagnosis.Contents{}, nil
}

func TestStuckTransactionIsReported(t *testing.T) {
	withTxSession(t, func(t *testing.T, d *txSession) {
		d.produce("t", "a1", "b1")
		jobs := d.all()
		report := func() string {
			why, err := diagnosis.Queue(t.Context(), "t", "q", healthyTopic{}, func() (diagnosis.QueueState, error) {
				return diagnosis.QueueState{DescribeQueueResponse: d.describe()}, nil
			})
			cluster, statusErr := d.node.Health.ClusterStatus(t.Context())
			return fmt.Sprint(why.What, cluster.Problems(), err, statusErr)
		}
		if got := <-d.stall(adding(1, jobs[0])); got != "timeout" {
			t.Errorf("outcome is %s, want timeout", got)
		}
		d.wantOutcome(adding(2, jobs[1]), "overloaded")
		for _, want := range []string{`have waited 10s for topic "sums"`, "the disk is full", "1 transaction is waiting for topic sums"} {
			if got := report(); !strings.Contains(got, want) {
				t.Errorf("report is %q, want it to contain %q", got, want)
			}
		}
		if n, age := d.gauge("quire_transactions_unfinished"), d.gauge("quire_transaction_oldest_seconds"); n != 1 || age < 10 {
			t.Errorf("the metrics show %v transactions, the oldest of %v s; want 1 of 10 s", n, age)
		}
		d.drain()
		if got := report(); strings.Contains(got, "transaction") {
			t.Errorf("report after the repair is %q", got)
		}
		d.wantOutcome(adding(2, jobs[1]), "committed")
	})
}

func TestPauseRejectsTransactionsUntilItLapses(t *testing.T) {
	withTxSession(t, func(t *testing.T, d *txSession) {
		pause := func() (unfinished uint64, activity string) {
			res, err := d.node.Backups.BackupCatalog(t.Context(), &quirev1.BackupCatalogRequest{PauseTransactionsMs: new(uint32(3000))})
			if err != nil {
				t.Fatal(err)
			}
			return res.UnfinishedTransactions, string(res.TransactionActivity)
		}
		d.stall(withMessageID("a", adding(1)))
		unfinished, before := pause()
		d.wantOutcome(withMessageID("b", adding(2)), "overloaded")
		d.drain()
		if left, after := pause(); unfinished != 1 || left != 0 || after != before {
			t.Errorf("the pause reports %d and %q, and then %d and %q; want 1, then 0 and no activity", unfinished, before, left, after)
		}
		virtual.Sleep(4 * time.Second)
		d.wantOutcome(withMessageID("b", adding(2)), "committed")
		if _, after := pause(); after == before {
			t.Errorf("activity is still %q after a transaction", after)
		}
	})
}

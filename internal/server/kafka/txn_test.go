package kafka_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/kafkatxns"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/kafka"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// rawProducer is a transactional producer for the topic t that retries nothing.
type rawProducer struct {
	rawConn
	id        string
	producer  int64
	epoch     int16
	sequences map[int32]int32
}

const rawProducerTimeout = 20 * time.Second

func initRequest(id string, timeout time.Duration) *kmsg.InitProducerIDRequest {
	return &kmsg.InitProducerIDRequest{Version: 4, TransactionalID: &id, TransactionTimeoutMillis: int32(timeout.Milliseconds()), ProducerID: -1, ProducerEpoch: -1}
}

func (c rawConn) initProducer(id string, want error) rawProducer {
	c.t.Helper()
	resp := roundTrip[*kmsg.InitProducerIDResponse](c, initRequest(id, rawProducerTimeout))
	expectCode(c.t, resp.ErrorCode, want)
	return rawProducer{c, id, resp.ProducerID, resp.ProducerEpoch, map[int32]int32{}}
}

// reconnect returns the same producer on a new connection.
func (p rawProducer) reconnect(b *testBroker) rawProducer {
	p.rawConn = b.dial()
	return p
}

func (p rawProducer) addIn(version int16, partitions ...int32) []kmsg.AddPartitionsToTxnResponseTopicPartition {
	return roundTrip[*kmsg.AddPartitionsToTxnResponse](p.rawConn, &kmsg.AddPartitionsToTxnRequest{
		Version: version, TransactionalID: p.id, ProducerID: p.producer, ProducerEpoch: p.epoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "t", Partitions: partitions}},
	}).Topics[0].Partitions
}

func (p rawProducer) addGroupIn(version int16, group string) int16 {
	return roundTrip[*kmsg.AddOffsetsToTxnResponse](p.rawConn,
		&kmsg.AddOffsetsToTxnRequest{Version: version, TransactionalID: p.id, ProducerID: p.producer, ProducerEpoch: p.epoch, Group: group}).ErrorCode
}

func (p rawProducer) endIn(version int16, commit bool) int16 {
	return roundTrip[*kmsg.EndTxnResponse](p.rawConn,
		&kmsg.EndTxnRequest{Version: version, TransactionalID: p.id, ProducerID: p.producer, ProducerEpoch: p.epoch, Commit: commit}).ErrorCode
}

// end sends one request for each wanted result.
func (p rawProducer) end(commit bool, wanted ...error) {
	p.t.Helper()
	for _, want := range wanted {
		expectCode(p.t, p.endIn(3, commit), want)
	}
}

func (p rawProducer) write(partition int32, value string, want error) {
	p.t.Helper()
	b := newBatch(p.producer, p.sequences[partition], value)
	b.Attributes, b.ProducerEpoch = 0x10, p.epoch
	req := produceRequest("t", seal(b))
	req.TransactionID, req.Topics[0].Partitions[0].Partition = &p.id, partition
	if expectCode(p.t, p.produce(req).ErrorCode, want); want == nil {
		p.sequences[partition]++
	}
}

// open adds the partitions 0, 1 and so on, and writes a value to each.
func (p rawProducer) open(values ...string) {
	p.t.Helper()
	for i, v := range values {
		expectCode(p.t, p.addIn(3, int32(i))[0].ErrorCode, nil)
		p.write(int32(i), v, nil)
	}
}

func (p rawProducer) sendOffset(offset int64) int16 {
	return roundTrip[*kmsg.TxnOffsetCommitResponse](p.rawConn, &kmsg.TxnOffsetCommitRequest{
		Version: 2, TransactionalID: p.id, Group: "g", ProducerID: p.producer, ProducerEpoch: p.epoch,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset}}}},
	}).Topics[0].Partitions[0].ErrorCode
}

func (c rawConn) wantTxns(req kmsg.ListTransactionsRequest, want string) {
	c.t.Helper()
	resp := roundTrip[*kmsg.ListTransactionsResponse](c, &req)
	expectCode(c.t, resp.ErrorCode, nil)
	got := resp.UnknownStateFilters
	for _, s := range resp.TransactionStates {
		got = append(got, s.TransactionalID+"="+s.TransactionState)
	}
	if strings.Join(got, " ") != want {
		c.t.Errorf("listed %v, want %q", got, want)
	}
}

var allTxns kmsg.ListTransactionsRequest

// wantSettled checks that no transaction is open in the topic t, and that a native reader gets exactly these values.
func (b *testBroker) wantSettled(want ...string) {
	b.t.Helper()
	got := fetchAll(b.t, b.nativeClient(), client.FromStart())
	if slices.Sort(got); !slices.Equal(got, want) {
		b.t.Errorf("read %v, want %v", got, want)
	}
	for _, p := range b.node.Topics.LedTxns() {
		if len(p.Producers) > 0 {
			b.t.Errorf("partition %d has open transactions: %+v", p.Partition, p.Producers)
		}
	}
}

func (b *testBroker) wantLimitReported(summary string) {
	b.t.Helper()
	s, err := b.admin.Admin().ClusterStatus(b.t.Context())
	check(b.t, err)
	if !slices.ContainsFunc(s.Problems(), func(p *quirev1.Problem) bool {
		return p.Kind == "limit_reached" && strings.Contains(p.Summary, summary)
	}) {
		b.t.Errorf("the status does not mention %q: %v", summary, s.Problems())
	}
}

// withProducer returns a test that has a topic of three partitions and the producer "id".
func withProducer(test func(*testing.T, *testBroker, rawProducer), configure ...func(*node.Config, *kafka.Config)) func(*testing.T) {
	return func(t *testing.T) {
		b := startBroker(t, configure...)
		b.partitioned("t", 3)
		test(t, b, b.dial().initProducer("id", nil))
	}
}

func TestEndTxnAppliesToRecordsAndOffsets(t *testing.T) {
	synctest.Test(t, withProducer(func(t *testing.T, b *testBroker, p rawProducer) {
		p.end(true, kerr.InvalidTxnState)
		for i, commit := range []bool{true, false} {
			p.open(fmt.Sprint("a", i), fmt.Sprint("b", i))
			p.write(2, "outside", kerr.InvalidTxnState)
			expectCode(t, p.addGroupIn(3, "g"), nil)
			expectCode(t, p.sendOffset(int64(i+1)), nil)
			p.end(commit, nil, nil)
			p.end(!commit, kerr.InvalidTxnState)
			p.write(0, "late", kerr.InvalidTxnState)
			b.wantSettled("a0", "b0")
			if got := p.committed("g", "t", 0); got != 1 {
				t.Errorf("the group is at %d, want 1", got)
			}
		}
	}))
}

func TestFencedProducerGetsCodeOfItsVersion(t *testing.T) {
	synctest.Test(t, withProducer(func(t *testing.T, b *testBroker, old rawProducer) {
		old.open("zombie")
		p := b.dial().initProducer("id", nil)
		b.wantSettled()
		p.open("new")
		for version, want := range map[int16]error{1: kerr.InvalidProducerEpoch, 2: kerr.ProducerFenced} {
			expectCode(t, old.endIn(version, true), want)
			expectCode(t, old.addIn(version, 0)[0].ErrorCode, want)
			expectCode(t, old.addGroupIn(version, "g"), want)
			bump := initRequest("id", time.Minute)
			bump.Version, bump.ProducerID, bump.ProducerEpoch = version+2, old.producer, old.epoch
			expectCode(t, roundTrip[*kmsg.InitProducerIDResponse](old.rawConn, bump).ErrorCode, want)
		}
		old.write(0, "zombie", kerr.InvalidProducerEpoch)
		old.write(2, "zombie", kerr.InvalidProducerEpoch) // a partition that has never seen it
		old.producer++
		old.write(0, "stranger", kerr.InvalidProducerIDMapping)
		old.end(true, kerr.InvalidProducerIDMapping)
		p.end(true, nil)
		b.wantSettled("new")
	}))
}

func TestDelayedEndTxnDoesNotEndNextTransaction(t *testing.T) {
	synctest.Test(t, withProducer(func(_ *testing.T, b *testBroker, abandoned rawProducer) {
		abandoned.open("first")
		p := abandoned.reconnect(b)
		p.end(true, kerr.CoordinatorLoadInProgress, nil)
		p.open("second")
		abandoned.end(true, kerr.CoordinatorLoadInProgress)
		p.end(false, nil)
		b.wantSettled("first")
	}))
}

func TestOverdueTransactionIsAborted(t *testing.T) {
	synctest.Test(t, withProducer(func(t *testing.T, b *testBroker, p rawProducer) {
		p.open("a", "b")
		virtual.Sleep(rawProducerTimeout - time.Second)
		p.write(0, "in time", nil)
		virtual.Sleep(4 * time.Second)
		b.wantSettled()
		p.write(0, "late", kerr.InvalidProducerEpoch)
		expectCode(t, p.addIn(3, 0)[0].ErrorCode, kerr.ProducerFenced)
		p.end(true, kerr.ProducerFenced)
	}))
}

func TestLateBeginIsAbortedByItsPartition(t *testing.T) {
	synctest.Test(t, withProducer(func(t *testing.T, b *testBroker, p rawProducer) {
		p.open("a")
		open, err := b.node.KafkaTxns.Unfinished(t.Context())
		check(t, err)
		p.end(true, nil)
		topic, err := b.node.Topics.Lookup("t")
		check(t, err)
		forgetful, err := topic.Partition(1)
		check(t, err)
		begun := make(chan error, 1)
		forgetful.Step(open[0].Txn, kafkatxn.Begin, func(err error) { begun <- err })
		check(t, <-begun)
		p.write(1, "stray", nil)
		p.open("b")
		virtual.Sleep(5 * time.Second)
		p.write(1, "stray", kerr.InvalidTxnState)
		p.end(true, nil)
		b.wantSettled("a", "b")
	}))
}

// The group's marker fails, and the broker restarts. Another transaction stays open, as that of a Flink checkpoint does.
func TestDecidedAndOpenTransactionsSurviveRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New(faultfs.Config{})
		sameDisk := func(cfg *node.Config, _ *kafka.Config) { cfg.FS = disk }
		b := startBroker(t, sameDisk)
		b.partitioned("t", 2)
		decided, open := b.dial().initProducer("decided", nil), b.dial().initProducer("open", nil)
		decided.open("a", "b")
		expectCode(t, decided.addGroupIn(3, "g"), nil)
		expectCode(t, decided.sendOffset(1), nil)
		b.node.Coordinator.Close()
		decided.end(true, kerr.ConcurrentTransactions)
		decided.end(false, kerr.InvalidTxnState)
		open.open("c", "d")
		check(t, b.node.Close())

		b = startBroker(t, sameDisk)
		virtual.Sleep(15 * time.Second)
		b.dial().wantTxns(allTxns, "decided=CompleteCommit open=Ongoing")
		if got := b.dial().committed("g", "t", 0); got != 1 {
			t.Errorf("the group is at %d, want 1", got)
		}
		decided.reconnect(b).end(true, nil)
		open.reconnect(b).end(true, kerr.CoordinatorLoadInProgress, nil)
		b.wantSettled("a", "b", "c", "d")
	})
}

func TestTransactionOutlivesItsTopic(t *testing.T) {
	synctest.Test(t, withProducer(func(t *testing.T, b *testBroker, p rawProducer) {
		p.open("a")
		b.dial().initProducer("forgotten", nil).open("b")
		check(t, b.node.Topics.Admin().DeleteTopic(t.Context(), "t"))
		b.partitioned("t", 1)
		p.write(0, "c", kerr.InvalidTxnState)
		p.end(true, nil)
		virtual.Sleep(rawProducerTimeout + 11*time.Second)
		p.wantTxns(allTxns, "forgotten=CompleteAbort id=CompleteCommit")
		b.wantSettled()
	}))
}

func TestBadTransactionalRequestStoresNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		c, half := b.dial(), initRequest("id", time.Minute)
		half.ProducerID = 7
		for req, want := range map[*kmsg.InitProducerIDRequest]error{
			initRequest("id", 0): kerr.InvalidTransactionTimeout,
			initRequest("id", kafkatxn.MaxTimeout+time.Millisecond):              kerr.InvalidTransactionTimeout,
			initRequest(strings.Repeat("x", kafkatxn.MaxIDBytes+1), time.Minute): kerr.InvalidRequest,
			initRequest("\xff", time.Minute):                                     kerr.InvalidRequest,
			half:                                                                 kerr.InvalidRequest,
		} {
			expectCode(t, roundTrip[*kmsg.InitProducerIDResponse](c, req).ErrorCode, want)
		}
		unknown := rawProducer{rawConn: c, id: "id"}
		expectCode(t, unknown.addIn(3, 0)[0].ErrorCode, kerr.InvalidProducerIDMapping)
		unknown.write(0, "a", kerr.InvalidProducerIDMapping)
		unknown.producer = -1
		unknown.write(0, "a", kerr.InvalidRecord)
		if c.wantTxns(allTxns, ""); b.node.Keys.HasInternalCache(kafkatxns.Topic) {
			t.Error("the internal topic was created")
		}

		p := c.initProducer(strings.Repeat("x", kafkatxn.MaxIDBytes), nil)
		added := p.addIn(3, 0, 1)
		expectCode(t, added[0].ErrorCode, kerr.OperationNotAttempted)
		expectCode(t, added[1].ErrorCode, kerr.UnknownTopicOrPartition)
		expectCode(t, p.addGroupIn(3, ""), kerr.InvalidGroupID)
		p.write(0, "a", kerr.InvalidTxnState)
		c.wantTxns(allTxns, p.id+"=Empty")
		b.wantEnd("t", 0)

		for i := range kafkatxn.MaxGroups {
			expectCode(t, p.addGroupIn(3, fmt.Sprint(i)), nil)
		}
		expectCode(t, p.addGroupIn(3, "more"), kerr.PolicyViolation)
		b.wantLimitReported("transaction that is too large")
		p.end(true, nil)
	})
}

func TestTransactionalIDsAreLimitedAndExpire(t *testing.T) {
	synctest.Test(t, withProducer(func(_ *testing.T, b *testBroker, p rawProducer) {
		p.open("a")
		idle := p.initProducer("idle", nil)
		p.initProducer("third", kerr.PolicyViolation)
		b.wantLimitReported("transactional IDs")
		p.initProducer("idle", nil)
		p.wantTxns(allTxns, "id=Ongoing idle=Empty")
		virtual.Sleep(15 * time.Second)
		p.wantTxns(allTxns, "id=Ongoing")
		idle.end(true, kerr.InvalidProducerIDMapping)
		p.end(true, nil)
		virtual.Sleep(time.Minute)
		p.initProducer("third", nil)
		p.wantTxns(allTxns, "third=Empty")
		b.wantSettled("a")
	}, func(cfg *node.Config, _ *kafka.Config) {
		cfg.KafkaTxns = kafkatxns.Limits{MaxIDs: 2, Lifetime: 10 * time.Second}
	}))
}

func TestReadOnlyClusterKeepsTransactionOpen(t *testing.T) {
	synctest.Test(t, withProducer(func(t *testing.T, b *testBroker, p rawProducer) {
		done := b.dial().initProducer("done", nil)
		done.open("a")
		done.end(true, nil)
		p.open("b")
		for _, want := range []error{kerr.CoordinatorNotAvailable, nil} {
			_, err := b.node.Switch.ReadOnly(t.Context(), &quirev1.ReadOnlyRequest{ReadOnly: new(want != nil)})
			check(t, err)
			p.wantTxns(allTxns, "done=CompleteCommit id=Ongoing")
			done.end(true, want)
			p.end(true, want)
			p.initProducer("new", want)
		}
		b.wantSettled("a", "b")
	}))
}

func TestTransactionsNeedAllNodesUpgraded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		backend := api.NodeBackend(b.node)
		backend.State = &levelBackend{backend.State, feature.Partitions.Level()}
		server, err := kafka.New(kafka.Config{Address: address, Service: api.New(api.Config{Backend: backend})})
		check(t, err)
		ln := b.network.Listen("other:9092")
		go func() { _ = server.Serve(ln) }()
		defer func() { check(t, server.Shutdown(context.Background())) }()
		nc, err := b.network.Dial(t.Context(), "tcp", "other:9092")
		check(t, err)
		defer nc.Close()

		want := kerr.TransactionalIDAuthorizationFailed
		p := rawConn{t, nc}.initProducer("id", want)
		p.write(0, "a", want)
		expectCode(t, roundTrip[*kmsg.FindCoordinatorResponse](p.rawConn, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorType: 1}).ErrorCode, want)
	})
}

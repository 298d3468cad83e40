package kafka_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/testing/virtual"
)

func TestOffsetsCommitWithTheirTransaction(t *testing.T) {
	for protocol, opts := range map[string][]kgo.Opt{"classic": nil, "consumer": {kgo.ServerSideBalancer()}} {
		t.Run(protocol, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := startBroker(t)
				b.groupTopic("in", 1)
				b.groupTopic("out", 1)
				b.fill("in", 1, 3)
				base := b.client().Opts()
				s, err := kgo.NewGroupTransactSession(append(append(base, opts...), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("in"), kgo.TransactionalID("tx"))...)
				check(t, err)
				defer s.Close()
				c, want := b.dial(), int64(0)
				for _, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort, kgo.TryCommit, kgo.TryCommit} {
					check(t, s.PollRecords(t.Context(), 1).Err())
					virtual.Sleep(time.Minute) // the client closes its idle connections
					check(t, s.Begin())
					check(t, s.ProduceSync(t.Context(), &kgo.Record{Topic: "out"}).FirstErr())
					committed, err := s.End(t.Context(), end)
					if check(t, err); committed {
						want++
					}
					if got := c.committed("g", "in", 0); committed != bool(end) || got != want {
						t.Fatalf("committed = %t with the offset %d, want %t and %d", committed, got, end, want)
					}
				}
			})
		})
	}
}

// offsetWriter is a transactional producer that only commits offsets of the group "g" in the topic "in".
type offsetWriter struct {
	rawConn
	producer int64
}

func (b *testBroker) offsetWriter() offsetWriter {
	b.groupTopic("in", 2)
	c := b.dial()
	resp := roundTrip[*kmsg.InitProducerIDResponse](c, &kmsg.InitProducerIDRequest{TransactionalID: new("tx"), TransactionTimeoutMillis: 10_000})
	expectCode(b.t, resp.ErrorCode, nil)
	return offsetWriter{c, resp.ProducerID}
}

func (w offsetWriter) begin() {
	req := &kmsg.AddOffsetsToTxnRequest{TransactionalID: "tx", ProducerID: w.producer, Group: "g"}
	expectCode(w.t, roundTrip[*kmsg.AddOffsetsToTxnResponse](w.rawConn, req).ErrorCode, nil)
}

func (w offsetWriter) write(c rawConn, group string, offset int64) int16 {
	return roundTrip[*kmsg.TxnOffsetCommitResponse](c, &kmsg.TxnOffsetCommitRequest{
		TransactionalID: "tx", ProducerID: w.producer, Group: group,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "in", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset}}}},
	}).Topics[0].Partitions[0].ErrorCode
}

func (w offsetWriter) end() {
	expectCode(w.t, roundTrip[*kmsg.EndTxnResponse](w.rawConn, &kmsg.EndTxnRequest{TransactionalID: "tx", ProducerID: w.producer, Commit: true}).ErrorCode, nil)
}

func TestStableFetchWaitsForTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		w, c := b.offsetWriter(), b.dial()
		expectStable := func(offset int64, want error) {
			t.Helper()
			got := roundTrip[*kmsg.OffsetFetchResponse](c, &kmsg.OffsetFetchRequest{
				Version: 7, Group: "g", RequireStable: true, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "in", Partitions: []int32{0, 1}}},
			}).Topics[0].Partitions
			if expectCode(t, got[0].ErrorCode, want); got[0].Offset != offset || got[1].ErrorCode != 0 {
				t.Fatalf("got %+v, want the offset %d", got, offset)
			}
		}
		expectCode(t, w.write(c, "g", 5), kerr.InvalidTxnState)
		w.begin()
		expectCode(t, w.write(c, "g", 5), nil)
		virtual.Sleep(8 * time.Second)
		expectStable(-1, kerr.UnstableOffsetCommit)
		expectCode(t, c.deleteGroup("g"), kerr.NonEmptyGroup)
		w.end()
		expectStable(5, nil)

		w.begin()
		expectCode(t, w.write(c, "g", 9), nil)
		if expectStable(-1, kerr.UnstableOffsetCommit); c.committed("g", "in", 0) != 5 {
			t.Error("a pending offset is visible")
		}
		virtual.Sleep(15 * time.Second)
		expectStable(5, nil)
		expectCode(t, w.write(c, "g", 9), kerr.InvalidProducerEpoch)
		expectCode(t, w.write(c, "other", 9), kerr.InvalidProducerEpoch)
	})
}

func TestAbandonedTxnOffsetCommitEntersNoLaterTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		w, abandoned, current := b.offsetWriter(), b.dial(), b.dial()
		w.begin()
		expectCode(t, w.write(abandoned, "g", 1), nil)
		expectCode(t, w.write(current, "g", 2), kerr.CoordinatorLoadInProgress)
		expectCode(t, w.write(current, "g", 2), nil)
		w.end()
		w.begin()
		expectCode(t, w.write(current, "g", 3), nil)
		expectCode(t, w.write(abandoned, "g", 2), kerr.CoordinatorLoadInProgress)
		if w.end(); current.committed("g", "in", 0) != 3 {
			t.Error("the late offset was committed")
		}
	})
}

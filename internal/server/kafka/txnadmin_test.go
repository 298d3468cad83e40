package kafka_test

import (
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/testing/virtual"
)

func TestTransactionsAreListedAndDescribed(t *testing.T) {
	synctest.Test(t, withProducer(func(t *testing.T, b *testBroker, p rawProducer) {
		done := b.dial().initProducer("done", nil)
		done.open("a")
		done.end(true, nil)
		virtual.Sleep(time.Second)
		started := time.Now().UnixMilli()
		p.open("b", "c")
		p.wantTxns(kmsg.ListTransactionsRequest{StateFilters: []string{"Ongoing", "Dead", "open"}}, "open id=Ongoing")
		p.wantTxns(kmsg.ListTransactionsRequest{StateFilters: []string{"CompleteCommit"}}, "done=CompleteCommit")
		p.wantTxns(kmsg.ListTransactionsRequest{ProducerIDFilters: []int64{p.producer, 1}}, "id=Ongoing")
		p.wantTxns(kmsg.ListTransactionsRequest{Version: 1, DurationFilterMillis: 500}, "done=CompleteCommit")

		got := roundTrip[*kmsg.DescribeTransactionsResponse](p.rawConn, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{"none", "id"}}).TransactionStates
		expectCode(t, got[0].ErrorCode, kerr.TransactionalIDNotFound)
		want := kmsg.DescribeTransactionsResponseTransactionState{
			TransactionalID: "id", State: "Ongoing", TimeoutMillis: 20_000, StartTimestamp: started, ProducerID: p.producer,
			Topics: []kmsg.DescribeTransactionsResponseTransactionStateTopic{{Topic: "t", Partitions: []int32{0, 1}}},
		}
		if !reflect.DeepEqual(got[1], want) {
			t.Errorf("got %+v, want %+v", got[1], want)
		}

		partitions := roundTrip[*kmsg.DescribeProducersResponse](p.rawConn,
			&kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "t", Partitions: []int32{0, 3}}}}).Topics[0].Partitions
		expectCode(t, partitions[1].ErrorCode, kerr.UnknownTopicOrPartition)
		starts := map[int64]int64{}
		for _, a := range partitions[0].ActiveProducers {
			starts[a.ProducerID] = a.CurrentTxnStartOffset
		}
		if want := (map[int64]int64{done.producer: -1, p.producer: 1}); !reflect.DeepEqual(starts, want) {
			t.Errorf("the transactions start at %v, want %v", starts, want)
		}
	}))
}

func TestAbortMarkerForOnePartitionAbortsWholeTransaction(t *testing.T) {
	synctest.Test(t, withProducer(func(t *testing.T, b *testBroker, p rawProducer) {
		mark := func(epoch int16, commit bool) int16 {
			return roundTrip[*kmsg.WriteTxnMarkersResponse](b.dial(), &kmsg.WriteTxnMarkersRequest{Version: 1, Markers: []kmsg.WriteTxnMarkersRequestMarker{{
				ProducerID: p.producer, ProducerEpoch: epoch, Committed: commit,
				Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "t", Partitions: []int32{1}}},
			}}}).Markers[0].Topics[0].Partitions[0].ErrorCode
		}
		p.open("a", "b")
		expectCode(t, mark(p.epoch, true), kerr.InvalidRequest)
		expectCode(t, mark(p.epoch+1, false), kerr.InvalidProducerEpoch)
		p.wantTxns(allTxns, "id=Ongoing")
		expectCode(t, mark(p.epoch, false), nil)
		expectCode(t, mark(p.epoch, false), nil)
		b.wantSettled()
		p.end(true, kerr.ProducerFenced)
	}))
}

package kafka

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/server/api"
)

// maxTxnListingBytes limits the size of a response that lists transactional IDs, their partitions or a partition's producers.
const maxTxnListingBytes = 64 << 20

// txnListing reserves the memory of such a response as it grows. It is safe for concurrent use.
type txnListing struct {
	k     *call
	mu    sync.Mutex
	bytes int
}

// grow accounts for n more bytes, and for their encoding.
func (l *txnListing) grow(n int) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.bytes += n; l.bytes > maxTxnListingBytes {
		return newError(kerr.PolicyViolation, "the response would exceed %d MiB: filter by state, or ask for less at a time", maxTxnListingBytes>>20)
	}
	return l.k.reserveResponse(2 * l.bytes)
}

// listedBytes is the size of an ID or a producer in a response, without its name.
const listedBytes = 48

// listTransactions lists all IDs on their coordinator, because admin clients concatenate the responses of all nodes.
func listTransactions(k *call, req *kmsg.ListTransactionsRequest, resp *kmsg.ListTransactionsResponse) error {
	for _, state := range slices.Compact(slices.Sorted(slices.Values(req.StateFilters))) {
		if !api.IsKafkaTxnState(state) && state != "Dead" && state != "PrepareEpochFence" { // Kafka never lists these two either
			resp.UnknownStateFilters = append(resp.UnknownStateFilters, state)
		}
	}
	cluster, brokers := k.session.Kafka(), k.brokers()
	if cluster.TxnCoordinator(&brokers).ID != brokers.Self {
		return nil
	}
	slices.Sort(req.ProducerIDFilters)
	listing, now := txnListing{k: k}, k.srv.cfg.Service.Now()
	var full error
	err := cluster.ScanTxns(k.ctx, req.StateFilters, func(e *api.KafkaTxnEntry) bool {
		_, named := slices.BinarySearch(req.ProducerIDFilters, e.Producer)
		recent := req.DurationFilterMillis >= 0 && now.Sub(e.Started).Milliseconds() <= req.DurationFilterMillis
		if recent || !named && len(req.ProducerIDFilters) > 0 {
			return true
		}
		resp.TransactionStates = append(resp.TransactionStates,
			kmsg.ListTransactionsResponseTransactionState{TransactionalID: e.ID, ProducerID: e.Producer, TransactionState: e.Phase.String()})
		full = listing.grow(listedBytes + len(e.ID))
		return full == nil
	})
	slices.SortFunc(resp.TransactionStates, func(a, b kmsg.ListTransactionsResponseTransactionState) int {
		return cmp.Compare(a.TransactionalID, b.TransactionalID)
	})
	if err != nil && isTransient(err) {
		return &kafkaError{kerr.CoordinatorLoadInProgress, err} // the only error for which Java asks this node again
	}
	return cmp.Or(err, full)
}

func describeTransactions(k *call, req *kmsg.DescribeTransactionsRequest, resp *kmsg.DescribeTransactionsResponse) error {
	listing := txnListing{k: k}
	var err error
	for _, id := range req.TransactionalIDs {
		var out kmsg.DescribeTransactionsResponseTransactionState
		if err == nil || !isTransient(err) { // otherwise each further ID might wait as long
			out, err = describeTransaction(&listing, id)
		}
		out.TransactionalID, out.ErrorCode = id, k.errorCode(k.txnError(err))
		resp.TransactionStates = append(resp.TransactionStates, out)
	}
	return nil
}

func describeTransaction(listing *txnListing, id string) (out kmsg.DescribeTransactionsResponseTransactionState, _ error) {
	cluster := listing.k.session.Kafka()
	e, err := cluster.DescribeTxn(listing.k.ctx, id)
	if err != nil || !e.Exists() {
		return out, cmp.Or[error](err, kerr.TransactionalIDNotFound)
	}
	partitions := cluster.TxnPartitions(&e)
	if err := listing.grow(len(partitions)*elementBytes + 4*len(e.Participants)); err != nil {
		return out, err
	}
	out.State, out.ProducerID, out.ProducerEpoch = e.Phase.String(), e.Producer, e.Epoch
	if out.TimeoutMillis, out.StartTimestamp = int32(e.Timeout.Milliseconds()), -1; e.Started != 0 {
		out.StartTimestamp = e.Started.Time().UnixMilli()
	}
	for _, topic := range slices.Sorted(maps.Keys(partitions)) {
		out.Topics = append(out.Topics, kmsg.DescribeTransactionsResponseTransactionStateTopic{Topic: topic, Partitions: partitions[topic]})
	}
	return out, nil
}

func describeProducers(k *call, req *kmsg.DescribeProducersRequest, resp *kmsg.DescribeProducersResponse) error {
	var list []api.KafkaTxnPartition
	for _, topic := range req.Topics {
		list = appendPartitions(list, topic.Topic, topic.Partitions)
	}
	listing, out := txnListing{k: k}, make([]kmsg.DescribeProducersResponseTopicPartition, len(list))
	k.session.Kafka().TxnProducers(k.ctx, list, func(i int, producers []api.KafkaTxnProducer) error {
		err := listing.grow(len(producers) * listedBytes)
		for j := 0; err == nil && j < len(producers); j++ {
			out[i].ActiveProducers = append(out[i].ActiveProducers, activeProducerOf(&producers[j]))
		}
		return err
	})
	for i, p := range list {
		out[i].Partition = p.Partition
		out[i].ErrorCode, out[i].ErrorMessage = k.describeError(p.Err)
	}
	for _, topic := range req.Topics {
		n := len(topic.Partitions)
		resp.Topics, out = append(resp.Topics, kmsg.DescribeProducersResponseTopic{Topic: topic.Topic, Partitions: out[:n]}), out[n:]
	}
	return nil
}

// activeProducerOf leaves the coordinator's epoch at 0, since no coordinator has to be fenced.
func activeProducerOf(p *api.KafkaTxnProducer) kmsg.DescribeProducersResponseTopicPartitionActiveProducer {
	out := kmsg.DescribeProducersResponseTopicPartitionActiveProducer{
		ProducerID: p.Txn.Producer, ProducerEpoch: int32(p.Txn.Epoch), LastSequence: p.LastSequence,
		LastTimestamp: p.LastTime.Time().UnixMilli(), CurrentTxnStartOffset: -1,
	}
	if p.Open {
		out.CurrentTxnStartOffset = p.First
	}
	return out
}

var errCommitMarker = newError(kerr.InvalidRequest, "only a transaction's producer can commit it")

// writeTxnMarkers serves the aborts of admin clients.
func writeTxnMarkers(k *call, req *kmsg.WriteTxnMarkersRequest, resp *kmsg.WriteTxnMarkersResponse) error {
	for _, m := range req.Markers {
		marker := kmsg.WriteTxnMarkersResponseMarker{ProducerID: m.ProducerID}
		for _, topic := range m.Topics {
			out := kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: topic.Topic}
			for _, p := range topic.Partitions {
				err := errCommitMarker
				if !m.Committed {
					err = k.session.Kafka().AbortTxnIn(k.ctx, topic.Topic, p, api.KafkaInstance{Producer: m.ProducerID, Epoch: m.ProducerEpoch})
				}
				out.Partitions = append(out.Partitions,
					kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: p, ErrorCode: k.errorCode(txnWriteError(err))})
			}
			marker.Topics = append(marker.Topics, out)
		}
		resp.Markers = append(resp.Markers, marker)
	}
	return nil
}

package kafka

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

var (
	txnCodes = &errorCodes{kerr.TransactionalIDAuthorizationFailed, kerr.CoordinatorNotAvailable, kerr.InvalidRequest}
	// markerCodes are for WriteTxnMarkers, which Kafka counts as an operation on the cluster.
	markerCodes = &errorCodes{kerr.ClusterAuthorizationFailed, kerr.NotLeaderForPartition, kerr.InvalidRequest}
)

// txnRequests returns the rows of the requests for transactions.
func txnRequests() []request {
	return []request{
		{key: kmsg.InitProducerID, maxVersion: 4, handle: bind(initProducerID), codes: txnCodes},
		{key: kmsg.AddPartitionsToTxn, maxVersion: 3, handle: bind(addPartitionsToTxn), codes: txnCodes},
		{key: kmsg.AddOffsetsToTxn, maxVersion: 3, handle: bind(addOffsetsToTxn), codes: groupCodes},
		{key: kmsg.EndTxn, maxVersion: 3, handle: bind(endTxn), codes: txnCodes},
		{key: kmsg.WriteTxnMarkers, maxVersion: 1, handle: bind(writeTxnMarkers), codes: markerCodes},
		{key: kmsg.DescribeProducers, handle: bind(describeProducers)},
		{key: kmsg.DescribeTransactions, handle: bind(describeTransactions), codes: txnCodes},
		{key: kmsg.ListTransactions, maxVersion: 1, handle: bind(listTransactions), codes: txnCodes},
	}
}

// txn returns the producer that has sent the request.
func (k *call) txn(id string, producer int64, epoch int16) (api.KafkaTxn, error) {
	if err := k.checkTxnsSupported(); err != nil {
		return api.KafkaTxn{}, err
	}
	if k.conn.txns == nil {
		k.conn.txns = k.session.Kafka().NewTxnConn(uint64(randomProducerID()))
	}
	return k.session.Kafka().Txn(k.conn.txns, id, api.KafkaInstance{Producer: producer, Epoch: epoch})
}

// txnError gives an error of api.KafkaTxn the code that the request's version has for it.
func (k *call) txnError(err error) error {
	r, ok := errors.AsType[api.KafkaTxnRejection](err)
	if !ok {
		if status.CodeOf(err) == status.Overloaded {
			return &kafkaError{kerr.ConcurrentTransactions, err} // another node would do no better
		}
		return err
	}
	code := kerr.TypedErrorForCode(r.Code)
	if code == kerr.ProducerFenced && !k.knowsProducerFenced() {
		code = kerr.InvalidProducerEpoch
	}
	if code == kerr.InvalidRequest || code == kerr.InvalidTransactionTimeout {
		k.srv.warn("rejected a kafka request", "request", k.row.key.Name(), "client", k.clientAddress(), "error", err)
	}
	return &kafkaError{code, err}
}

// knowsProducerFenced reports whether the request's version has that code. Writes never have it.
func (k *call) knowsProducerFenced() bool {
	switch k.row.key {
	case kmsg.InitProducerID:
		return k.version >= 4
	case kmsg.AddPartitionsToTxn, kmsg.AddOffsetsToTxn, kmsg.EndTxn:
		return k.version >= 2
	}
	return false
}

// explainNotInTxn returns the error for a write that a participant has rejected because the producer has no open transaction there.
// Only the entry knows whether the producer was fenced, from which Kafka Streams recovers, whereas INVALID_TXN_STATE is fatal.
func (k *call) explainNotInTxn(id string, producer int64, epoch int16) error {
	err := k.session.Kafka().CheckTxnProducer(k.ctx, id, api.KafkaInstance{Producer: producer, Epoch: epoch})
	return cmp.Or(k.txnError(err), errNotInTxn)
}

var errNotInTxn = newError(kerr.InvalidTxnState, "a partition or group must be added to an open transaction before it is written")

// initProducerID stores nothing for a producer without a transactional ID: the partitions learn of it from its first batch.
func initProducerID(k *call, req *kmsg.InitProducerIDRequest, resp *kmsg.InitProducerIDResponse) error {
	if orEmpty(req.TransactionalID) == "" {
		resp.ProducerID, resp.ProducerEpoch = randomProducerID(), 0
		return nil
	}
	issued := api.KafkaInstance{Producer: -1, Epoch: -1}
	t, err := k.txn(*req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	if err == nil {
		issued, err = t.Init(k.ctx, time.Duration(req.TransactionTimeoutMillis)*time.Millisecond, randomProducerID())
	}
	resp.ErrorCode, resp.ProducerID, resp.ProducerEpoch = k.errorCode(k.txnError(err)), issued.Producer, issued.Epoch
	return nil
}

// appendPartitions adds the partitions of one topic to a list.
func appendPartitions(list []api.KafkaTxnPartition, topic string, partitions []int32) []api.KafkaTxnPartition {
	for _, p := range partitions {
		list = append(list, api.KafkaTxnPartition{Topic: topic, Partition: p})
	}
	return list
}

func addPartitionsToTxn(k *call, req *kmsg.AddPartitionsToTxnRequest, resp *kmsg.AddPartitionsToTxnResponse) error {
	var list []api.KafkaTxnPartition
	for _, topic := range req.Topics {
		list = appendPartitions(list, topic.Topic, topic.Partitions)
	}
	t, err := k.txn(req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	if err == nil {
		err = t.AddPartitions(k.ctx, list)
	}
	if slices.ContainsFunc(list, func(p api.KafkaTxnPartition) bool { return p.Err != nil }) {
		err = cmp.Or[error](err, kerr.OperationNotAttempted)
	}
	common := k.errorCode(k.txnError(err))
	for _, topic := range req.Topics {
		out := kmsg.AddPartitionsToTxnResponseTopic{Topic: topic.Topic}
		for _, p := range list[:len(topic.Partitions)] {
			code := common
			if p.Err != nil {
				code = k.errorCode(&kafkaError{topicCodes.of(p.Err), p.Err})
			}
			out.Partitions = append(out.Partitions, kmsg.AddPartitionsToTxnResponseTopicPartition{Partition: p.Partition, ErrorCode: code})
		}
		resp.Topics, list = append(resp.Topics, out), list[len(topic.Partitions):]
	}
	return nil
}

func addOffsetsToTxn(k *call, req *kmsg.AddOffsetsToTxnRequest, resp *kmsg.AddOffsetsToTxnResponse) error {
	t, err := k.txn(req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	if err != nil {
		return k.txnError(err)
	}
	g, err := k.group(req.Group)
	if err == nil {
		err = t.AddGroup(k.ctx, g)
	}
	resp.ErrorCode = k.groupCode(req.Group, k.txnError(err))
	return nil
}

func endTxn(k *call, req *kmsg.EndTxnRequest, _ *kmsg.EndTxnResponse) error {
	t, err := k.txn(req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	if err != nil {
		return k.txnError(err)
	}
	err = t.End(k.ctx, req.Commit)
	if _, rejected := errors.AsType[api.KafkaTxnRejection](err); err != nil && !rejected {
		// The decision may be stored, and a client takes an error that it cannot retry for an abort.
		return &kafkaError{kerr.CoordinatorNotAvailable, err}
	}
	return k.txnError(err)
}

// txnWriteError gives its code to the error for a write that the state of its transaction forbids.
func txnWriteError(err error) error {
	if status.CodeOf(err) == status.ConditionFailed {
		return &kafkaError{kerr.InvalidTxnState, err}
	}
	return err
}

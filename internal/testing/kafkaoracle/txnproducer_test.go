//go:build oracle

package kafkaoracle

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// txnTimeoutMillis is so long that no transaction times out.
	txnTimeoutMillis = 600_000
	// transactionalBatch is a bit of a batch's attributes.
	transactionalBatch = 0x10
)

// producerEpoch is a producer ID with one of its epochs. Each cluster chooses both.
type producerEpoch struct {
	id    int64
	epoch int16
}

// txnProducer is one incarnation of a transactional producer. The note that its methods take describes the case under test.
type txnProducer struct {
	*run
	id        string
	epochs    map[*side]producerEpoch
	sequences map[partition]int32
}

// callPatiently is like call, but retries the errors with which a coordinator asks for that. Kafka sends them while it writes
// markers, and Quire when a client changes its connection.
func (r *run) callPatiently(s *side, req kmsg.Request) (resp kmsg.Response) {
	transient := []string{"CONCURRENT_TRANSACTIONS", "COORDINATOR_LOAD_IN_PROGRESS"}
	await(r.t, s.name+" to accept "+kmsg.NameForKey(req.Key()), func() bool {
		resp = call[kmsg.Response](s, req)
		return !slices.ContainsFunc(slices.Collect(maps.Values(s.factsOf(resp))), func(v string) bool { return slices.Contains(transient, v) })
	})
	return resp
}

// unknownProducer returns a producer that has not been initialized.
func (r *run) unknownProducer(name string) *txnProducer {
	none := producerEpoch{-1, -1}
	return &txnProducer{r, r.prefix + name, map[*side]producerEpoch{r.kafka: none, r.quire: none}, map[partition]int32{}}
}

func (r *run) newTxnProducer(name string) *txnProducer {
	return r.unknownProducer(name).restart("a new ID", txnTimeoutMillis)
}

// shifted returns a producer that claims another producer ID or epoch.
func (p *txnProducer) shifted(id int64, epoch int16) *txnProducer {
	other := &txnProducer{p.run, p.id, map[*side]producerEpoch{}, maps.Clone(p.sequences)}
	for s, e := range p.epochs {
		other.epochs[s] = producerEpoch{e.id + id, e.epoch + epoch}
	}
	return other
}

// restart initializes the transactional ID as a new process does.
func (p *txnProducer) restart(note string, timeoutMillis int32) *txnProducer {
	return p.initialize(note, p.version(kmsg.InitProducerID, 0), timeoutMillis, func(*side) producerEpoch { return producerEpoch{-1, -1} })
}

// raiseEpoch initializes the transactional ID as a producer does that recovers from an error (KIP-360).
func (p *txnProducer) raiseEpoch(note string) *txnProducer {
	return p.initialize("with its epoch, "+note, p.version(kmsg.InitProducerID, 3), txnTimeoutMillis, func(s *side) producerEpoch { return p.epochs[s] })
}

func (p *txnProducer) initialize(note string, version int16, timeoutMillis int32, claimed func(*side) producerEpoch) *txnProducer {
	next := p.shifted(0, 0)
	clear(next.sequences)
	p.compare(fmt.Sprintf("InitProducerID v%d: %s, %s", version, p.id, note), func(s *side) facts {
		resp := p.callPatiently(s, &kmsg.InitProducerIDRequest{
			Version: version, TransactionalID: &p.id, TransactionTimeoutMillis: timeoutMillis, ProducerID: claimed(s).id, ProducerEpoch: claimed(s).epoch,
		}).(*kmsg.InitProducerIDResponse)
		if resp.ErrorCode != 0 {
			return s.factsOf(resp)
		}
		next.epochs[s] = producerEpoch{resp.ProducerID, resp.ProducerEpoch}
		return facts{errorField: errorName(0), "producer": p.describeEpoch(s, next.epochs[s])}
	})
	return next
}

// describeEpoch relates an epoch to the producer's own. Clients do not depend on the size of the steps.
func (p *txnProducer) describeEpoch(s *side, e producerEpoch) string {
	switch own := p.epochs[s]; {
	case e.id != own.id:
		return fmt.Sprint("another ID with epoch ", e.epoch)
	case e.epoch > own.epoch:
		return "a higher epoch"
	case e.epoch < own.epoch:
		return "a lower epoch"
	}
	return "the same epoch"
}

// send compares the responses to a request for the transaction's coordinator.
func (p *txnProducer) send(key kmsg.Key, leastVersion int16, note string, build func(*side, producerEpoch) kmsg.Request) outcome {
	version := p.version(key, leastVersion)
	return p.compare(fmt.Sprintf("%s v%d: %s, %s", key.Name(), version, p.id, note), func(s *side) facts {
		req := build(s, p.epochs[s])
		req.SetVersion(version)
		return s.factsOf(p.callPatiently(s, req))
	})
}

func (p *txnProducer) addPartitions(note string, partitions ...partition) outcome {
	return p.send(kmsg.AddPartitionsToTxn, 0, fmt.Sprint(partitions, " ", note), func(_ *side, e producerEpoch) kmsg.Request {
		req := &kmsg.AddPartitionsToTxnRequest{TransactionalID: p.id, ProducerID: e.id, ProducerEpoch: e.epoch}
		for _, at := range partitions {
			if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != at.topic {
				req.Topics = append(req.Topics, kmsg.AddPartitionsToTxnRequestTopic{Topic: at.topic})
			}
			t := &req.Topics[len(req.Topics)-1]
			t.Partitions = append(t.Partitions, at.index)
		}
		return req
	})
}

func (p *txnProducer) addGroup(note, group string) outcome {
	return p.send(kmsg.AddOffsetsToTxn, 0, note, func(_ *side, e producerEpoch) kmsg.Request {
		return &kmsg.AddOffsetsToTxnRequest{TransactionalID: p.id, ProducerID: e.id, ProducerEpoch: e.epoch, Group: group}
	})
}

func (p *txnProducer) sendOffset(note, group string, c caller, at partition, offset int64) outcome {
	var least int16
	if c != outsider {
		least = 3
	}
	return p.send(kmsg.TxnOffsetCommit, least, fmt.Sprintf("%s at %d by %v, %s", at, offset, c, note), func(s *side, e producerEpoch) kmsg.Request {
		return &kmsg.TxnOffsetCommitRequest{
			TransactionalID: p.id, ProducerID: e.id, ProducerEpoch: e.epoch,
			Group: group, Generation: c.generation, MemberID: s.memberID(c.member), InstanceID: c.instance,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: at.topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{
				{Partition: at.index, Offset: offset, LeaderEpoch: -1, Metadata: new(fmt.Sprint("at ", offset))},
			}}},
		}
	})
}

// end commits or aborts. It then waits for Kafka's markers, which follow its response.
func (p *txnProducer) end(note string, commit bool) outcome {
	defer p.awaitState(p.kafka, func(state string) bool { return !strings.HasPrefix(state, "Prepare") })
	return p.send(kmsg.EndTxn, 0, fmt.Sprintf("commit=%t, %s", commit, note), func(_ *side, e producerEpoch) kmsg.Request {
		return &kmsg.EndTxnRequest{TransactionalID: p.id, ProducerID: e.id, ProducerEpoch: e.epoch, Commit: commit}
	})
}

func (p *txnProducer) state(s *side) *kmsg.DescribeTransactionsResponseTransactionState {
	return &call[*kmsg.DescribeTransactionsResponse](s, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{p.id}}).TransactionStates[0]
}

func (p *txnProducer) awaitState(s *side, reached func(string) bool) {
	p.prepare(s, func() {
		await(p.t, s.name+" to end a transaction", func() bool { return reached(p.state(s).State) })
	})
}

// nextBatch returns a few records as the producer's next batch for a partition.
func (p *txnProducer) nextBatch(at partition) batch {
	messages := make([]message, p.between(1, 3))
	for i := range messages {
		messages[i] = message{time: p.randomTime(), key: p.field(8), value: fmt.Append(nil, len(p.history), ".", i)}
	}
	b := newBatch(pick(p.run, codecsWithout(zstdCodec)...), messages...)
	b.Attributes, b.FirstSequence = b.Attributes|transactionalBatch, p.sequences[at]
	return b
}

func (p *txnProducer) write(note string, at partition) outcome {
	return p.writeBatch(note, at, p.nextBatch(at), &p.id)
}

func (p *txnProducer) writeBatch(note string, at partition, b batch, transactionalID *string) outcome {
	version := p.version(kmsg.Produce, firstProduceVersion)
	o := p.compare(fmt.Sprintf("Produce v%d: %s to %s, sequence %d, %s", version, p.id, at, b.FirstSequence, note), func(s *side) facts {
		b.ProducerID, b.ProducerEpoch = p.epochs[s].id, p.epochs[s].epoch
		req := produceRequest(s, version, -1, write{at, b})
		req.TransactionID = transactionalID
		result := call[*kmsg.ProduceResponse](s, req).Topics[0].Partitions[0]
		return facts{errorField: errorName(result.ErrorCode), "BaseOffset": s.withoutMarkers(at, result.BaseOffset)}
	})
	if o.succeeded() {
		p.sequences[at] = max(p.sequences[at], b.FirstSequence+b.NumRecords)
	}
	return o
}

func (p *txnProducer) describe(note string) {
	p.compare(fmt.Sprintf("DescribeTransactions: %s, %s", p.id, note), func(s *side) facts {
		t := p.state(s)
		result := facts{errorField: errorName(t.ErrorCode)}
		if t.ErrorCode == 0 {
			result["State"], result["TimeoutMillis"] = t.State, fmt.Sprint(t.TimeoutMillis)
			result["producer"] = p.describeEpoch(s, producerEpoch{t.ProducerID, t.ProducerEpoch})
			result["has a start while "+t.State] = fmt.Sprint(t.StartTimestamp >= p.start)
		}
		for _, topic := range t.Topics {
			result["partitions of "+topic.Topic] = fmt.Sprint(slices.Sorted(slices.Values(topic.Partitions)))
		}
		return result
	})
}

// describeAt compares what a partition knows about this producer.
func (p *txnProducer) describeAt(note string, at partition) {
	req := &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: at.topic, Partitions: []int32{at.index}}}}
	p.compare(fmt.Sprintf("DescribeProducers: %s at %s, %s", p.id, at, note), func(s *side) facts {
		described := call[*kmsg.DescribeProducersResponse](s, req).Topics[0].Partitions[0]
		result := facts{errorField: errorName(described.ErrorCode)}
		for _, a := range described.ActiveProducers {
			if a.ProducerID == p.epochs[s].id {
				result["producer"] = p.describeEpoch(s, producerEpoch{a.ProducerID, int16(a.ProducerEpoch)})
				result["LastSequence"], result["has a time"] = fmt.Sprint(a.LastSequence), fmt.Sprint(a.LastTimestamp > 0)
				result["CurrentTxnStartOffset"] = s.withoutMarkers(at, a.CurrentTxnStartOffset)
			}
		}
		return result
	})
}

// listTransactions asks all nodes, as clients do. If producers are given, it filters by their IDs.
func (r *run) listTransactions(states []string, producers ...*txnProducer) {
	version := r.version(kmsg.ListTransactions, 0)
	r.compare(fmt.Sprintf("ListTransactions v%d: states %v, %d producers", version, states, len(producers)), func(s *side) facts {
		req, result := &kmsg.ListTransactionsRequest{Version: version, StateFilters: states, DurationFilterMillis: -1}, facts{}
		for _, p := range producers {
			req.ProducerIDFilters = append(req.ProducerIDFilters, p.epochs[s].id)
		}
		s.onEachNode(func() {
			resp := call[*kmsg.ListTransactionsResponse](s, req)
			result[errorField], result["UnknownStateFilters"] = errorName(resp.ErrorCode), fmt.Sprint(resp.UnknownStateFilters)
			for _, t := range resp.TransactionStates {
				if strings.HasPrefix(t.TransactionalID, r.prefix) {
					result[t.TransactionalID] += t.TransactionState // shows a transaction that two nodes list
				}
			}
		})
		return result
	})
}

//go:build simruntime

package clustersim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// txnScenario starts three nodes with the topic "t", which has two partitions.
func txnScenario(t *testing.T, script func(w *world)) {
	p := plan{nodes: 3, latency: time.Millisecond, syncTime: time.Millisecond, segmentAge: time.Hour, allServers: true, spreadLeaders: true}
	simulate(t, p, func(w *world) {
		w.enter("script")
		w.createTopic("t", client.TopicLog, "partitions=2")
		script(w)
	})
}

// rawTxn is a transactional producer of "t" that sends single requests to one node, so that a script decides every retry. A copy
// keeps the connection and the sequence numbers, so its requests stand for those that the network has delayed.
type rawTxn struct {
	w         *world
	node      *kgo.Broker
	id        string
	producer  int64
	epoch     int16
	sequences [2]int32
}

// initTxn initializes a transactional ID through a node.
func (w *world) initTxn(host, id string, timeout time.Duration) *rawTxn {
	p := &rawTxn{w: w, id: id}
	p.connect(host)
	p.retry(func() error {
		req := kmsg.InitProducerIDRequest{TransactionalID: &id, TransactionTimeoutMillis: int32(timeout.Milliseconds()), ProducerID: -1, ProducerEpoch: -1}
		resp, err := req.RequestWith(w.ctx, p.node)
		if err != nil {
			return err
		}
		p.producer, p.epoch = resp.ProducerID, resp.ProducerEpoch
		return kerr.ErrorForCode(resp.ErrorCode)
	})
	return p
}

func (p *rawTxn) connect(host string) {
	p.node = p.w.kafkaClient("producer", kgo.SeedBrokers(host+kafkaPort)).SeedBrokers()[0]
}

// outcome repeats a request as a client would, and returns its final error.
func (p *rawTxn) outcome(request func() error) (err error) {
	p.w.eventually("retries", func(context.Context) error {
		err = request()
		if code, ok := errors.AsType[*kerr.Error](err); ok && !code.Retriable && code != kerr.ConcurrentTransactions {
			return nil
		}
		return err
	})
	return err
}

func (p *rawTxn) retry(request func() error) { p.w.must(p.outcome(request)) }

func (p *rawTxn) add(partition int32) error {
	req := kmsg.AddPartitionsToTxnRequest{
		TransactionalID: p.id, ProducerID: p.producer, ProducerEpoch: p.epoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "t", Partitions: []int32{partition}}},
	}
	resp, err := req.RequestWith(p.w.ctx, p.node)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// produce sends record n. Even numbers belong to the first partition, and odd ones to the second.
func (p *rawTxn) produce(n int) (offset int64, err error) {
	const transactional = 1 << 4
	header := kmsg.RecordBatch{Attributes: transactional, ProducerID: p.producer, ProducerEpoch: p.epoch, FirstSequence: p.sequences[n%2]}
	batch := encodeKafkaBatch(header, nil, []record.Record{{Key: fmt.Append(nil, n), Value: value(n), Time: time.Now()}})
	req := kmsg.ProduceRequest{TransactionID: &p.id, Topics: []kmsg.ProduceRequestTopic{{
		Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: int32(n % 2), Records: batch}},
	}}}
	resp, err := req.RequestWith(p.w.ctx, p.node)
	if err != nil {
		return -1, err
	}
	result := resp.Topics[0].Partitions[0]
	if result.ErrorCode == 0 {
		p.sequences[n%2]++
	}
	return result.BaseOffset, kerr.ErrorForCode(result.ErrorCode)
}

// write adds the records to the transaction.
func (p *rawTxn) write(records ...int) {
	for _, n := range records {
		p.retry(func() error { return p.add(int32(n % 2)) })
		p.retry(func() error { _, err := p.produce(n); return err })
	}
}

func (p *rawTxn) end(commit bool) error {
	req := kmsg.EndTxnRequest{TransactionalID: p.id, ProducerID: p.producer, ProducerEpoch: p.epoch, Commit: commit}
	resp, err := req.RequestWith(p.w.ctx, p.node)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}

func (p *rawTxn) commit() error { return p.end(true) }
func (p *rawTxn) abort() error  { return p.end(false) }

// visible returns the sorted numbers of the records that a native reader gets.
func (w *world) visible(c *client.Client) (numbers []int) {
	var records []record.Record
	w.eventually("read", func(ctx context.Context) (err error) {
		records, err = source{Client: c, topic: "t"}.read(ctx, client.FromStart())
		return err
	})
	for _, r := range records {
		numbers = append(numbers, number(r.Value))
	}
	slices.Sort(numbers)
	return numbers
}

// expectVisible checks what native readers get at each node, and what a read_committed consumer gets in its smallest fetches.
func (w *world) expectVisible(want ...int) {
	for _, m := range w.machines {
		if got := w.visible(w.via(m)); !slices.Equal(got, want) {
			w.failf("visible", "a native reader at %s got %v, want %v", m.name, got, want)
		}
	}
	c := w.dialKafka("consumer", kgo.ConsumeTopics("t"), kgo.FetchMaxPartitionBytes(1), kgo.FetchMaxBytes(1))
	defer c.Close()
	ctx, cancel := context.WithTimeout(w.ctx, 10*time.Second)
	defer cancel()
	var got []int
	for ctx.Err() == nil {
		c.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, number(r.Value)) })
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		w.failf("visible", "a Kafka consumer got %v, want %v", got, want)
	}
}

// awaitStableEnd waits until no transaction is open in "t".
func (w *world) awaitStableEnd(opts ...kgo.Opt) {
	c := w.dialKafka("consumer", opts...)
	defer c.Close()
	w.eventually("unstable-end", func(ctx context.Context) error { return c.expectStableEnd(ctx, "t") })
}

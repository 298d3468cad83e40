package client

import (
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// producerBatch tracks one batch from its first record until its callbacks have run. Its fields are guarded by
// the producer's mutex unless noted otherwise.
type producerBatch struct {
	p *Producer

	// builder accumulates the records, and payload is the encoded batch once it is sealed. The sender goroutine
	// seals batches without holding the mutex.
	builder *batch.Builder
	payload []byte

	records int
	// needs is the newest feature that the records use.
	needs feature.Feature
	// bytes is the amount charged against the producer's buffer limit.
	bytes int
	// first and last are the sequence numbers of the first and last record.
	first, last uint64
	// fields holds the producer ID, session and sequence numbers that are encoded in the batch for
	// deduplication.
	fields batch.Producer
	// sent indicates that payload was passed to a connection and must no longer be modified.
	sent bool
	// since is when the first record was added. It is set only if ProducerLinger is in use.
	since time.Time
	// dones holds the records' callbacks in order, omitting trailing nils. completed is the number of records
	// whose callbacks have run or are about to run.
	dones     []func(error)
	completed int
	// ids holds the destinations of the records' IDs and results in order, omitting trailing nils.
	ids []*ProduceResult

	// keyRange is the part of the keyspace that contains the batch's records. routingEpoch identifies the
	// version of the topic's key range boundaries from which keyRange was taken.
	keyRange     keyspace.KeyRange
	routingEpoch int
	// keyRanges is the number of key ranges that the producer knew of when it last sent the batch.
	keyRanges int
	// partitioner is the topic's partitioner, as far as the producer knew it at the first attempt with an unknown outcome, or
	// else at the last attempt. earlierPartitioner is the same, but empty without such an attempt. The sender reads it unlocked.
	partitioner, earlierPartitioner string
	// generation selects the partitions among which the broker divides the batch; see chooseGeneration. keepGeneration
	// makes the broker use it even if it is outdated. The sender reads both unlocked.
	generation     uint32
	keepGeneration bool

	state batchState
	// conn is the connection of the last attempt.
	conn *conn
	// ambiguousSince is the send time of the first attempt with an unknown outcome, or zero.
	ambiguousSince time.Time
	// tried is the time of the last send.
	tried time.Time
	// rejection is the broker's transient error for the last attempt, if any.
	rejection error
	err       error // the final error, once the state is batchDone
}

// batchState is the delivery state of a batch. It is zero until the first send.
type batchState uint8

const (
	// batchInFlight means that the batch was passed to the connection.
	batchInFlight batchState = iota + 1
	// batchRetrying means that the batch must be resent after a transient rejection or a connection failure.
	batchRetrying
	// batchDone means that the batch has its final result, which may be an unknown outcome.
	batchDone
)

// handleFrame implements handler. It completes the batch and applies the broker's routing and size hints.
func (k *producerBatch) handleFrame(f wire.Frame) (bool, error) {
	var resp quirev1.ProduceResponse
	if err := expect(f, wire.TypeProduceResponse, &resp); err != nil {
		return false, err
	}
	k.p.c.reportAppend(k.p.topic.Topic, &resp, k.records, resp.Repeated && k.wasResent())
	if len(resp.Ids) > 0 {
		k.storeIDs(&resp)
	}
	k.p.completeBatch(k, nil)
	if len(resp.Cuts) > 0 || resp.BatchBytes > 0 || resp.Partitioner != "" {
		k.p.mu.Lock()
		k.p.partitioner = resp.Partitioner
		k.p.setBoundaries(resp.Cuts)
		k.p.shrink(int(resp.BatchBytes))
		k.p.mu.Unlock()
	}
	return true, nil
}

// wantID makes the batch request IDs, and store that of its record i in id. Calls must come in the order of the records.
func (k *producerBatch) wantID(i int, id *ProduceResult) {
	k.ids = append(append(k.ids, make([]*ProduceResult, i-len(k.ids))...), id)
}

// wasResent reports whether an earlier attempt may have stored the batch.
func (k *producerBatch) wasResent() bool {
	k.p.mu.Lock()
	defer k.p.mu.Unlock()
	return !k.ambiguousSince.IsZero()
}

// storeIDs passes the IDs of a response to the records that want them, unless their callbacks may already be running.
func (k *producerBatch) storeIDs(resp *quirev1.ProduceResponse) {
	k.p.mu.Lock()
	defer k.p.mu.Unlock()
	for i := 0; i < min(len(resp.Ids), len(k.ids)) && k.state != batchDone; i++ {
		if k.ids[i] != nil {
			*k.ids[i] = resultOf(resp, i)
		}
	}
}

// fail implements handler. It schedules a retry if possible, and otherwise fails the batch.
func (k *producerBatch) fail(err error) {
	if k.conn != nil {
		k.p.c.router.noteFailure(k.conn, err)
	}
	if !k.p.scheduleRetry(k, err) {
		k.p.completeBatch(k, asStatus(status.Internal, outcome(err, true)))
	}
}

// setResult records the final result. The caller must hold the producer's mutex.
func (k *producerBatch) setResult(err error) {
	if !k.ambiguousSince.IsZero() {
		err = afterUnknown(err)
	}
	k.state, k.err, k.p.refused = batchDone, err, isAccessRefused(err)
}

// fits reports whether a record of roughly size bytes fits in the batch.
func (k *producerBatch) fits(size int) bool {
	return k.records == 0 || k.records < k.p.cfg.batchRecords && k.builder.Size()+size <= k.p.batchBytes
}

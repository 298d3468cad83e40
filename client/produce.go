package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// Limits of a single write request.
const (
	// MaxBatchBytes is the maximum size of an encoded batch.
	MaxBatchBytes = batch.MaxSize
	// MaxBatchRecords is the maximum number of records in a batch.
	MaxBatchRecords = batch.MaxRecords
)

// builders pools the batch builders used by encode.
var builders = sync.Pool{New: func() any { return batch.NewBuilder(batch.Options{}) }}

// Produce atomically writes records as one batch, in order, and returns the broker's append time. A nil error
// means that the records are stored with the topic's configured durability. Each call is one request; use a
// [Producer] for higher throughput.
//
// A batch is limited to [MaxBatchRecords] records and [MaxBatchBytes] bytes, and package record defines the
// limits of a record. An oversized batch is rejected before it is sent.
//
// If the error is [status.Unknown], [status.Timeout], [status.NoQuorum] or [status.Canceled], the batch may
// have been written. Produce does not resend such a batch unless [WithProduceRetries] is set.
func (c *Client) Produce(ctx context.Context, topic string, recs ...record.Record) (time.Time, error) {
	var resp quirev1.ProduceResponse
	err := c.produce(ctx, &quirev1.ProduceRequest{Topic: topic}, recs, &resp, featureOfRecords(recs))
	return ident.Timestamp(resp.AppendTimeUs).Time(), err
}

// ProduceIDs is like [Client.Produce], but returns the ID of each record, for [Queue.JobStatus], [Queue.CancelJob] and
// [Queue.RunJob]. A record with a duplicate [record.MessageID] gets the ID of its original, or "" if the topic no longer
// has that. ProduceIDs always waits for a majority of replicas, and needs feature level 9.
func (c *Client) ProduceIDs(ctx context.Context, topic string, recs ...record.Record) ([]string, error) {
	var resp quirev1.ProduceResponse
	err := c.produce(ctx, &quirev1.ProduceRequest{Topic: topic, WantIds: true}, recs, &resp, feature.AppendIDs)
	return resp.Ids, err
}

// produce sends recs as one batch to a broker that has the given feature.
func (c *Client) produce(
	ctx context.Context, req *quirev1.ProduceRequest, recs []record.Record, resp *quirev1.ProduceResponse, needs feature.Feature,
) error {
	payload, err := encode(recs, nil)
	if err != nil {
		return err
	}
	call := newCall(req, resp, "writing to "+req.Topic+"; the records may have been written")
	if call.payload, call.retries = payload, c.cfg.produceRetries; needs != call.traits.Feature {
		call.traits.Feature, call.traits.FeatureName = needs, ""
	}
	call.to.at = batchPosition(recs)
	_, err = c.do(ctx, call)
	c.reportAppend(req.Topic, resp, len(recs), false)
	return err
}

// batchPosition returns the position whose leader should receive a batch, which must not be empty. That broker forwards the records
// of other ranges. It is free to choose the range of a record without a key, so such batches are spread over the leaders.
func batchPosition(recs []record.Record) ident.Position {
	if recs[0].Key == nil {
		return ident.Position(rand.Uint64())
	}
	return keyspace.PositionOf(recs[0].Key)
}

// encode encodes recs as one batch, with the given producer ID and sequence numbers unless they are nil.
func encode(recs []record.Record, as *batch.Producer) ([]byte, error) {
	if len(recs) == 0 {
		return nil, invalid("no records to write")
	}
	if len(recs) > MaxBatchRecords {
		return nil, status.New(status.BatchTooLarge,
			"batch has %d records, the limit is %d", len(recs), MaxBatchRecords)
	}
	b := builders.Get().(*batch.Builder)
	defer builders.Put(b)
	b.Reset(batch.Options{Producer: as})
	var sequence uint64
	if as != nil {
		sequence = as.First
	}
	now := time.Now()
	for i := range recs {
		rec := &recs[i]
		if rec.Time.IsZero() {
			stamped := *rec
			stamped.Time = now
			rec = &stamped
		}
		if err := b.AddSequenced(rec, sequence+uint64(i)); err != nil {
			return nil, recordError(i, len(recs), err)
		}
	}
	return b.Finish(), nil
}

// recordError converts the builder's error for record i of n to a status error.
func recordError(i, n int, err error) error {
	switch {
	case errors.Is(err, batch.ErrRecordTooLarge) && n > 1:
		return status.New(status.RecordTooLarge, "record %d of %d: %w", i+1, n, err)
	case errors.Is(err, batch.ErrRecordTooLarge):
		return asStatus(status.RecordTooLarge, err)
	case errors.Is(err, batch.ErrTooLarge):
		return status.New(status.BatchTooLarge,
			"batch exceeds the limit of %d bytes: only the first %d of %d records fit", MaxBatchBytes, i, n)
	default:
		return asStatus(status.InvalidArgument, err)
	}
}

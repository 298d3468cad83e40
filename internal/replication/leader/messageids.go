package leader

import (
	"bytes"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/producers"
)

func policyOf(t *catalog.Topic) producers.Policy {
	return producers.Policy{Window: t.Settings.DuplicateWindow, KafkaPartitioner: t.Settings.Partitioner != catalog.PartitionerHash}
}

// Producers returns the deduplication state, or nil if the range has none or accepts no more appends. The driver charges its
// memory to an account.
func (r *Leader) Producers() *producers.State {
	if r.ended != nil {
		return nil
	}
	return r.producers
}

// updatePolicy passes the current duplicate window to the producer state.
func (r *Leader) updatePolicy() {
	r.producers.Policy = policyOf(r.cfg.Env.Topic())
}

// noteRecord counts a record of the batch and collects its message ID, if any. A record without a key or
// sequence number is routed by that ID.
func (a *Append) noteRecord(v *batch.View) {
	if id, ok := producers.MessageOf(v); ok {
		a.messages = append(a.messages, producers.NewMessage(a.Records, v.Key, id))
		if v.Key == nil && v.Sequence == 0 {
			a.Span = a.Span.With(id.Position())
		}
	}
	a.Records++
}

// messagesToCheck returns the message IDs by which the records of an append are deduplicated.
func (r *Leader) messagesToCheck(a *Append) []producers.Message {
	messages := a.messages
	if a.UploadKey != "" && r.producers.Messages() > 0 {
		messages = a.lineMessages()
	}
	if len(messages) == 0 || r.producers.Policy.Window == 0 {
		return nil
	}
	return messages
}

// dropDuplicateMessages returns an append without the records whose message IDs are already in the log, and their
// indexes. If all records are duplicates, it returns answered as true, and the append completes as a duplicate once the
// originals are committed, with the given record IDs.
func (r *Leader) dropDuplicateMessages(a *Append, at ident.Timestamp, ids []string) (rest *Append, dropped []uint32, answered bool) {
	messages := r.messagesToCheck(a)
	if len(messages) == 0 {
		return a, nil, false
	}
	repeated, last := r.producers.Duplicates(messages, at)
	if len(repeated) == 0 {
		return a, nil, false
	}
	for _, i := range repeated {
		dropped = append(dropped, uint32(i))
	}
	if len(repeated) == a.Records {
		r.completeDuplicate(a, last, at, Result{IDs: ids, Dropped: dropped})
		return a, nil, true
	}
	rest, err := a.without(repeated)
	if err != nil {
		r.complete(a, Result{}, InvalidBatch(err))
		return a, nil, true
	}
	return rest, dropped, false
}

// without returns a copy of the append without the records at the given sorted indices.
func (a *Append) without(indices []int) (*Append, error) {
	var in batch.Reader
	if err := in.Reset(a.Batch); err != nil {
		return nil, err
	}
	whole := *a
	rest, opts := *a, batch.Options{Kind: in.Header().Kind, Compression: in.Header().Compression}
	rest.original, rest.Records, rest.messages = &whole, 0, nil
	if a.sequenced != nil {
		rest.sequenced = &sequenced{fields: a.sequenced.fields}
		opts.Producer = &rest.sequenced.fields
	}
	out := batch.NewBuilder(opts)
	for i := 0; in.Next(); i++ {
		if _, repeated := slices.BinarySearch(indices, i); repeated {
			continue
		}
		v := in.Record()
		if err := out.AddView(v); err != nil {
			return nil, err
		}
		if a.sequenced != nil {
			rest.sequenced.records = append(rest.sequenced.records, a.sequenced.records[i])
		}
		rest.noteRecord(v)
	}
	if a.sequenced != nil {
		rest.sequenced.fields.First = rest.sequenced.records[0].Sequence
	}
	rest.Batch = out.Finish()
	return &rest, in.Err()
}

// cloneForRetry returns a copy of an append that failed to commit and must be retried. It restores records that
// were removed as duplicates, since their originals may have been rolled back too. The copy has its own batch,
// because replication may still be sending the old one.
func (a *Append) cloneForRetry() Append {
	if a.original != nil {
		return *a.original
	}
	next := *a
	if next.Batch = nil; a.Kind != AppendKeyOps {
		next.Batch = bytes.Clone(a.Batch)
	}
	return next
}

// lineMessages returns a message ID for every record in a batch of a bulk upload. A record without an ID of its
// own gets one derived from the upload's idempotency key. Releases below feature level 4
// deduplicated uploads by these derived IDs, so an upload first tried before a cluster upgrade is still
// deduplicated.
func (a *Append) lineMessages() []producers.Message {
	var in batch.Reader
	if in.Reset(a.Batch) != nil {
		return a.messages
	}
	all, own := make([]producers.Message, 0, a.Records), a.messages
	for i := 0; in.Next(); i++ {
		if len(own) > 0 && own[0].Index == i {
			all, own = append(all, own[0]), own[1:]
		} else {
			all = append(all, producers.LineMessage(a.UploadKey, i, in.Record()))
		}
	}
	return all
}

// completeDuplicate completes an append with the result of its first attempt, once that is committed.
func (r *Leader) completeDuplicate(a *Append, first producers.Place, at ident.Timestamp, records Result) {
	r.completeAfterCommit(pending{a: *a, needsQuorum: a.WantIDs, res: Result{
		Duplicate: true, IDs: records.IDs, Dropped: records.Dropped, AppendTime: first.AppendTime, Sum: first.Sum,
		Version:     keyindex.Version{Epoch: first.Epoch, Offset: first.Offset},
		ShortWindow: r.shortWindow(a, at),
	}}, ruleEarlyAnswer)
}

// deduplicate checks an append's producer sequence numbers. If they show that it is a duplicate or must be
// rejected, deduplicate arranges for its completion and returns true.
func (r *Leader) deduplicate(a *Append, at ident.Timestamp) (answered bool) {
	if a.sequenced == nil && len(a.messages) == 0 {
		return false
	}
	r.updatePolicy()
	return a.sequenced != nil && r.checkSequences(a, at)
}

// shortWindow returns the effective deduplication window for an append if message IDs were evicted early, and
// otherwise zero. It counts each such case in the metrics.
func (r *Leader) shortWindow(a *Append, at ident.Timestamp) (covered time.Duration) {
	if len(a.Ops) > 0 && a.Ops[0].hasID() {
		covered = r.producers.ShortKeyWriteWindow(at)
	}
	if len(a.messages) > 0 {
		covered = r.producers.ShortAppendWindow(at)
	}
	if a.UploadKey != "" {
		covered = MinShortWindow(covered, r.producers.ShortUploadWindow(at))
	}
	if covered > 0 {
		r.cfg.Env.Limit("message_ids")
	}
	return covered
}

// MinShortWindow returns the shorter of two deduplication windows, treating zero as unset; see
// Result.ShortWindow.
func MinShortWindow(a, b time.Duration) time.Duration {
	if a == 0 || b == 0 {
		return a + b
	}
	return min(a, b)
}

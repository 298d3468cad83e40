package leader

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/producers"
)

// Fence returns an append without records that fences a producer: the range then rejects all of the producer's
// sessions before the given one. The append is addressed to the range that covers keyRange, and fails with
// range_moved if that range has been split.
func Fence(id batch.ProducerID, session uint64, keyRange keyspace.KeyRange, began quorum.Instant, done func(Result, error)) Append {
	return Append{
		Kind: AppendFence, Span: keyRange, Located: true, Began: began, Done: done,
		sequenced: &sequenced{fields: batch.Producer{ID: id, Session: session, KeyRange: keyRange}},
	}
}

// fence writes a control record that makes the range reject a producer's earlier sessions. It writes the record
// even if the new session is already known in memory, because the batches that introduced that session may have
// been truncated from the log.
func (r *Leader) fence(a *Append, at ident.Timestamp) bool {
	id, session := a.sequenced.fields.ID, a.sequenced.fields.Session
	r.updatePolicy()
	if err := r.producers.CheckSession(id, session, at); err != nil {
		r.completeAfterCommit(pending{a: *a, err: err}, ruleEarlyAnswer)
		return true
	}
	rec := producers.FenceRecord(id, session)
	if err := r.appendControl(at, pending{}, &rec); err != nil {
		return r.handleAppendError(a, err)
	}
	r.producers.Fence(id, session, at)
	r.completeAfterCommit(pending{a: *a}, ruleEarlyAnswer)
	return true
}

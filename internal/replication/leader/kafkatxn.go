package leader

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/status"
)

// SpanGrace is how long an aborted span outlives its records. A cut reads the catalog before the ends of the logs, and must not combine
// a removed segment with a snapshot that lacks its spans. It fails if that takes longer than cut.MaxHold.
const SpanGrace = time.Minute

// TxnStep returns an append that logs a begin or a marker of a Kafka transaction. It may be repeated, and must be given its partition
// with AssignTo. A marker may use the reserve of a full disk, because readers wait for it.
func TxnStep(step kafkatxn.PartitionStep, began quorum.Instant, done func(Result, error)) Append {
	a := Append{Kind: AppendTxnStep, Step: &step, Began: began, Done: done}
	if step.Step != kafkatxn.Begin {
		a.Priority = batch.Freeing
	}
	return a
}

// tryTxnStep is tryAppend for an AppendTxnStep. Even a deposed leader may confirm a step without effect, because its committed log has
// that step or a later one.
func tryTxnStep(r *Leader, a *Append, at ident.Timestamp) bool {
	if !a.Step.Valid() {
		return r.handleAppendError(a, status.New(status.InvalidArgument, "%+v is not a step of a Kafka transaction", *a.Step))
	}
	p := pending{a: *a, needsQuorum: true}
	switch v := r.producers.EvaluateStep(a.Step); v.Decision {
	case producers.Reject:
		r.cfg.Env.Limit("kafka_partition_transactions")
		p.err = v.Err
	case producers.Append:
		base := r.log.Tail().End
		if err := r.appendControl(at, pending{}, new(producers.StepRecord(a.Step))); err != nil {
			return r.handleAppendError(a, err)
		}
		r.producers.AcceptStep(a.Step, base, at)
		r.afterAppend(a, at)
	}
	r.completeAfterCommit(p, ruleEarlyAnswer)
	return true
}

// txnState is what a Leader knows about the removal of aborted records. A recovery resets it.
type txnState struct {
	// removals is kafkatxn.View.Removals, if hasView is set.
	removals uint64
	hasView  bool
	// checked is the catalog entry with which the spans of the given digest were last compared.
	checked *catalog.Topic
	digest  uint64
	// removedBy, if not nil, is a catalog entry that lacks the records of some spans, and forgetAt is the time to drop those.
	removedBy *catalog.Topic
	forgetAt  quorum.Instant
}

// Txns is the part of a Leader that reports on Kafka's transactions. It shares the Leader's lock.
type Txns struct{ r *Leader }

// Txns returns that part.
func (r *Leader) Txns() Txns { return Txns{r} }

// View returns the view at the committed end of the log. It returns false unless the topic has had a transaction, and this process leads
// the range and has recovered. The driver must call it before it reports completions, so that readers see each acknowledged marker.
func (x Txns) View() (v kafkatxn.View, at Position, ok bool) {
	r := x.r
	state, topic := r.Producers(), r.cfg.Env.Topic()
	if state == nil || !topic.KafkaTxns && !r.txns.hasView && state.Txns.Empty() {
		return v, at, false
	}
	open, tail, serving := r.log.Committed()
	if !serving {
		return v, at, false
	}
	state.Txns.Commit(tail.End)
	cr := r.cachedCatalogRange()
	if cr.Epoch > r.log.Epoch() {
		return v, at, false // the recovery may have read the segments of a later leader
	}
	if !r.txns.hasView { // earlier leaders have forgotten spans by earlier catalog entries
		r.txns.removals, r.txns.hasView = topic.Removals(cr), true
	}
	v = state.Txns.View(int64(cr.KafkaOffset(open.UserBefore + tail.Users)))
	v.Removals = r.txns.removals
	return v, Position{open.ID, tail.End}, true
}

// ForgetSpans drops the spans whose records were trimmed or replaced SpanGrace ago, and reports whether it needs to be called again even
// if nothing changes. Until then, it exempts them from the limit at which begins wait.
func (x Txns) ForgetSpans() (again bool) {
	r, s := x.r, &x.r.txns
	if !r.Serves() || r.producers.Txns.Spans().Len() == 0 {
		s.checked, s.removedBy = nil, nil
		return false
	}
	now := r.cfg.Env.Elapsed()
	if s.removedBy != nil && now >= s.forgetAt {
		gone, removals := RemovedSpans(s.removedBy, r.cfg.Range)
		r.producers.ForgetSpans(gone)
		s.removals, s.checked, s.removedBy = max(s.removals, removals), nil, nil
	}
	if topic, spans := r.cfg.Env.Topic(), r.producers.Txns.Spans(); topic != s.checked || spans.Digest() != s.digest {
		s.checked, s.digest = topic, spans.Digest()
		if gone, _ := RemovedSpans(topic, r.cfg.Range); r.producers.Txns.NoteRemovedSpans(gone) && s.removedBy == nil {
			s.removedBy = topic
			s.forgetAt = now.Add(SpanGrace)
		}
	}
	return s.removedBy != nil
}

// RemovedSpans returns a function that reports whether the partition of a range no longer has the records of a span, and the
// kafkatxn.View.Removals of a view that lacks such spans. No replacement has aborted records (W6).
func RemovedSpans(t *catalog.Topic, id ident.RangeID) (gone func(kafkatxn.Span) bool, removals uint64) {
	cr, _ := t.Range(id) // the catalog never drops a range of a partition
	return func(s kafkatxn.Span) bool { return !t.HasOriginals(cr, uint64(s.First), uint64(s.End)) }, t.Removals(cr)
}

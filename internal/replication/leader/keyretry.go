package leader

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/producers"
)

// deduplicateKeyOps checks whether an append's key operations are a retry or have invalid sequence numbers. In
// either case it arranges for the response and returns true as its second result. The first result is true if
// the append is a single write that is deduplicated by message ID instead of by sequence number.
func (r *Leader) deduplicateKeyOps(a *Append, at ident.Timestamp) (byID, answered bool) {
	if a.sequenced == nil {
		return false, false
	}
	r.updatePolicy()
	if w := &a.Ops[0]; w.hasID() {
		if first, ok := r.producers.FindKeyWrite(w.ID, at); ok {
			r.completeRetry(a, []producers.Result{{Status: producers.Appended, Place: first}}, at)
			return true, true
		}
		// If the write was first tried before a cluster upgrade, the log may have recorded it under a producer
		// ID instead of its message ID. Deduplicate by message ID alone only if no such earlier attempt can
		// exist.
		if !r.producers.Knows(w.Number.ID, at) {
			return true, false
		}
	}
	// Check every operation whose key is in this range for an earlier attempt, even those that cannot run yet
	// because they follow an operation for another range. A rejected operation leaves no record in the log, so
	// only the record of a later operation proves that it was already evaluated.
	all, prefix := a.sequenced.records, 0
	for prefix < len(all) && r.cfg.KeyRange.Contains(all[prefix].Position) {
		prefix++
	}
	own := all[:prefix:prefix]
	for _, rec := range all[prefix:] {
		if r.cfg.KeyRange.Contains(rec.Position) {
			own = append(own, rec)
		}
	}
	v := r.producers.Evaluate(&a.sequenced.fields, own, at)
	switch {
	case v.Decision == producers.Append, r.ignoresDecision(&v):
		return false, false
	case a.returned && v.Results != nil && v.Results[0].Status == producers.BelowFloor:
		// The write was acknowledged before it committed and was then rolled back. The producer has since
		// declared its sequence number complete, so the retry would be mistaken for a duplicate. Append it
		// without deduplication.
		a.sequenced = nil
		return false, false
	case v.Results == nil:
		r.completeAfterCommit(pending{a: *a, err: r.rejectionError(a, &v)}, ruleEarlyAnswer)
		return false, true
	}
	last := len(v.Results) - 1
	for v.Results[last].Status == producers.NotKnown {
		last--
	}
	r.completeRetry(a, v.Results[:min(last+1, prefix)], at)
	return false, true
}

// completeRetry responds to retried operations with the results of their first attempt, once that attempt is
// committed. An operation that left no record in the log is not run again, because it would take effect after
// later operations of its batch. It fails with ErrResultLost instead.
func (r *Leader) completeRetry(a *Append, known []producers.Result, at ident.Timestamp) {
	p := pending{a: *a, res: Result{Keys: make([]KeyOutcome, len(known)), ShortWindow: r.shortWindow(a, at)}}
	var missing []Load
	for i := range known {
		w, first, out := &a.Ops[i], &known[i].Place, &p.res.Keys[i]
		out.Duplicate, out.Existed, out.Found, out.Stored = true, w.If&IfExists != 0, w.Change != KeyDelete, len(w.Key)+len(w.Value)
		out.Version, out.Sum, out.Written = keyindex.Version{Epoch: first.Epoch, Offset: first.Offset}, first.Sum, first.AppendTime
		switch status := known[i].Status; {
		case status == producers.NotKnown, w.ReturnOld, w.Change == KeyCheck, status == producers.BelowFloor && w.Change >= KeyGet:
			*out = KeyOutcome{Err: ErrResultLost}
		case status == producers.BelowFloor && w.Change == KeyAdd:
			out.Sum, _ = r.keys.Counter.Sum(w.Key, 0) // the original result is gone; use the current sum
		case w.Change > KeyGet:
			// Reconstruct the result of an increment, append or range write from the value that it stored.
			if l := a.loaded(w.Key, out.Version); l != nil && l.Value.Found {
				out.Stored = len(w.Key) + len(l.Value.Bytes)
				w.describeValue(l.Value.Bytes, out)
			} else if l != nil {
				*out = KeyOutcome{Err: ErrResultLost}
			} else {
				place := keyindex.Place{Range: first.Range, Offset: first.Offset}
				if moved, ok := r.keys.Cache.At(w.Key, out.Version); ok {
					place = moved
				}
				missing = append(missing, Load{Key: w.Key, Version: out.Version, Place: place})
			}
		}
	}
	if p.res.Keys = completeGroups(a.Ops, p.res.Keys); len(missing) > 0 {
		p.a.Loads, p.load = append(missing, a.Loads...), true
	}
	r.completeAfterCommit(p, ruleEarlyAnswer)
}

// appliedOps returns a copy of the key operations that an append executed. The leader keeps the copy when it
// acknowledges the append before it commits, in case the append must be retried. Operations that wrote nothing
// are replaced with gets instead of being removed, so that the others keep their sequence numbers.
func appliedOps(ops []KeyWrite, outcomes []KeyOutcome) []KeyWrite {
	ops = cloneOps(ops[:len(outcomes)])
	for i := range ops {
		if outcomes[i].Stored == 0 || outcomes[i].Duplicate {
			ops[i].Change = KeyGet
		}
	}
	return ops
}

// retries returns the appends to submit in order to retry this append. Normally that is a single copy of it. If
// its key operations were already acknowledged to the client, each write or atomic group gets an append of its
// own: a combined append might execute only some of them, for example after a split, and no caller would be left
// to submit the rest.
func (a *Append) retries(returned bool) (list []Append) {
	if !a.acked || a.Kind != AppendKeyOps {
		return []Append{*a}
	}
	for i, n := 0, 0; i < len(a.Ops); i += n {
		w := a.Ops[i]
		if w.Number = nil; a.sequenced != nil {
			w.Number = new(a.sequenced.fields)
			w.Number.First = a.sequenced.records[i].Sequence
		}
		var one Append
		if n = GroupLen(a.Ops[i:]); n == 1 && w.Change != KeyGet {
			one = w.Append(a.Began, a.Done)
		} else if group := unconditionalGroup(a.Ops[i : i+n]); group != nil {
			one = KeyAppendOf(group, w.Number, a.Began, a.Done)
		} else {
			continue
		}
		one.acked, one.returned = true, returned
		list = append(list, one)
	}
	return list
}

package leader

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/status"
)

// An atomic group is a run of key operations that are linked by KeyWrite.WithNext. It consists of checks, puts and
// deletes on one range. The leader evaluates all conditions against the state before the group, and then
// appends either all of its records, in one log batch, or none. A log batch commits as a whole, so no reader and no
// later leader sees a part of a group.
//
// Atomic groups are submitted in a KeyBatch like other key operations, and so are forwarded, deduplicated and committed
// in the same way.

// The limits of an atomic group, which must fit into one log batch. AtomicSize gives the size of an operation.
const (
	MaxAtomicOps   = batch.MaxRecords
	MaxAtomicBytes = batch.MaxSize - 16<<10
)

// AtomicSize returns how much an operation with this key and value counts against MaxAtomicBytes.
func AtomicSize(key, value []byte) int { return len(key) + len(value) + 64 }

// These errors mean that no operation of an atomic group had an effect. Compare them with ==, because errors.Is
// compares only the codes.
var (
	// ErrKeyChanged is the outcome of the first operation whose condition failed. The group's other operations get
	// ErrGroupFailed.
	ErrKeyChanged  = status.NewReason(status.ReasonKeyChanged, "the key has changed")
	ErrGroupFailed = status.NewReason(status.ReasonOtherKeyChanged, "another key of the atomic write has changed")
	// ErrSeveralRanges rejects a group whose keys belong to more than one range.
	ErrSeveralRanges = status.NewReason(status.ReasonKeysApart, "the keys of an atomic write belong to several ranges")
)

// startsGroup reports whether w is the first operation of an atomic group, given that the previous operation does not
// have WithNext set. A single KeyCheck is a group too.
func (w *KeyWrite) startsGroup() bool { return w.WithNext || w.Change == KeyCheck }

// GroupLen returns the number of operations in the atomic group that starts at ops[0], or 1 if none starts there.
func GroupLen(ops []KeyWrite) int {
	n := 1
	for n < len(ops) && ops[n-1].WithNext {
		n++
	}
	return n
}

// CheckGroup returns an error if the operations, which must have passed Check, are not a valid atomic group.
func CheckGroup(ops []KeyWrite) error {
	size := 0
	for i := range ops {
		w := &ops[i]
		if w.Change > KeyDelete && w.Change != KeyCheck || w.If != 0 || w.DryRun || w.Expiry.Keep || w.ReturnOld || w.hasID() {
			return status.New(status.InvalidArgument, "an atomic write can have only checks, puts and deletes, with conditions on versions")
		}
		size += AtomicSize(w.Key, w.Value)
	}
	switch {
	case ops[len(ops)-1].WithNext:
		return status.New(status.InvalidArgument, "the last operation of an atomic write is missing")
	case len(ops) > MaxAtomicOps || size > MaxAtomicBytes:
		return status.New(status.BatchTooLarge, "an atomic write must have at most %d operations and %d bytes, got %d and %d",
			MaxAtomicOps, MaxAtomicBytes, len(ops), size)
	}
	return nil
}

// draftGroup evaluates the atomic group that follows the operations already in d, and adds its outcomes and records.
// It returns false, and adds nothing, if the group must be left for a later append.
func (r *Leader) draftGroup(d *draft, a *Append, at ident.Timestamp) bool {
	first := len(d.outcomes)
	ops := a.Ops[first:][:GroupLen(a.Ops[first:])]
	size := 0
	for i := range ops {
		size += len(ops[i].Key) + len(ops[i].Value)
	}
	if !r.cfg.KeyRange.Contains(keyspace.PositionOf(ops[0].Key)) || len(d.records) > 0 && d.builder.Size()+size > KeyedBatchBytes {
		return false
	}
	if r.keys.claims.release(ops); r.isClaimed(a, ops) {
		return false
	}
	d.outcomes = d.outcomes[:first+len(ops)]
	outcomes := d.outcomes[first:]
	if err := r.admitGroup(ops); err != nil {
		failAll(outcomes, err)
		return true
	}
	for i := range ops {
		if !r.groupConditionHolds(d, a, &ops[i], at, &outcomes[i]) {
			failAll(outcomes, ErrGroupFailed)
			if outcomes[i].Err = ErrKeyChanged; ops[i].Claimant != 0 {
				r.keys.claims.add(ops, r.cfg.Env.Elapsed())
			}
			return true
		}
	}
	for i := range ops {
		if ops[i].Change != KeyCheck {
			r.draftGroupWrite(d, ops[i], d.fields.First+uint64(first+i), at, &outcomes[i])
		}
	}
	return true
}

func failAll(outcomes []KeyOutcome, err error) {
	for i := range outcomes {
		outcomes[i] = KeyOutcome{Err: err}
	}
}

// admitGroup returns an error if an atomic group must be rejected regardless of its conditions, for example because it
// spans several ranges or has a value that is too large.
func (r *Leader) admitGroup(ops []KeyWrite) error {
	if r.keys.Cache.Index == nil {
		return status.New(status.WrongTopicType, "counter topics do not support atomic writes")
	}
	maxBytes, full := r.cfg.Env.Topic().Settings.MaxValueBytes, r.cfg.Env.RoomForKeys()
	if full != nil && r.cfg.Env.Topic().Name.IsInternal() && slices.ContainsFunc(ops, func(w KeyWrite) bool { return w.Change == KeyDelete }) {
		full = nil // the group replaces a key, as a redrive does
	}
	for i := range ops {
		switch w := &ops[i]; {
		case !r.cfg.KeyRange.Contains(keyspace.PositionOf(w.Key)):
			return ErrSeveralRanges
		case uint64(len(w.Value)) > maxBytes:
			return w.valueTooLarge(maxBytes)
		case full != nil && w.Change != KeyCheck && r.keys.needsMemory(w.Key, w.Change == KeyDelete):
			return full
		}
	}
	return CheckGroup(ops)
}

// groupConditionHolds evaluates the condition of one operation of an atomic group, and sets the outcome of a check.
func (r *Leader) groupConditionHolds(d *draft, a *Append, w *KeyWrite, at ident.Timestamp, out *KeyOutcome) bool {
	if w.IsBlind() {
		return true
	}
	d.now = cache.Value{}
	r.readKey(d, a, w, keyspace.PositionOf(w.Key), at) // the value is not needed, so this cannot need the disk
	*out = KeyOutcome{Value: cache.Value{Found: d.now.Found, Version: d.now.Version, Expiry: d.now.Expiry}, Existed: d.now.Found}
	if !d.now.Found {
		out.Version = r.nextVersion(d)
	}
	version, _ := keyindex.ParseVersion(w.IfVersion) // validated by Check
	switch {
	case w.IfAbsent && w.IfVersion != "":
		written := slices.ContainsFunc(d.values, func(v draftValue) bool {
			return string(v.key) == string(w.Key) && v.Version.Compare(version) >= 0
		})
		return !d.now.Found && !written && r.keys.UnchangedSince(w.Key, version)
	case w.IfAbsent:
		return !d.now.Found
	}
	return w.IfVersion == "" || d.now.Found && d.now.Version == version
}

// nextVersion returns the version that the next record of the batch being built will get.
func (r *Leader) nextVersion(d *draft) keyindex.Version {
	return keyindex.Version{Epoch: r.log.Epoch(), Offset: r.log.Tail().End + ident.Offset(len(d.records))}
}

// draftGroupWrite adds the record of a put or delete whose group has passed all checks.
func (r *Leader) draftGroupWrite(d *draft, w KeyWrite, sequence uint64, at ident.Timestamp, out *KeyOutcome) {
	w.Condition = keyindex.Condition{}
	next, _ := r.inLogTime(&w).Apply(&cache.Value{}, false, at, len(w.Value), out)
	next.Version = r.nextVersion(d)
	out.Version = next.Version
	if err := d.add(&w, &next, false, producers.Record{Sequence: sequence, Position: keyspace.PositionOf(w.Key)}); err != nil {
		d.broken = InvalidBatch(err)
	}
}

// completeGroups corrects the outcomes of a retried append so that all operations of an atomic group agree on whether
// it was applied, and extends the outcomes to the end of the last group. A group was applied if any of its records is
// in the log. A KeyCheck writes no record, so its outcome is inferred from the rest of its group.
func completeGroups(ops []KeyWrite, outcomes []KeyOutcome) []KeyOutcome {
	for i, n := 0, 0; i < len(outcomes); i += n {
		if n = GroupLen(ops[i:]); n == 1 {
			continue
		}
		for len(outcomes) < i+n {
			outcomes = append(outcomes, KeyOutcome{Err: ErrResultLost})
		}
		group := outcomes[i : i+n]
		if !slices.ContainsFunc(group, func(out KeyOutcome) bool { return out.Duplicate }) {
			continue
		}
		for j := range group {
			if w := &ops[i+j]; w.Change == KeyCheck {
				group[j] = KeyOutcome{Duplicate: true}
			} else if group[j].Err != nil { // the key has moved to another range since
				group[j] = KeyOutcome{Duplicate: true, Stored: len(w.Key) + len(w.Value)}
			}
		}
	}
	return outcomes
}

// unconditionalGroup returns the operations of an atomic group without their conditions, to retry the group after it
// was acknowledged and then rolled back. It returns nil if the group wrote nothing. applied is the group's part of the
// result of appliedOps.
func unconditionalGroup(applied []KeyWrite) []KeyWrite {
	if !slices.ContainsFunc(applied, func(w KeyWrite) bool { return w.Change != KeyGet }) {
		return nil
	}
	ops := slices.Clone(applied)
	for i := range ops {
		w := &ops[i]
		w.Condition, w.Number = keyindex.Condition{}, nil
		if w.Change == KeyGet {
			w.Change = KeyCheck
		}
	}
	return ops
}

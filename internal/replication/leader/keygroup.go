package leader

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// GroupBytes is the target size of a batch built by AppendGroup. It is small because reading one value reads
// its whole batch.
const GroupBytes = KeyedBatchBytes

// GroupWrite is a key write that shares a batch with others.
type GroupWrite struct {
	KeyWrite
	// If replaces IfVersion, because parsing the string costs as much as checking the condition.
	If keyindex.Version
	// HeldAt, if not zero, is the index's Head at which the caller found that the condition held. It may be set
	// only for a key that does not expire. If the head has not moved, the condition is not checked again.
	HeldAt keyindex.Version
	// Version and Expiry are set by AppendGroup to the key's new version and expiry.
	Version keyindex.Version
	Expiry  ident.Timestamp
	// Done is called once if the write was accepted. It must not block.
	Done func(keyindex.Version, error)
}

// Unbatched returns the equivalent standalone write.
func (w *GroupWrite) Unbatched() KeyWrite {
	alone := w.KeyWrite
	alone.IfVersion = w.If.String()
	return alone
}

// FailGroup completes the writes with ErrNoLeader, which tells their callers to retry them individually.
func FailGroup(writes []*GroupWrite) {
	for _, w := range writes {
		w.Done(keyindex.Version{}, ErrNoLeader)
	}
}

// AppendGroup appends writes to distinct keys as one batch, checking each write's condition separately. It
// accepts writes only if this process leads the range and can append at once. It returns the writes that it did
// not accept, for example because a condition failed or the batch was full; the caller submits those
// individually.
//
// If any write was accepted, done is called once with all accepted writes. ErrNoLeader means that none of them
// is in the log. The batch is never retried automatically, because its conditions may no longer hold.
func (r *Leader) AppendGroup(writes []*GroupWrite, done func([]*GroupWrite, Result, error)) (left []*GroupWrite) {
	if r.ended != nil || !r.Serves() || r.keys == nil || r.cfg.Env.RoomForKeys() != nil {
		return writes
	}
	tail := r.log.Tail()
	at := max(r.cfg.Env.Now(), tail.LastTime)
	if r.snapshot.due(&tail) && r.writeSnapshot(at) != nil {
		return writes
	}
	b := batch.Acquire(batch.Options{})
	defer b.Release()
	taken := make([]*GroupWrite, 0, len(writes))
	head := r.keys.Head()
	for i, w := range writes {
		var d draft
		var err error
		if w.HeldAt == head && head != (keyindex.Version{}) && !w.KeepTTL {
			d.record = w.cacheRecord(at)
		} else {
			if i%keyindex.PrefetchKeys == 0 && (w.IfAbsent || w.If != keyindex.Version{}) {
				r.keys.Prefetch(len(writes)-i, func(n int) []byte { return writes[i+n].Key })
			}
			d, err = r.draft(&w.KeyWrite, w.If, at)
		}
		full := b.Count() > 0 && b.Size()+len(w.Key)+len(w.Value) > GroupBytes
		if err != nil || d.rejection != nil || full || b.Add(&d.record) != nil {
			left = append(left, w)
			continue
		}
		w.Expiry = d.record.Expiry
		taken = append(taken, w)
	}
	// Drafting may have appended a time record and found that this process is no longer serving.
	if len(taken) == 0 || !r.Serves() || r.cfg.Env.Room(b.Size()) != nil {
		return writes
	}
	a := Append{Internal: true, Batch: b.Finish(), Records: len(taken), Began: r.cfg.Env.Elapsed()}
	a.Done = func(res Result, err error) { done(taken, res, err) }
	first, epoch := r.log.Tail().End, r.log.Epoch()
	if _, err := r.appendToLog(a.Batch, a.Records, at, pending{a: a, at: at}); err != nil {
		return writes
	}
	if r.first == 0 {
		r.first = at
	}
	for n, w := range taken {
		w.Version = keyindex.Version{Epoch: epoch, Offset: first + ident.Offset(n)}
	}
	if r.producers != nil && r.log.Tail().Bytes >= r.snapshot.bytes+r.rollBytes() {
		r.RollSegment(Full)
	}
	return left
}

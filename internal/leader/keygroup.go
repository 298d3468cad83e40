package leader

import (
	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/reading/keytable"
)

// GroupBytes is about how large the batch of a group may become: for one value a whole batch is read.
const GroupBytes = KeyedBatchBytes

// GroupWrite is a change of a key that is appended with others.
type GroupWrite struct {
	KeyWrite
	// If stands in place of IfVersion, whose text costs as much as to judge it.
	If keytable.Version
	// HeldAt, if not zero, is a Head of the range's index at which the condition held, of a key that does not expire. While the
	// index is there, it is not judged again.
	HeldAt keytable.Version
	// Version and Expiry are those that the key gets.
	Version keytable.Version
	Expiry  ident.Timestamp
	// Done is called once if the change was taken, and is quick.
	Done func(keytable.Version, error)
}

// Alone is the change as it is appended by itself.
func (w *GroupWrite) Alone() KeyWrite {
	alone := w.KeyWrite
	alone.IfVersion = w.If.String()
	return alone
}

// LeaveGroup tells changes that they were not made here: each is to be appended by itself.
func LeaveGroup(writes []*GroupWrite) {
	for _, w := range writes {
		w.Done(keytable.Version{}, ErrNoLeader)
	}
}

// AppendGroup appends changes of different keys as one batch, each under its own condition. It takes them only if
// this process leads the range and can append at once, and gives back what is refused or has no room: that is to be
// appended one by one. done is called once with all that it has taken, and with ErrNoLeader if none of that is in the
// log. Nobody appends it again by itself, since a condition that was judged here may not hold at another time.
func (r *Range) AppendGroup(writes []*GroupWrite, done func([]*GroupWrite, Result, error)) (left []*GroupWrite) {
	if r.ended != nil || !r.Serves() || r.keys == nil || r.cfg.World.RoomForKeys() != nil {
		return writes
	}
	tail := r.log.Tail()
	at := max(r.cfg.World.Now(), tail.LastTime)
	if r.snapshot.due(&tail) && r.writeSnapshot(at) != nil {
		return writes
	}
	b := batch.Borrow(batch.Options{})
	defer b.Release()
	taken := make([]*GroupWrite, 0, len(writes))
	head := r.keys.Head()
	for i, w := range writes {
		var d draft
		var err error
		if w.HeldAt == head && head != (keytable.Version{}) && !w.KeepTTL {
			d.record = w.cacheRecord(at)
		} else {
			if i%keytable.PrefetchKeys == 0 && (w.IfAbsent || w.If != keytable.Version{}) {
				r.keys.Prefetch(len(writes)-i, func(n int) []byte { return writes[i+n].Key })
			}
			d, err = r.draft(&w.KeyWrite, w.If, at)
		}
		full := b.Count() > 0 && b.Size()+len(w.Key)+len(w.Value) > GroupBytes
		if err != nil || d.refused != nil || full || b.Add(&d.record) != nil {
			left = append(left, w)
			continue
		}
		w.Expiry = d.record.Expiry
		taken = append(taken, w)
	}
	// A draft may have written the time into the log, and found that this process does not lead any more.
	if len(taken) == 0 || !r.Serves() || r.cfg.World.Room(b.Size()) != nil {
		return writes
	}
	a := Append{Own: true, Batch: b.Finish(), Records: len(taken), Began: r.cfg.World.Elapsed()}
	a.Done = func(res Result, err error) { done(taken, res, err) }
	first, epoch := r.log.Tail().End, r.log.Epoch()
	if _, err := r.put(a.Batch, a.Records, at, pending{a: a, at: at}); err != nil {
		return writes
	}
	if r.first == 0 {
		r.first = at
	}
	for n, w := range taken {
		w.Version = keytable.Version{Epoch: epoch, Offset: first + ident.Offset(n)}
	}
	if r.producers != nil && r.log.Tail().Bytes >= r.snapshot.bytes+r.rollBytes() {
		r.Succeed(Full)
	}
	return left
}

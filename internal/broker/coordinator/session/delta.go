package session

import (
	"context"

	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/state/ownership"
)

// An ack or a commit changes only a few bytes of a group's or queue's state, which can be a megabyte in size. A large
// state is therefore stored in two parts: an immutable snapshot under a key of its own (the base), and a delta from
// that base under the state's usual key. Each write is still one compare-and-set, and depends on no earlier write
// except that of the base.
//
// The deltas grow with each write, so a new base is stored once their sizes add up to the size of the state. If the
// state has S bytes and each write changes c of them, a write then costs about sqrt(2*S*c) bytes on average.

const (
	// Storing a base costs an additional sync. If a base must be replaced after fewer than minBaseWrites writes, the
	// state changes too fast for deltas to pay off, and the next wholeWrites writes store it in full.
	minBaseWrites = 8
	wholeWrites   = 256
)

// deltaWriter tracks the base, the stored snapshot against which a session encodes its state as deltas. Only the
// goroutine that writes the state uses it.
type deltaWriter struct {
	base *statestore.Base
	// id is the ID of the current base. stored is the ID of the base that the last durable value refers to. Zero means
	// no base.
	id, stored uint64
	// writes and bytes are the number and total size of the deltas written against the current base.
	writes, bytes int
	// skip is the number of further writes that store the whole state.
	skip int
	// spare is the buffer of the last state, if only its delta was written.
	spare []byte
}

// takeBuffer returns an empty buffer for a state of about the given size.
func (d *deltaWriter) takeBuffer(size int) []byte {
	b := d.spare
	if d.spare = nil; cap(b) < size+size/32 {
		return make([]byte, 0, size+size/8)
	}
	return b[:0]
}

// shrink replaces the state in w with a delta from a base if that is worthwhile, and stores a new base first if
// necessary. It does nothing if whole is set, or for the session's last write. The caller must not hold s.mu.
func (s *Session) shrink(w *ownership.Write, whole bool) {
	d, v, state := &s.delta, &w.Value, w.Value.State
	if d.skip--; d.skip >= 0 || w.Last || whole || len(state) < s.table.cfg.MinBaseBytes {
		d.base = nil
		return
	}
	if d.base != nil {
		delta := d.base.AppendDelta(nil, state)
		if d.writes, d.bytes = d.writes+1, d.bytes+len(delta); d.bytes <= len(state) {
			if v.Base, v.State = d.id, delta; !w.Inherited {
				d.spare = state
			}
			return
		}
		if d.base = nil; d.writes < minBaseWrites {
			d.skip = wholeWrites
			return
		}
	}
	id := directory.RandomSerial() | 1
	stored := directory.EncodeBase(state, w.IfVersion)
	if _, err := s.Store.Put(s.env.Ctx, statestore.BaseKey(s.storeKey, id), stored, ""); err != nil {
		return // the write of the whole state reports the error, if it has the same cause
	}
	*d = deltaWriter{base: statestore.NewBase(state), id: id, stored: d.stored}
	v.Base, v.State = id, d.base.AppendDelta(nil, state)
}

// releaseBase deletes the previous base in the background once it is no longer referenced. It is called after each
// durable write of the state, with the ID of the base that the new value refers to, or 0.
func (s *Session) releaseBase(current uint64) {
	if previous := s.delta.stored; previous != 0 && previous != current {
		gone := kv.Change{Key: statestore.BaseKey(s.storeKey, previous)}
		s.env.Go(func() { _ = s.Store.Write(gone) }) // after a failure, RemoveUnusedBases deletes it
	}
	s.delta.stored = current
}

// SaveWithoutBase stores the whole state and deletes the earlier bases, so that no key has bytes that the state has dropped.
// The caller must not hold s.mu.
func (s *Session) SaveWithoutBase(ctx context.Context) error {
	s.mu.Lock()
	s.writeWhole = true
	done := s.Save()
	s.mu.Unlock()
	if err := s.AwaitSave(ctx, done); err != nil {
		return err
	}
	return directory.RemoveUnusedBases(ctx, s.Store, s.storeKey)
}

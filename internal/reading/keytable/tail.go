package keytable

import (
	"bytes"

	"github.com/quirelog/quire/internal/ident"
)

// tail is what was appended and is not committed: the batches, their changes in
// order, and a hash table of those. Changes are numbered through, from 1. Nothing is
// taken out of the table: a number below first stands for none.
type tail struct {
	batches []flight
	changes []change
	first   int // the number of changes[0]
	// last has for each bucket its last change. Their count is a power of two.
	last []int
	// keys and room are the memory of the changes.
	keys []byte
	room []change
	// flights is that of the batches.
	flights []flight
}

// flight is a batch that is not committed.
type flight struct {
	base, end ident.Offset
	bytes     uint32
	clock     ident.Timestamp
	through   Place // what a control record in it says, see Emptied
	told      Place // the same, also in the log of a range that this one continues
	changes   int   // the number behind its last change
}

// change is what a record makes of its key.
type change struct {
	key    []byte
	at     ident.Position
	record spot
	entry  Entry
	before int // the number of the bucket's change before, or one that is committed
}

func newTail() tail { return tail{first: 1} }

// keptChanges bounds the changes whose memory an empty tail keeps, keyChunk that of their keys.
const (
	keptChanges = 1 << 10
	keyChunk    = 16 << 10
)

func (t *tail) bucket(at ident.Position) *int { return &t.last[int(at)&(len(t.last)-1)] }

func (t *tail) latest(key []byte, at ident.Position) (Entry, bool) {
	if len(t.changes) == 0 {
		return Entry{}, false
	}
	for n := *t.bucket(at); n >= t.first; {
		c := &t.changes[n-t.first]
		if c.at == at && bytes.Equal(c.key, key) {
			return c.entry, true
		}
		n = c.before
	}
	return Entry{}, false
}

// change keeps c with a copy of its key.
func (t *tail) change(c change) {
	key := c.key
	if len(t.changes) == cap(t.changes) {
		t.makeRoom()
	}
	if len(t.keys)+len(key) > cap(t.keys) {
		t.keys = make([]byte, 0, max(len(key), min(2*cap(t.keys), keyChunk)))
	}
	t.keys = append(t.keys, key...)
	c.key = t.keys[len(t.keys)-len(key):]
	t.changes = append(t.changes, c)
	t.link(len(t.changes) - 1)
}

// link makes a change the last of its bucket.
func (t *tail) link(i int) {
	c := &t.changes[i]
	last := t.bucket(c.at)
	c.before, *last = *last, t.first+i
}

// makeRoom moves the changes to the beginning of their memory, or to more of it.
func (t *tail) makeRoom() {
	if 2*len(t.changes) < len(t.room) {
		t.changes = append(t.room[:0], t.changes...)
		return
	}
	n := max(2*len(t.room), 1)
	t.room, t.last = make([]change, n), make([]int, 2*n)
	t.changes = append(t.room[:0], t.changes...)
	for i := range t.changes {
		t.link(i)
	}
}

// close ends a batch, to which the changes since the one before belong.
func (t *tail) close(f flight) {
	f.changes = t.first + len(t.changes)
	if len(t.batches) == 0 {
		t.batches = t.flights
	}
	grows := len(t.batches) == cap(t.batches)
	if t.batches = append(t.batches, f); grows && len(t.batches) <= keptChanges {
		t.flights = t.batches[:0]
	}
}

// pop takes the first batch out, with its changes. Those are valid until the next one.
func (t *tail) pop() (flight, []change) {
	f := t.batches[0]
	done := t.changes[:f.changes-t.first]
	t.batches, t.changes, t.first = t.batches[1:], t.changes[len(done):], f.changes
	if len(t.changes) == 0 {
		if len(t.room) > keptChanges {
			t.room, t.last = nil, nil
		}
		t.changes, t.keys = t.room[:0], t.keys[:0]
	}
	return f, done
}

// discard takes out the batches from an offset on.
func (t *tail) discard(from ident.Offset) {
	n := len(t.batches)
	for n > 0 && t.batches[n-1].base >= from {
		n--
	}
	t.batches = t.batches[:n]
	keep := t.first
	if n > 0 {
		keep = t.batches[n-1].changes
	}
	for i := len(t.changes) - 1; t.first+i >= keep; i-- {
		c := &t.changes[i]
		*t.bucket(c.at) = c.before
	}
	t.changes = t.changes[:keep-t.first]
}

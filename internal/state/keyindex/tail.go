package keyindex

import (
	"bytes"

	"github.com/quirelog/quire/internal/base/ident"
)

// tail holds the uncommitted batches and their changes to keys, in log order. Changes are numbered
// consecutively from 1, and a chained hash table finds the newest change of a key. Committing does not update
// the hash table: a lookup simply stops when it reaches the number of a committed change.
type tail struct {
	batches []pendingBatch
	changes []change
	first   int // sequence number of the oldest uncommitted change, changes[0]
	// last is the hash table of uncommitted changes to keys: for each bucket, it holds the sequence number of
	// the newest change. Its length is a power of two.
	last []int
	// keys and changeBuf are the reusable buffers that store the uncommitted changes and their keys.
	keys      []byte
	changeBuf []change
	// batchBuf is the reusable buffer that stores the list of uncommitted batches.
	batchBuf []pendingBatch
}

// pendingBatch describes an uncommitted batch.
type pendingBatch struct {
	base, end     ident.Offset
	bytes         uint32
	clock         ident.Timestamp
	through       Place // compaction progress stated by the batch, if it is in this range's own log
	copiedThrough Place // compaction progress stated by the batch, even in an ancestor's log
	evictions     int   // number of its records that are tombstones of evicted keys
	changes       int   // sequence number of the first change after this batch
}

// change is the effect of one record on its key.
type change struct {
	key    []byte
	at     ident.Position
	record recordPos
	entry  Entry
	prev   int // number of the previous change in the same bucket
}

func newTail() tail { return tail{first: 1} }

// keptChanges limits the capacity that the buffer of uncommitted changes keeps once it is empty. keyChunk
// limits the size of one allocation for their keys.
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
		n = c.prev
	}
	return Entry{}, false
}

// addChange appends c with a copy of its key.
func (t *tail) addChange(c change) {
	key := c.key
	if len(t.changes) == cap(t.changes) {
		t.grow()
	}
	if len(t.keys)+len(key) > cap(t.keys) {
		t.keys = make([]byte, 0, max(len(key), min(2*cap(t.keys), keyChunk)))
	}
	t.keys = append(t.keys, key...)
	c.key = t.keys[len(t.keys)-len(key):]
	t.changes = append(t.changes, c)
	t.link(len(t.changes) - 1)
}

// link inserts the i-th uncommitted change at the head of its hash bucket's chain.
func (t *tail) link(i int) {
	c := &t.changes[i]
	last := t.bucket(c.at)
	c.prev, *last = *last, t.first+i
}

// grow makes space for another change, by moving the changes to the front of their buffer or to a larger one.
func (t *tail) grow() {
	if 2*len(t.changes) < len(t.changeBuf) {
		t.changes = append(t.changeBuf[:0], t.changes...)
		return
	}
	n := max(2*len(t.changeBuf), 1)
	t.changeBuf, t.last = make([]change, n), make([]int, 2*n)
	t.changes = append(t.changeBuf[:0], t.changes...)
	for i := range t.changes {
		t.link(i)
	}
}

// finishBatch records an uncommitted batch, to which all key changes added since the previous batch belong.
func (t *tail) finishBatch(f pendingBatch) {
	f.changes = t.first + len(t.changes)
	if len(t.batches) == 0 {
		t.batches = t.batchBuf
	}
	grows := len(t.batches) == cap(t.batches)
	if t.batches = append(t.batches, f); grows && len(t.batches) <= keptChanges {
		t.batchBuf = t.batches[:0]
	}
}

// pop removes and returns the oldest batch and its changes. They are valid until the next addChange.
func (t *tail) pop() (pendingBatch, []change) {
	f := t.batches[0]
	done := t.changes[:f.changes-t.first]
	t.batches, t.changes, t.first = t.batches[1:], t.changes[len(done):], f.changes
	if len(t.changes) == 0 {
		if len(t.changeBuf) > keptChanges {
			t.changeBuf, t.last = nil, nil
		}
		t.changes, t.keys = t.changeBuf[:0], t.keys[:0]
	}
	return f, done
}

// discard removes the batches that start at or after the given offset.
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
		*t.bucket(c.at) = c.prev
	}
	t.changes = t.changes[:keep-t.first]
}

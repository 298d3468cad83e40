package producers

import (
	"encoding/binary"
	"iter"
	"math/bits"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
)

// idEntry is a message ID with the result of the write that carried it. It takes 48 bytes.
type idEntry struct {
	id     MessageID
	at     ident.Timestamp
	epoch  ident.Epoch
	offset ident.Offset
	sum    int64
}

// idTable is a set of message IDs in arrival order. The zero value is empty.
//
// IDs expire in the order in which they arrive, so the entries live in a ring. A hash index with
// linear probing and two 4-byte slots per ring position finds them. A full table therefore costs
// 56 bytes per ID and holds no pointers for the garbage collector to scan; a Go map with a
// separate queue takes more than twice as much.
type idTable struct {
	ring        []idEntry // its length is zero or a power of two
	head, count int
	// index is a hash table over the ring buffer of message IDs. A free slot is zero. In a used slot, the low
	// positionBits bits hold a ring position plus one, and the other bits hold part of the ID's hash, so that
	// most probes need not read the ring. If an ID was written again after it expired, only its newest entry is
	// indexed.
	index []uint32
	// uncommitted is how many of the newest entries may still be truncated from this range's log. Entries from
	// a snapshot or a parent range are committed.
	uncommitted int
	// droppedUntil is the time of the newest entry that was evicted because the table was full.
	droppedUntil ident.Timestamp
}

const (
	positionBits = 21 // enough for MaxMessages + 1
	positionMask = 1<<positionBits - 1
	minRing      = 8
)

func (id *MessageID) hash() uint64 {
	return (binary.BigEndian.Uint64(id[:8]) ^ binary.LittleEndian.Uint64(id[8:])) * 0x9e3779b97f4a7c15
}

// locate returns the first hash table slot to probe for a message ID, and the bits of the ID's hash that are
// stored in its slot.
func (t *idTable) locate(id *MessageID) (slot int, tag uint32) {
	h := id.hash()
	return int(h >> (bits.LeadingZeros64(uint64(len(t.index))) + 1)), uint32(h) &^ positionMask
}

// probe returns the slot that indexes id, or else the free slot where it belongs.
func (t *idTable) probe(id *MessageID) (slot int, tag uint32) {
	slot, tag = t.locate(id)
	for ; ; slot = (slot + 1) & (len(t.index) - 1) {
		v := t.index[slot]
		if v == 0 || v&^positionMask == tag && t.ring[v&positionMask-1].id == *id {
			return slot, tag
		}
	}
}

// find returns the entry of an ID, or nil if there is none that was written after the given time. The entry is
// valid until the table changes.
func (t *idTable) find(id MessageID, since ident.Timestamp) *idEntry {
	if t.count == 0 {
		return nil
	}
	slot, _ := t.probe(&id)
	if v := t.index[slot]; v != 0 && t.ring[v&positionMask-1].at > since {
		return &t.ring[v&positionMask-1]
	}
	return nil
}

// position returns where the i-th oldest entry is in the ring.
func (t *idTable) position(i int) int { return (t.head + i) & (len(t.ring) - 1) }

func (t *idTable) nth(i int) *idEntry { return &t.ring[t.position(i)] }

// all iterates over the entries, oldest first.
func (t *idTable) all() iter.Seq[*idEntry] {
	return func(yield func(*idEntry) bool) {
		for i := range t.count {
			if !yield(t.nth(i)) {
				return
			}
		}
	}
}

// push adds a committed entry. If the table already has limit entries, it evicts the oldest.
func (t *idTable) push(e *idEntry, limit int) {
	if t.count >= limit {
		t.droppedUntil = max(t.droppedUntil, t.nth(0).at)
		t.popOldest()
	}
	if t.count == len(t.ring) {
		t.resize(t.count + 1)
	}
	p := t.position(t.count)
	t.ring[p] = *e
	t.count++
	slot, tag := t.probe(&e.id)
	t.index[slot] = tag | uint32(p+1)
}

// add inserts an entry that was just appended to the range's log. If the table already has limit entries, it
// evicts the oldest.
func (t *idTable) add(e *idEntry, limit int) {
	t.push(e, limit)
	t.uncommitted++
}

// resize moves the entries into the smallest ring that holds n of them.
func (t *idTable) resize(n int) {
	old := *t
	t.ring, t.index, t.head, t.count = nil, nil, 0, 0
	if n == 0 {
		return
	}
	size := max(minRing, 1<<bits.Len(uint(n-1)))
	t.ring, t.index = make([]idEntry, size), make([]uint32, 2*size)
	for e := range old.all() {
		t.push(e, size)
	}
}

// shrink moves the newest entries into a ring of the given size, and evicts the others.
func (t *idTable) shrink(size int) {
	if excess := t.count - size; excess > 0 {
		t.droppedUntil = max(t.droppedUntil, t.nth(excess-1).at)
		t.head, t.count, t.uncommitted = t.position(excess), size, min(t.uncommitted, size)
	}
	t.resize(size)
}

// unindex removes the entry at a ring position from the index. It shifts later slots of the probe
// sequence back, so that the index needs no tombstones.
func (t *idTable) unindex(p int) {
	free, _ := t.probe(&t.ring[p].id)
	if int(t.index[free]&positionMask) != p+1 {
		return // the index points to a newer entry with the same ID
	}
	mask := len(t.index) - 1
	for slot := (free + 1) & mask; t.index[slot] != 0; slot = (slot + 1) & mask {
		home, _ := t.locate(&t.ring[t.index[slot]&positionMask-1].id)
		if (slot-home)&mask >= (slot-free)&mask {
			t.index[free], free = t.index[slot], slot
		}
	}
	t.index[free] = 0
}

func (t *idTable) popOldest() {
	t.unindex(t.head)
	t.head, t.count = t.position(1), t.count-1
	t.uncommitted = min(t.uncommitted, t.count)
}

// expire removes the entries written at or before the given time, and shrinks the table once three quarters of
// it are unused.
func (t *idTable) expire(since ident.Timestamp) {
	if t.count > 0 && t.nth(t.count-1).at <= since {
		*t = idTable{droppedUntil: t.droppedUntil}
	}
	for t.count > 0 && t.nth(0).at <= since {
		t.popOldest()
	}
	if len(t.ring) > minRing && t.count < len(t.ring)/4 {
		t.resize(2 * t.count)
	}
}

// discard removes the message IDs of the records at or after an offset, which were truncated from this range's
// log.
func (t *idTable) discard(from ident.Offset) {
	for t.uncommitted > 0 && t.nth(t.count-1).offset >= from {
		t.unindex(t.position(t.count - 1))
		t.count--
		t.uncommitted--
	}
}

// within returns a copy with only the IDs whose records may belong to a key range.
func (t *idTable) within(keyRange keyspace.KeyRange) idTable {
	child := idTable{droppedUntil: t.droppedUntil}
	for e := range t.all() {
		if e.id.mayBelongTo(keyRange) {
			child.push(e, MaxMessages)
		}
	}
	return child
}

// mergeTables returns the newest limit IDs of two tables.
func mergeTables(a, b *idTable, limit int) idTable {
	merged := idTable{droppedUntil: max(a.droppedUntil, b.droppedUntil)}
	merged.resize(min(a.count+b.count, limit))
	for i, j := 0, 0; i < a.count || j < b.count; {
		var e *idEntry
		if j == b.count || i < a.count && a.nth(i).at <= b.nth(j).at {
			e, i = a.nth(i), i+1
		} else {
			e, j = b.nth(j), j+1
		}
		if merged.find(e.id, e.at-1) == nil { // skip an ID that both tables inherited from one parent
			merged.push(e, limit)
		}
	}
	return merged
}

// windowStart returns the newest time that is outside a window ending at now.
func windowStart(now ident.Timestamp, window time.Duration) ident.Timestamp {
	return now - ident.Timestamp(window.Microseconds())
}

// shortWindow returns the effective deduplication window if entries were evicted early, and zero if the full
// window is still covered. droppedUntil is the time of the newest evicted entry.
func shortWindow(droppedUntil, now ident.Timestamp, window time.Duration) time.Duration {
	if droppedUntil == 0 || droppedUntil <= windowStart(now, window) {
		return 0
	}
	return max(now.Sub(droppedUntil), time.Microsecond)
}

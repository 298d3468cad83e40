package kafkatxn

import (
	"bytes"
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
)

// The limits of a Partition.
const (
	// MaxSpans is the value of CountedSpans from which begins must wait. The transactions that are open by then may add theirs.
	MaxSpans = 10_000
	// MaxOpen limits the open transactions.
	MaxOpen = 10_000
	// maxEnded limits the producers without an open transaction. Beyond it, the older half is forgotten.
	maxEnded = 10_000
)

// The memory of a span, and of a producer without its name.
const spanBytes, producerBytes = 32, 192

// Producer is what a partition knows of one transactional producer. Txn.Name is empty unless the transaction is open.
type Producer struct {
	Part
	// Since is the log time of the begin or the marker.
	Since ident.Timestamp
	// First and End are the Kafka offsets that enclose the records of the open transaction, or -1 if there are none.
	First, End int64
}

func (p *Producer) hasRecords() bool { return p.Open && p.First >= 0 }

// ProducerStatus is a Producer with its latest batch, for operators.
type ProducerStatus struct {
	Producer
	// LastSequence is the number of the last record in the current epoch, or -1. LastTime is the time of the last batch or step.
	LastSequence int32
	LastTime     ident.Timestamp
}

// Partition holds the transactions of one partition (X10). It is derived from the log, including its uncommitted end, so that writes can
// follow a begin at once. A marker reaches the View only once it is committed. The zero value is empty. It is not safe for concurrent use.
type Partition struct {
	producers       map[batch.ProducerID]Producer
	open, nameBytes int
	// nextExpiry is the least argument for which Expire scans the producers.
	nextExpiry ident.Timestamp
	// firsts holds, in ascending order, the first offset of each transaction that has no committed marker.
	firsts []int64
	// spans has the transactions whose abort is committed. removed is the number of those whose records are known to be gone.
	spans   Spans
	removed int
	// uncommitted lists the changes that Discard may undo, in log order.
	uncommitted []partitionChange
}

// partitionChange is a step or a write at an offset of the range's log.
type partitionChange struct {
	at     ident.Offset
	id     batch.ProducerID
	before Producer
	// ended is the marker that the change has applied to the records of before, or zero.
	ended Step
	// isFirst is set for a transaction's first write.
	isFirst bool
}

func (c *partitionChange) span() Span { return Span{c.id, c.before.First, c.before.End} }

// Empty reports whether the partition has nothing to remember.
func (x *Partition) Empty() bool { return len(x.producers)+x.spans.Len()+len(x.uncommitted) == 0 }

// Len returns the number of producers.
func (x *Partition) Len() int { return len(x.producers) }

// Open returns the number of open transactions.
func (x *Partition) Open() int { return x.open }

// Spans returns the transactions whose abort is committed.
func (x *Partition) Spans() Spans { return x.spans }

// CountedSpans returns the number of spans that count towards MaxSpans. Those that only wait to be forgotten are exempt, but no more
// than MaxSpans of them, so that a high rate of aborts cannot exhaust the memory.
func (x *Partition) CountedSpans() int { return x.spans.Len() - min(x.removed, MaxSpans) }

// Bytes returns the approximate size in memory.
func (x *Partition) Bytes() int64 {
	return int64(len(x.producers)*producerBytes + x.nameBytes + x.spans.Len()*spanBytes)
}

// Producer returns the state of a producer, which is zero for an unknown one.
func (x *Partition) Producer(id batch.ProducerID) Producer { return x.producers[id] }

// IDs returns the producers with an open transaction, and then the others if ended is set. The one that holds the stable offset is first.
func (x *Partition) IDs(ended bool) (ids []batch.ProducerID) {
	for id, p := range x.producers {
		if p.Open || ended {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(a, b batch.ProducerID) int {
		p, q := x.producers[a], x.producers[b]
		return cmp.Or(cmp.Compare(p.rank(), q.rank()), cmp.Compare(p.Since, q.Since), bytes.Compare(a[:], b[:]))
	})
	return ids
}

func (p *Producer) rank() int64 {
	switch {
	case p.hasRecords():
		return p.First
	case p.Open:
		return math.MaxInt64 - 1
	}
	return math.MaxInt64
}

// Changes reports whether a step has any effect. Only such steps are logged.
func (x *Partition) Changes(s *PartitionStep) bool {
	before := x.producers[s.ID].Part
	next, _ := before.Apply(s.Txn, s.Step)
	return next != before
}

// Apply applies a step that was logged at an offset.
func (x *Partition) Apply(s *PartitionStep, at ident.Offset, now ident.Timestamp) {
	c := partitionChange{at: at, id: s.ID, before: x.producers[s.ID]}
	part := c.before.Part
	if !part.Open {
		part = Part{} // the leader may have forgotten it, and a replay must get the same result
	}
	next, ended := part.Apply(s.Txn, s.Step)
	if next == part {
		return
	}
	if c.before.hasRecords() {
		c.ended = ended
	}
	if !next.Open {
		next.Txn.Name = Name{}
	}
	x.uncommitted = append(x.uncommitted, c)
	if x.set(s.ID, Producer{next, now, -1, -1}); len(x.producers)-x.open > maxEnded {
		x.forgetOlderHalf()
	}
}

// Write adds a batch that was logged at an offset to its producer's open transaction. first and end are its Kafka offsets.
func (x *Partition) Write(id batch.ProducerID, first, end int64, at ident.Offset) {
	p := x.producers[id]
	if !p.Open {
		// No leader appends such a batch, so the log has lost its begin, and maybe other records of the transaction.
		x.spans = x.spans.with(Span{id, first, end})
		return
	}
	x.uncommitted = append(x.uncommitted, partitionChange{at: at, id: id, before: p, isFirst: !p.hasRecords()})
	if !p.hasRecords() {
		p.First, x.firsts = first, append(x.firsts, first)
	}
	p.End = end
	x.producers[id] = p
}

// set replaces a producer. The zero value removes it.
func (x *Partition) set(id batch.ProducerID, p Producer) {
	x.count(x.producers[id].Part, -1)
	x.count(p.Part, +1)
	if p == (Producer{}) {
		delete(x.producers, id)
		return
	}
	if x.producers == nil {
		x.producers = map[batch.ProducerID]Producer{}
	}
	x.producers[id], x.nextExpiry = p, min(x.nextExpiry, p.Since)
}

func (x *Partition) count(p Part, sign int) {
	if p.Open {
		x.open += sign
		x.nameBytes += sign * (len(p.Txn.Tenant) + len(p.Txn.Identity) + len(p.Txn.ID))
	}
}

// Commit notes that the log is committed up to an offset.
func (x *Partition) Commit(end ident.Offset) {
	n := 0
	for ; n < len(x.uncommitted) && x.uncommitted[n].at < end; n++ {
		c := &x.uncommitted[n]
		if c.ended == 0 {
			continue
		}
		i := slices.Index(x.firsts, c.before.First)
		if x.firsts = slices.Delete(x.firsts, i, i+1); c.ended == Abort {
			x.spans = x.spans.with(c.span())
		}
	}
	x.uncommitted = slices.Delete(x.uncommitted, 0, n)
}

// Discard undoes the changes from an offset on, which the log has dropped before they committed.
func (x *Partition) Discard(from ident.Offset) {
	for n := len(x.uncommitted); n > 0 && x.uncommitted[n-1].at >= from; n-- {
		c := &x.uncommitted[n-1]
		if x.set(c.id, c.before); c.isFirst {
			x.firsts = x.firsts[:len(x.firsts)-1]
		}
		x.uncommitted = x.uncommitted[:n-1]
	}
}

// View returns the view without its Removals. end is the Kafka offset of the log offset that was last passed to Commit.
func (x *Partition) View(end int64) View {
	v := View{End: end, Stable: end, Spans: x.spans}
	if len(x.firsts) > 0 {
		v.Stable = min(end, x.firsts[0])
	}
	return v
}

// Heir returns a copy for the range that continues the partition after a split, by which all changes are committed (G3).
func (x *Partition) Heir() Partition {
	heir := *x
	heir.producers, heir.firsts, heir.uncommitted = maps.Clone(x.producers), slices.Clone(x.firsts), slices.Clone(x.uncommitted)
	heir.Commit(math.MaxInt64)
	return heir
}

// NoteRemovedSpans updates CountedSpans for the spans whose records are gone, and reports whether there are any.
func (x *Partition) NoteRemovedSpans(gone func(Span) bool) bool {
	x.removed = 0
	for _, s := range x.spans.All() {
		if gone(s) {
			x.removed++
		}
	}
	return x.removed > 0
}

// ForgetSpans drops the spans whose records are gone. All others count until the next NoteRemovedSpans.
func (x *Partition) ForgetSpans(gone func(Span) bool) { x.spans, x.removed = x.spans.Without(gone), 0 }

// Expire forgets the producers whose transaction had ended by a time. To save scans, it may keep them for a minute longer.
func (x *Partition) Expire(by ident.Timestamp) {
	if len(x.producers) > x.open && by >= x.nextExpiry {
		x.forgetEnded(by)
		x.nextExpiry = by.Add(time.Minute)
	}
}

func (x *Partition) forgetOlderHalf() {
	var times []ident.Timestamp
	for _, p := range x.producers {
		if !p.Open {
			times = append(times, p.Since)
		}
	}
	slices.Sort(times)
	x.forgetEnded(times[len(times)/2])
}

func (x *Partition) forgetEnded(by ident.Timestamp) {
	before := len(x.producers)
	maps.DeleteFunc(x.producers, func(_ batch.ProducerID, p Producer) bool { return !p.Open && p.Since <= by })
	if len(x.producers) < before { // maps and slices do not shrink by themselves
		x.producers = maps.Collect(maps.All(x.producers))
		x.firsts, x.uncommitted = slices.Clone(x.firsts), slices.Clone(x.uncommitted)
	}
}

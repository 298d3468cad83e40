package schedule

import (
	"slices"

	"github.com/quirelog/quire/internal/base/deltalist"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// RunID identifies a run. It is never zero, and never used twice, so a late write or delete of a page affects no other run.
type RunID uint64

// NewRunID returns the ID for a run that the given shard of a queue writes to the given store. Both must be below 256.
func NewRunID(shard, store int, random uint64) RunID {
	return RunID(shard)<<56 | RunID(store)<<48 | RunID(max(random>>16, 1))
}

// Shard returns the shard that has written the run, and that deletes it.
func (id RunID) Shard() int { return int(id >> 56) }

// Store returns the number of the store that has the run's pages.
func (id RunID) Store() int { return int(byte(id >> 48)) }

// Run is the part of a run that has not been taken: the entries from a cursor to an end, except those that were removed.
// The end is that of the run unless a page was unreadable, which divides the run into two values with the same ID.
type Run struct {
	id RunID
	// pages holds the number of pages in each table. That of byDue is the page before which this part ends.
	pages [tables]uint32
	// page is the page that has the entry at next. end is exclusive.
	page      uint32
	next, end Position
	// from and to count the entries of the whole run that precede next and end.
	from, to Counts
	// entryBytes is the average size of an entry in all tables.
	entryBytes uint64
	// removed lists, in order, the entries between next and end that have left the schedule, and gone counts them.
	removed deltalist.List[removal]
	gone    Counts
	// lows holds the lowest place in each range of the log, in order, among the entries that a trim can remove.
	lows []keyindex.Place
	// share is set in a run that several shards have inherited. position is not stored; see Manifest.SharedBy.
	share    Share
	position func(keyindex.Place, uint64) ident.Position

	// err is why the page at the cursor could not be read, and retryAt is when to try again. They are not stored.
	err     error
	retryAt ident.Timestamp
}

type removal struct {
	Position
	kind Kind
}

func (x removal) Compare(other removal) int { return x.Position.Compare(other.Position) }

func (x removal) AppendAfter(b []byte, prev removal) []byte {
	return append(appendPosition(b, x.Position, prev.Position), byte(x.kind))
}

// Share selects the keys of one shard of a queue, by the most significant byte of their hashes or positions. The zero value
// selects all.
type Share struct {
	// First is the lowest byte, and Width is the number of bytes.
	First, Width uint8
}

func (s Share) contains(key uint64) bool { return s.Width == 0 || uint8(key>>56)-s.First < s.Width }

// estimate returns how many of the counted entries probably belong to s.
func (s Share) estimate(c Counts) Counts {
	for k := 0; k < len(c) && s.Width > 0; k++ {
		c[k] = (c[k]*uint64(s.Width) + 255) / 256
	}
	return c
}

// left counts the entries of r, including those of other shards.
func (r *Run) left() Counts { return r.to.minus(r.from).minus(r.gone) }

func (r *Run) bytes() uint64 { return r.to.minus(r.from).Total() * r.entryBytes }

func (r *Run) isRemoved(at Position) bool {
	_, found := r.removed.Find(removal{Position: at})
	return found
}

// passRemovals drops the removed entries before a position from the list, and returns their counts.
func (r *Run) passRemovals(to Position) (passed Counts) {
	var below deltalist.List[removal]
	below, r.removed = r.removed.Split(removal{Position: to})
	for x := range below.All() {
		passed[x.kind]++
	}
	r.gone = r.gone.minus(passed)
	return passed
}

// has reports whether e, an entry of the run, is still in this part of it.
func (r *Run) has(e *Entry) bool {
	if e.before(r.next) || !e.before(r.end) || !r.inShare(e) {
		return false
	}
	return !r.isRemoved(e.Position)
}

func (r *Run) inShare(e *Entry) bool {
	if r.position != nil {
		return r.share.contains(uint64(r.position(e.Place, e.Key)))
	}
	return r.share.contains(e.Key)
}

// Remove takes e, an entry that the run was written with, out of it. Copies of r are not affected.
func (r *Run) Remove(e *Entry) {
	if r.has(e) {
		r.removed = r.removed.With(removal{e.Position, e.Kind})
		r.gone[e.Kind]++
	}
}

// startsWithRemoved reports whether the cursor is at a removed entry, so that next is not the earliest due time.
func (r *Run) startsWithRemoved() bool {
	first, ok := r.removed.First()
	return ok && first.Position == r.next
}

// wakeAt returns when Take has work to do in r.
func (r *Run) wakeAt() ident.Timestamp {
	if r.startsWithRemoved() {
		return max(r.retryAt, 1)
	}
	return max(r.retryAt, r.next.Due, 1)
}

func (r *Run) pageID(t table, number uint32) PageID {
	return PageID{Run: r.id, table: t, number: number}
}

func (r *Run) needs(id PageID) bool {
	return r.id == id.Run && (id.table != byDue || r.page <= id.number && id.number < r.pages[byDue])
}

// firstPage returns the first page of a table that can have entries of r.
func (r *Run) firstPage(t table) uint32 {
	if t == byDue {
		return r.page
	}
	return 0
}

// moveTo moves the cursor forward to row i of p, which is the given page of byDue.
func (r *Run) moveTo(number uint32, p *Page, i int) {
	r.page, r.next, r.from = number, p.rows[i].Position, p.countBefore(i)
	r.passRemovals(r.next)
}

// splitAt returns the parts of r before and from p, which is the given page of byDue.
func (r *Run) splitAt(number uint32, p *Page) (front, back Run) {
	front, back = *r, *r
	back.moveTo(number, p, 0)
	back.err, back.retryAt = nil, 0
	front.pages[byDue], front.end, front.to = number, back.next, back.from
	front.removed, _ = r.removed.Split(removal{Position: back.next})
	front.gone = r.gone.minus(back.gone)
	return front, back
}

// hasTrimmed reports whether a trim has removed a record that r was written with. trimmed may be nil.
func (r *Run) hasTrimmed(trimmed func(keyindex.Place) bool) bool {
	return trimmed != nil && slices.ContainsFunc(r.lows, trimmed)
}

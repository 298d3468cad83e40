package schedule

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/quirelog/quire/internal/base/deltalist"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// Manifest lists the runs of a schedule. It is immutable, so a copy can be read without a lock. The zero value is an empty
// schedule.
type Manifest struct {
	runs []Run
	// The other fields are derived from runs. A queue needs them for each claim.
	counts    Counts
	wakeAt    ident.Timestamp
	holdsKeys bool
	stale     bool
}

// newManifest takes ownership of runs, and drops those that are empty.
func newManifest(runs []Run) (m Manifest) {
	for i := range runs {
		r := &runs[i]
		left := r.left()
		if left.Total() == 0 {
			continue
		}
		if len(m.runs) == 0 || r.wakeAt() < m.wakeAt {
			m.wakeAt = r.wakeAt()
		}
		m.counts, m.holdsKeys = m.counts.plus(r.share.estimate(left)), m.holdsKeys || r.pages[byKey] > 0
		m.stale = m.stale || r.startsWithRemoved() && r.err == nil
		m.runs = append(runs[:len(m.runs)], *r)
	}
	return m
}

// With returns the schedule with a further run.
func (m Manifest) With(r Run) Manifest { return newManifest(append(slices.Clip(m.runs), r)) }

// Edit is a change to a manifest. The zero value changes nothing.
type Edit struct {
	// runs replaces the first base runs.
	base int
	runs []Run
}

// edit returns an Edit whose runs the caller may modify.
func (m Manifest) edit() Edit { return Edit{len(m.runs), slices.Clone(m.runs)} }

// Apply returns the schedule after e. m must be the manifest that e came from, or that with further runs.
func (m Manifest) Apply(e Edit) Manifest { return newManifest(slices.Concat(e.runs, m.runs[e.base:])) }

// Narrow returns the schedule of one shard of a queue that is being sharded by key. All shards read the same runs until
// a merge has given each its own.
func (m Manifest) Narrow(s Share) Manifest {
	runs := slices.Clone(m.runs)
	for i := range runs {
		runs[i].share = s
	}
	return newManifest(runs)
}

// SharedBy returns a schedule whose inherited runs select their entries by the given function of an entry's place and key,
// instead of by the key. It must be called again after decoding.
func (m Manifest) SharedBy(position func(keyindex.Place, uint64) ident.Position) Manifest {
	m.runs = slices.Clone(m.runs)
	for i := range m.runs {
		m.runs[i].position = position
	}
	return m
}

// Runs returns the number of runs.
func (m Manifest) Runs() int { return len(m.runs) }

// Counts returns the number of entries, whether they are due or not.
func (m Manifest) Counts() Counts { return m.counts }

// Exact reports whether Counts is exact. It is an estimate after Narrow, until the inherited runs are rewritten.
func (m Manifest) Exact() bool {
	return !slices.ContainsFunc(m.runs, func(r Run) bool { return r.share != Share{} })
}

// HoldsKeys reports whether any entry may have HoldsKey set.
func (m Manifest) HoldsKeys() bool { return m.holdsKeys }

// WakeAt returns the earliest time at which Take has work to do, or 0 if the schedule is empty.
func (m Manifest) WakeAt() ident.Timestamp { return m.wakeAt }

// Stale reports whether a Take would move a cursor past a removed entry. Until then, OldestDue ignores that run.
func (m Manifest) Stale() bool { return m.stale }

// OldestDue returns the earliest due time of any entry, or 0 if there is none.
func (m Manifest) OldestDue() (due ident.Timestamp) {
	for i := range m.runs {
		if r := &m.runs[i]; !r.startsWithRemoved() && (due == 0 || r.next.Due < due) {
			due = r.next.Due
		}
	}
	return due
}

// EstimateDue returns how many entries are due at the given time, without reading a page. It assumes that the due times
// within a run are spread evenly; see CountDue.
func (m Manifest) EstimateDue(now ident.Timestamp) (due Counts, exact bool) {
	exact = m.Exact()
	for i := range m.runs {
		r := &m.runs[i]
		if now < r.next.Due {
			continue
		}
		c := r.share.estimate(r.left())
		if now < r.end.Due {
			exact = false
			for k := range c {
				c[k] = uint64(math.Ceil(float64(c[k]) * float64(now-r.next.Due+1) / float64(r.end.Due-r.next.Due+1)))
			}
		}
		due = due.plus(c)
	}
	return due, exact
}

// Unreadable returns the number of entries that wait behind a page that Take could not read, and one of the errors.
func (m Manifest) Unreadable() (entries uint64, err error) {
	for i := range m.runs {
		if r := &m.runs[i]; r.err != nil {
			entries, err = entries+r.share.estimate(r.left()).Total(), r.err
		}
	}
	return entries, err
}

// Needs reports whether the schedule may still read the page. It does not know which payloads of taken entries the queue
// needs.
func (m Manifest) Needs(id PageID) bool {
	for i := range m.runs {
		if m.runs[i].needs(id) {
			return true
		}
	}
	return false
}

// Append appends the encoding of m to b.
func (m Manifest) Append(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(m.runs)))
	for i := range m.runs {
		b = m.runs[i].append(b)
	}
	return b
}

// DecodeManifest decodes the result of Manifest.Append from the front of in.
func DecodeManifest(in *varint.Scanner) (Manifest, error) {
	var runs []Run
	for n := in.Uvarint(); n > 0 && !in.Bad; n-- {
		runs = append(runs, decodeRun(in))
	}
	if in.Bad {
		return Manifest{}, fmt.Errorf("%w: the list of runs is truncated or invalid", ErrCorrupt)
	}
	return newManifest(runs), nil
}

func (r *Run) append(b []byte) []byte {
	b = append(binary.LittleEndian.AppendUint64(b, uint64(r.id)), r.share.First, r.share.Width)
	for _, n := range r.pages {
		b = binary.AppendUvarint(b, uint64(n))
	}
	b = binary.AppendUvarint(b, r.entryBytes)
	b = binary.AppendUvarint(b, uint64(len(r.lows)))
	for _, p := range r.lows {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(p.Range)), uint64(p.Offset))
	}
	b = appendCounts(appendPosition(b, r.end, Position{}), r.to)
	b = appendCounts(appendPosition(binary.AppendUvarint(b, uint64(r.page)), r.next, r.end), r.from)
	return r.removed.Append(binary.AppendUvarint(b, uint64(r.removed.Len())), removal{Position: r.next})
}

func decodeRun(in *varint.Scanner) (r Run) {
	r.id = RunID(decodeUint64(in))
	if share := in.Take(2); share != nil {
		r.share = Share{share[0], share[1]}
	}
	for t := range r.pages {
		r.pages[t] = uint32(decodeAtMost(in, math.MaxUint32))
	}
	r.entryBytes = decodeAtMost(in, 2*maxPayloadBytes)
	for n := in.Uvarint(); n > 0 && !in.Bad; n-- {
		r.lows = append(r.lows, keyindex.Place{Range: ident.RangeID(in.Uvarint()), Offset: ident.Offset(in.Uvarint())})
	}
	r.end, r.to = decodePosition(in, Position{}), decodeCounts(in)
	r.page, r.next, r.from = uint32(decodeAtMost(in, math.MaxUint32)), decodePosition(in, r.end), decodeCounts(in)
	var removed []removal
	prev := r.next
	for n := in.Uvarint(); n > 0 && !in.Bad; n-- {
		prev = decodePosition(in, prev)
		kind := Kind(decodeAtMost(in, uint64(kinds-1)))
		removed = append(removed, removal{prev, kind})
		r.gone[kind]++
	}
	r.removed, in.Bad = deltalist.Of(removed), in.Bad || !r.valid(removed)
	return r
}

func (r *Run) valid(removed []removal) bool {
	used := r.from.plus(r.gone)
	for i, x := range removed {
		if x.before(r.next) || !x.before(r.end) || i > 0 && !removed[i-1].before(x.Position) {
			return false
		}
	}
	return r.id != 0 && r.page < r.pages[byDue] && r.next.before(r.end) && used.minus(r.to) == Counts{} && used != r.to
}

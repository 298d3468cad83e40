package producers

import (
	"encoding/binary"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
)

// Place is the result of appending a record: its location, its append time and, for a delta, the resulting sum.
// It includes the range because a child also deduplicates records that its parents appended.
type Place struct {
	Range      ident.RangeID
	Epoch      ident.Epoch
	Offset     ident.Offset
	AppendTime ident.Timestamp
	Sum        int64
}

// run is a non-empty series of consecutive sequence numbers from one batch, with consecutive offsets and equal
// sums.
type run struct {
	first uint64
	count uint64
	place Place // location of the first record
}

func (r *run) end() uint64 { return r.first + r.count - 1 }

// at returns the log location of the record with the given sequence number, which must be one of the
// consecutive numbers in r.
func (r *run) at(sequence uint64) Place {
	p := r.place
	p.Offset += ident.Offset(sequence - r.first)
	return p
}

// follows reports whether the records in r directly continue those in l, so that both can be stored as one run
// of consecutive sequence numbers.
func (r *run) follows(l *run) bool {
	return r.first == l.end()+1 && r.place == l.at(r.first)
}

// from returns r without the sequence numbers below the given one.
func (r *run) from(sequence uint64) run {
	return run{sequence, r.end() - sequence + 1, r.at(sequence)}
}

// set is an encoded set of sequence numbers with their locations, as described in FORMAT.md: maximal runs in
// ascending order. It stays encoded in memory because that takes a twentieth of the space, and because
// MaxWindow limits the encoded size.
type set []byte

// These flags state which optional fields an encoded run of sequence numbers has. They are stored in the low
// bits of the run's length.
const (
	newRangeEpoch = 1 << iota // range and epoch follow
	newOffset                 // an offset is encoded, because the records do not directly follow the previous ones
	newTime                   // the append time follows
	newSum                    // the sum follows
	runBits       = iota
	// runBitsV1 is the number of flag bits per run of sequence numbers in format version 1, which had no flag
	// for counter sums.
	runBitsV1 = runBits - 1
)

// appendRuns appends the encoding of runs of sequence numbers to b. Each run is delta-encoded against the
// previous one, and the first against the given sequence number and log location. For a new set, pass the
// producer's low watermark and a zero Place. To extend a set, pass its highest sequence number and the log
// location after that record.
func appendRuns(b []byte, floor uint64, expect Place, runs []run) set {
	for i := range runs {
		r := &runs[i]
		var flags uint64
		if r.place.Range != expect.Range || r.place.Epoch != expect.Epoch {
			flags |= newRangeEpoch
		}
		if r.place.Offset != expect.Offset {
			flags |= newOffset
		}
		if r.place.AppendTime != expect.AppendTime {
			flags |= newTime
		}
		if r.place.Sum != expect.Sum {
			flags |= newSum
		}
		b = binary.AppendUvarint(b, r.first-floor-1)
		b = binary.AppendUvarint(b, (r.count-1)<<runBits|flags)
		if flags&newRangeEpoch != 0 {
			b = varint.AppendDifference(b, uint64(r.place.Range), uint64(expect.Range))
			b = varint.AppendDifference(b, uint64(r.place.Epoch), uint64(expect.Epoch))
		}
		if flags&newOffset != 0 {
			b = varint.AppendDifference(b, uint64(r.place.Offset), uint64(expect.Offset))
		}
		if flags&newTime != 0 {
			b = varint.AppendDifference(b, uint64(r.place.AppendTime), uint64(expect.AppendTime))
		}
		if flags&newSum != 0 {
			b = varint.AppendDifference(b, uint64(r.place.Sum), uint64(expect.Sum))
		}
		floor, expect = r.end(), r.at(r.end()+1)
	}
	return b
}

// decode expands an encoded set of sequence numbers into runs of consecutive numbers. It panics if the encoding
// is invalid.
func (b set) decode(floor uint64) []run {
	runs, ok := b.parse(floor, runBits)
	if !ok {
		panic("producers: malformed in-memory sequence set")
	}
	return runs
}

// parse decodes a set of sequence numbers whose runs have the given number of flag bits. It returns false
// unless the encoding is exactly what appendRuns writes.
func (b set) parse(floor uint64, bits uint) ([]run, bool) {
	runs := make([]run, 0, len(b)/2) // a run of sequence numbers takes at least two bytes
	for w := (runScanner{in: varint.Scanner{Rest: b}, bits: bits, floor: floor}); ; {
		more, ok := w.next()
		if !ok || !more {
			return runs, ok
		}
		runs = append(runs, w.run)
	}
}

// above removes, in place, the sequence numbers at or below the producer's new low watermark, which must be
// below the highest number in the set. Only the first remaining run is re-encoded.
func (b set) above(floor, higher uint64) set {
	for w := (runScanner{in: varint.Scanner{Rest: b}, bits: runBits, floor: floor}); ; {
		if more, ok := w.next(); !ok || !more {
			panic("producers: malformed in-memory sequence set")
		}
		if w.run.end() > higher {
			first := w.run
			if first.first <= higher {
				first = first.from(higher + 1)
			}
			var room [firstRunBytes + runBytes]byte
			return slices.Replace(b, 0, len(b)-len(w.in.Rest), appendRuns(room[:0], higher, Place{}, []run{first})...)
		}
	}
}

// runScanner decodes a set of sequence numbers, one run of consecutive numbers at a time.
type runScanner struct {
	in     varint.Scanner
	bits   uint   // how many low bits of a run's encoded length are flags
	floor  uint64 // the sequence number that the next run is relative to
	expect Place
	some   bool
	run    run
}

// next decodes the next run of consecutive sequence numbers. ok is false if the encoding is malformed or not
// canonical.
func (w *runScanner) next() (more, ok bool) {
	if len(w.in.Rest) == 0 {
		return false, true
	}
	s := &w.in
	gap := s.Uvarint()
	head := s.Uvarint()
	r := run{w.floor + gap + 1, head>>w.bits + 1, w.expect}
	head &= 1<<w.bits - 1
	if head&newRangeEpoch != 0 {
		r.place.Range = ident.RangeID(s.Difference(uint64(w.expect.Range)))
		r.place.Epoch = ident.Epoch(s.Difference(uint64(w.expect.Epoch)))
	}
	if head&newOffset != 0 {
		r.place.Offset = ident.Offset(s.Difference(uint64(w.expect.Offset)))
	}
	if head&newTime != 0 {
		r.place.AppendTime = ident.Timestamp(s.Difference(uint64(w.expect.AppendTime)))
	}
	if head&newSum != 0 {
		r.place.Sum = int64(s.Difference(uint64(w.expect.Sum)))
	}
	if s.Bad || !r.canonical(head, w.expect) || r.first <= w.floor || r.end() < r.first || r.end() == ^uint64(0) ||
		w.some && r.follows(&w.run) {
		return false, false
	}
	w.run, w.some = r, true
	w.floor, w.expect = r.end(), r.at(r.end()+1)
	return true, true
}

// canonical reports whether the flags of an encoded run of sequence numbers mark exactly those fields of its
// log location that differ from the expected location.
func (r *run) canonical(flags uint64, expect Place) bool {
	home := r.place.Range != expect.Range || r.place.Epoch != expect.Epoch
	return home == (flags&newRangeEpoch != 0) &&
		(r.place.Offset != expect.Offset) == (flags&newOffset != 0) &&
		(r.place.AppendTime != expect.AppendTime) == (flags&newTime != 0) &&
		(r.place.Sum != expect.Sum) == (flags&newSum != 0)
}

// union merges two sorted lists of sequence number runs. Where they overlap, they must have the same log
// locations.
func union(a, b []run) []run {
	all := make([]run, 0, len(a)+len(b))
	for len(a) > 0 || len(b) > 0 {
		if len(a) == 0 || len(b) > 0 && b[0].first < a[0].first {
			a, b = b, a
		}
		r := a[0]
		a = a[1:]
		if n := len(all); n > 0 {
			l := &all[n-1]
			switch {
			case r.end() <= l.end():
				continue
			case r.first <= l.end():
				r = r.from(l.end() + 1)
			}
			if r.follows(l) {
				l.count += r.count
				continue
			}
		}
		all = append(all, r)
	}
	return all
}

// search returns the log location of the record with the given sequence number, or false if none of the runs
// contains that number.
func search(runs []run, sequence uint64) (Place, bool) {
	low, high := 0, len(runs)
	for low < high {
		if mid := (low + high) / 2; runs[mid].end() < sequence {
			low = mid + 1
		} else {
			high = mid
		}
	}
	if low == len(runs) || runs[low].first > sequence {
		return Place{}, false
	}
	return runs[low].at(sequence), true
}

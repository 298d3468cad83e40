package queue

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/schedule"
)

// Flags of the schedule's section.
const (
	isMigrated = 1 << iota
	mayHaveStranded
)

// Flags of a record in the schedule's section. The number of its run is stored above them.
const (
	isBoundForRun = 1 << iota
	isRecalled
	wasRedriven
	provenanceBits = iota
)

func appendSchedule(b []byte, s *State, _ moment) []byte {
	w := &s.Schedule
	if !w.Migrated && w.Stores == 0 && w.parking+w.recalled+w.manifest.Runs()+len(w.Superseded) == 0 {
		return b
	}
	b = binary.AppendUvarint(append(b, flagIf(w.Migrated, isMigrated)|flagIf(w.stranded.possible, mayHaveStranded)), w.Stores)
	b = binary.AppendUvarint(w.manifest.Append(b), uint64(len(w.Superseded)))
	var prev KeyedCopy
	for _, c := range w.Superseded {
		b = varint.AppendDifference(b, uint64(c.Place.Range), uint64(prev.Place.Range))
		b = varint.AppendDifference(b, uint64(c.Place.Offset), uint64(prev.Place.Offset))
		b, prev = varint.AppendDifference(b, uint64(c.Due), uint64(prev.Due)), c
	}
	b = w.appendProvenance(b)
	if w.manifest.Runs() == 0 {
		return b
	}
	b = binary.AppendUvarint(b, w.lastTurn)
	for r, turn := s.first, uint64(0); r != nil && w.comparesTurns(); r = r.next {
		b, turn = varint.AppendDifference(b, r.turn, turn), r.turn
	}
	return b
}

// comparesTurns reports whether the turns of open records must stay comparable with those on disk.
func (w *Schedule) comparesTurns() bool { return w.s.Ordered && w.manifest.HoldsKeys() }

func (w *Schedule) appendProvenance(b []byte) []byte {
	n := w.parking + w.recalled
	b = binary.AppendUvarint(b, uint64(n))
	runs := []schedule.RunID{0}
	var due ident.Timestamp
	for r, skipped := w.s.first, uint64(0); n > 0; r = r.next {
		if r.phase != parking && r.from == nil {
			skipped++
			continue
		}
		b, skipped, n = binary.AppendUvarint(b, skipped), 0, n-1
		if r.phase == parking {
			b = append(b, isBoundForRun)
			continue
		}
		flags, ref := uint64(isRecalled|flagIf(r.from.redriven, wasRedriven)), r.from.ref
		if i := slices.Index(runs, ref.Run); i >= 0 {
			b = binary.AppendUvarint(b, uint64(i)<<provenanceBits|flags)
		} else {
			b = binary.LittleEndian.AppendUint64(binary.AppendUvarint(b, uint64(len(runs))<<provenanceBits|flags), uint64(ref.Run))
			runs = append(runs, ref.Run)
		}
		b = binary.AppendUvarint(b, uint64(ref.Page))
		b, due = varint.AppendDifference(b, uint64(r.from.due), uint64(due)), r.from.due
	}
	return b
}

func loadSchedule(in *varint.Scanner, s *State, _ moment) {
	w := &s.Schedule
	flags := in.Uvarint()
	w.Migrated, w.Stores = flags&isMigrated != 0, in.Uvarint()
	w.stranded.possible = flags&mayHaveStranded != 0
	var err error
	w.manifest, err = schedule.DecodeManifest(in)
	var c KeyedCopy
	for n := in.Uvarint(); n > 0 && !in.Bad; n-- {
		c.Place = keyindex.Place{Range: ident.RangeID(in.Difference(uint64(c.Place.Range))), Offset: ident.Offset(in.Difference(uint64(c.Place.Offset)))}
		c.Due = ident.Timestamp(in.Difference(uint64(c.Due)))
		w.Superseded = append(w.Superseded, c)
	}
	w.loadProvenance(in)
	if in.Bad = in.Bad || err != nil || flags > isMigrated|mayHaveStranded; !in.Bad && w.manifest.Runs() > 0 {
		w.loadTurns(in)
	}
}

func (w *Schedule) loadProvenance(in *varint.Scanner) {
	runs := []schedule.RunID{0}
	var due ident.Timestamp
	r := w.s.first
	for n := in.Uvarint(); n > 0 && !in.Bad; n-- {
		for skip := in.Uvarint(); skip > 0 && r != nil; skip-- {
			r = r.next
		}
		bits := in.Uvarint()
		run := bits >> provenanceBits
		switch {
		case r != nil && bits == isBoundForRun && r.phase == parking:
			r.boundForRun = true
		case r != nil && bits&(isBoundForRun|isRecalled) == isRecalled && r.phase != parking && run <= uint64(len(runs)):
			if run == uint64(len(runs)) {
				var id [8]byte
				copy(id[:], in.Take(8))
				runs = append(runs, schedule.RunID(binary.LittleEndian.Uint64(id[:])))
			}
			page := in.Uvarint()
			due = ident.Timestamp(in.Difference(uint64(due)))
			r.from = &provenance{schedule.Ref{Run: runs[run], Page: uint32(page)}, due, bits&wasRedriven != 0}
			in.Bad = in.Bad || page > math.MaxUint32
			w.recalled++
		default:
			in.Bad = true
			return
		}
		r = r.next
	}
}

// loadTurns gives the open records turns that fit those on disk. Gates are not stored, so it requests all checks again.
func (w *Schedule) loadTurns(in *varint.Scanner) {
	w.lastTurn = in.Uvarint()
	for r, turn := w.s.first, uint64(0); r != nil; r = r.next {
		if !w.comparesTurns() {
			r.turn = w.nextSeq()
			continue
		}
		turn = in.Difference(turn)
		if r.turn = turn; !w.mayBeHeld(r) {
			continue
		}
		if w.requestCheck(r); r.phase == ready {
			w.s.ready.remove(r)
			r.phase = blocked
		}
	}
}

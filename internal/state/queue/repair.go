package queue

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// Released versions could hold a record twice after a restore, once from the log and once from the schedule. They then
// stored a list with more records than its header announces, which Load rejects. The true length of such a list is the
// one after which the remaining fields end exactly at the end of the state.

// maxSurplusRecords limits how many records beyond the announced count a repair accepts.
const maxSurplusRecords = 16 * Window

// LoadOrRepair is like Load, but also accepts a state whose list of records has duplicates, and reports whether it had
// to repair one. A repair keeps all records, but neither their leases nor the reasons of pending dead letters.
func LoadOrRepair(b []byte, now time.Duration, day ident.Timestamp) (s *State, repaired bool, err error) {
	if s, err = Load(b, now, day); err == nil {
		return s, false, nil
	}
	if d, malformed := newDecoder(b, now, day); malformed == nil && d.sections == nil && d.repair() { // no release with that fault had sections
		return d.state, true, nil
	}
	return nil, false, err
}

// repair decodes a list of unknown length and the fields after it, and reports whether it succeeded.
func (d *decoder) repair() bool {
	limit, dyingRecords := d.count+maxSurplusRecords, 0
	for uint64(len(d.records)) < d.count || !d.endsHere(dyingRecords) {
		if d.readEntry(limit); d.in.Bad || uint64(len(d.records)) > limit {
			return false
		}
		if d.records[len(d.records)-1].phase == dying {
			dyingRecords++
		}
	}
	d.readKeys()
	d.mergeDuplicates()
	d.addRecords()
	d.state.Schedule.redirectParking()
	if d.version >= version2 {
		d.state.loadBackoffAndBacklog(&d.in)
	}
	d.state.acks.completeSince = d.now // the stored acks are dropped too
	return true
}

// endsHere reports whether the rest of the input is exactly what must follow the records decoded so far.
func (d *decoder) endsHere(dyingRecords int) bool {
	in := d.in
	if d.state.Ordered {
		in.Take(8 * uint64(len(d.records)))
	}
	if d.state.hasOrigins {
		in.Take(8 * uint64(len(d.records)))
	}
	if d.version >= version2 {
		skipVarints(&in, 2) // the backoff and the backlog
		reasons := in.Uvarint()
		for n := reasons; n > 0 && !in.Bad; n-- {
			in.Take(in.Uvarint())
		}
		if reasons > 0 {
			skipVarints(&in, uint64(dyingRecords))
		}
		acks := in.Uvarint()
		in.Bad = in.Bad || acks > maxStoredAcks
		in.Take(8 * acks)
	}
	if d.flags&hasLeases != 0 {
		skipVarints(&in, 2*min(in.Uvarint(), maxLoadedRecords))
		in.Take(leaseTrailerSize)
	}
	return !in.Bad && len(in.Rest) == 0
}

func skipVarints(in *varint.Scanner, n uint64) {
	for ; n > 0 && !in.Bad; n-- {
		in.Uvarint()
	}
}

// mergeDuplicates replaces the decoded records that have the same location with one.
func (d *decoder) mergeDuplicates() {
	index, merged := map[keyindex.Place]int{}, d.records[:0]
	for _, r := range d.records {
		i, seen := index[r.place]
		if !seen {
			index[r.place], merged = len(merged), append(merged, r)
			continue
		}
		first := &merged[i]
		if r.hasKey() {
			// Keep the link to the record's key, so that its ack supersedes the key.
			if first.due = r.due; first.phase == parking {
				first.phase = ready
			}
		}
		if r.phase == dying {
			first.phase = dying
		}
		first.attempts, first.origin = max(first.attempts, r.attempts), max(first.origin, r.origin)
	}
	d.records = merged
}

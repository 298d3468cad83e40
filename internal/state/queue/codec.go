package queue

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// ErrCorrupt is wrapped by the errors that Load returns for malformed input.
var ErrCorrupt = errors.New("corrupt queue state")

// Format versions, stored in the first byte of a state. FORMAT.md describes the encodings.
const (
	version1 = iota + 1
	version2
	version3
	version4
	version5
)

// Per-record flags, stored in the low bits of the varint that holds the attempt count.
const (
	isDelayed = 1 << iota
	isDying
	isParking
	isScheduled
	isRun
	recordBits = iota
)

// Flags in the header of a queue's encoded state.
const (
	isOrdered   = 1 << iota
	hasLeases   // the state includes leases; see HandOver
	hasOrigins  // each record has an Origin; only queues of caches and counters set it
	hasReleases // the leases are followed by the times of releases; see appendReleases
)

// Store appends the queue's persistent state to b. It takes both the queue's monotonic time (now) and the wall-clock
// time (day), because delays are stored as wall-clock deadlines.
//
// Leases are not stored, so a coordinator that loads the state redelivers leased records; use HandOver to keep
// them. Call MarkDurable once the write is durable.
func (s *State) Store(b []byte, now time.Duration, day ident.Timestamp) []byte {
	return s.store(s.appendHeaders(b, moment{now, day}), now, day)
}

// store appends the encoded state, excluding the header of a sharded queue.
func (s *State) store(b []byte, now time.Duration, day ident.Timestamp) []byte {
	s.ackedWriting, s.ackedUnwritten = append(s.ackedWriting, s.ackedUnwritten...), nil
	flags := byte(0)
	if s.Ordered {
		flags = isOrdered
	}
	if s.hasOrigins {
		flags |= hasOrigins
	}
	b = append(b, version2, flags)
	b = binary.AppendUvarint(b, uint64(day))
	b = binary.AppendUvarint(b, uint64(s.MaxAttempts))
	b = binary.AppendUvarint(b, s.Missed)
	b = binary.AppendUvarint(b, s.Scheduled)
	b = binary.AppendUvarint(b, s.Dead)
	token := s.cursor.Encode()
	b = append(binary.AppendUvarint(b, uint64(len(token))), token...)
	b = binary.AppendUvarint(b, uint64(len(s.records)))
	var next keyindex.Place
	for r := s.first; r != nil; r = r.next {
		b = varint.AppendDifference(b, uint64(r.place.Range), uint64(next.Range))
		b = varint.AppendDifference(b, uint64(r.place.Offset), uint64(next.Offset))
		if r.untouched() {
			more := uint64(0)
			for ; r.next != nil && r.next.untouched() && r.next.follows(r.place); r = r.next {
				more++
			}
			b = binary.AppendUvarint(binary.AppendUvarint(b, isRun), more)
		} else {
			b = r.append(b, now, day)
		}
		next = keyindex.Place{Range: r.place.Range, Offset: r.place.Offset + 1}
	}
	if s.Ordered {
		for r := s.first; r != nil; r = r.next {
			b = binary.LittleEndian.AppendUint64(b, r.key)
		}
	}
	for r := s.first; r != nil && s.hasOrigins; r = r.next {
		b = binary.LittleEndian.AppendUint64(b, uint64(r.origin))
	}
	return s.appendV2(b, s.acks.store())
}

// MarkDurable notifies the queue that the last encoded state is durable. In an ordered queue, this releases the
// next record of each key whose ack was in that state. It reports whether any record was released.
func (s *State) MarkDurable() (any bool) {
	for _, r := range s.ackedWriting {
		any = any || r.nextInKey != nil
		s.releaseKey(r)
	}
	s.ackedWriting = nil
	return any
}

// untouched reports whether r has no attempts, delay or other state to store besides its location.
func (r *record) untouched() bool {
	return r.attempts == 0 && r.until == 0 && r.due == 0 && (r.phase == ready || r.phase == blocked)
}

func (r *record) follows(p keyindex.Place) bool {
	return r.place.Range == p.Range && r.place.Offset == p.Offset+1
}

// append encodes r's attempt count, flags and deadlines.
func (r *record) append(b []byte, now time.Duration, day ident.Timestamp) []byte {
	bits := uint64(r.attempts) << recordBits
	late := r.until > 0 && r.phase != leased
	if late {
		bits |= isDelayed
	}
	switch {
	case r.phase == dying:
		bits |= isDying
	case r.phase == parking:
		bits |= isParking
	}
	if r.due > 0 {
		bits |= isScheduled
	}
	b = binary.AppendUvarint(b, bits)
	if r.due > 0 {
		b = binary.AppendUvarint(b, uint64(r.due))
	}
	if late {
		b = binary.AppendUvarint(b, uint64(day)+uint64((r.until-now).Microseconds()))
	}
	return b
}

// Load decodes a state written by Store, HandOver or Shard.
func Load(b []byte, now time.Duration, day ident.Timestamp) (*State, error) {
	d, err := newDecoder(b, now, day)
	if err != nil {
		return nil, err
	}
	return d.decode()
}

// decoder decodes a stored state.
type decoder struct {
	in             varint.Scanner
	now            time.Duration
	day            ident.Timestamp
	version, flags byte
	// sections is decoded last.
	sections []byte
	// state has the fields of the header, and count is the number of records that the header announces.
	state *State
	count uint64
	// records holds the records decoded so far, with their remaining delay in the field until. next is the location that
	// follows the last one.
	records []record
	next    keyindex.Place
}

// newDecoder decodes everything that precedes the list of records.
func newDecoder(b []byte, now time.Duration, day ident.Timestamp) (*decoder, error) {
	// loadLayout reports it if one of these headers is malformed.
	encodedSections, _, _ := splitSections(b)
	control, _, _ := loadControl(b)
	layout, b, ok := loadLayout(b)
	if !ok {
		return nil, fmt.Errorf("%w: cannot decode the layout of the queue's shards", ErrCorrupt)
	}
	in := varint.Scanner{Rest: b}
	head, storedAt := in.Take(2), ident.Timestamp(in.Uvarint())
	attempts := in.Uvarint()
	missed, scheduled, dead := in.Uvarint(), in.Uvarint(), in.Uvarint()
	token := in.Take(in.Uvarint())
	n := in.Uvarint()
	if in.Bad || head[0] < version1 || head[0] > version2 || head[1]&^(isOrdered|hasLeases|hasOrigins|hasReleases) != 0 || attempts > 1<<32-1 || n > maxLoadedRecords {
		return nil, fmt.Errorf("%w: the header is truncated, or has an unsupported version, unknown flags or a count that is too large", ErrCorrupt)
	}
	at, err := cursors.Decode(string(token))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	s := New(Settings{MaxAttempts: uint32(attempts), Ordered: head[1]&isOrdered != 0}, at)
	s.Missed, s.Scheduled, s.Dead, s.StoredAt, s.hasOrigins = missed, scheduled, dead, storedAt, head[1]&hasOrigins != 0
	s.findLagging()
	s.Layout, s.Control = layout, control
	return &decoder{
		in: in, now: now, version: head[0], flags: head[1], sections: encodedSections, state: s, count: n, records: make([]record, 0, min(n, Window)),
		day: max(day, storedAt), // a slow wall clock must not lengthen delays
	}, nil
}

// decode decodes the list of records and the fields after it.
func (d *decoder) decode() (*State, error) {
	s, in := d.state, &d.in
	for uint64(len(d.records)) < d.count && !in.Bad {
		d.readEntry(d.count)
	}
	if d.readKeys(); !in.Bad {
		d.addRecords()
	}
	if in.Bad || uint64(len(d.records)) != d.count || len(s.records) != len(d.records) {
		return nil, fmt.Errorf("%w: the list of unacknowledged records is truncated or has a duplicate", ErrCorrupt)
	}
	if d.version >= version2 {
		s.loadV2(in, d.now)
	}
	if d.flags&hasLeases != 0 {
		s.loadLeases(in, d.now, d.flags&hasReleases != 0)
	}
	if in.Bad {
		return nil, fmt.Errorf("%w: the fields after the list of records, which format version 2 added, are truncated or invalid", ErrCorrupt)
	}
	if len(in.Rest) > 0 {
		return nil, fmt.Errorf("%w: %d trailing bytes", ErrCorrupt, len(in.Rest))
	}
	if err := loadSections(d.sections, sections(), s, moment{d.now, d.day}); err != nil {
		return nil, err
	}
	s.Schedule.redirectParking()
	return s, nil
}

// readEntry decodes the next entry of the list, which is one record or a run of them. A run is cut off after maxRun
// further records.
func (d *decoder) readEntry(maxRun uint64) {
	in := &d.in
	r := record{place: keyindex.Place{
		Range: ident.RangeID(in.Difference(uint64(d.next.Range))), Offset: ident.Offset(in.Difference(uint64(d.next.Offset))),
	}}
	bits, more := in.Uvarint(), uint64(0)
	r.attempts = uint32(bits >> recordBits)
	if bits&isRun != 0 {
		more = min(in.Uvarint(), maxRun)
	}
	if bits&isScheduled != 0 {
		r.due = ident.Timestamp(in.Uvarint())
	}
	if bits&isDelayed != 0 {
		left := time.Duration(ident.Timestamp(in.Uvarint())-d.day) * time.Microsecond
		if r.until = max(left, 0); r.until == 0 {
			d.state.markDue(&r, d.now+left)
		}
	}
	switch {
	case bits&isDying != 0:
		r.phase = dying
	case bits&isParking != 0:
		r.phase = parking
	}
	for range more + 1 {
		d.records = append(d.records, r)
		r.place.Offset++
	}
	d.next = r.place
}

// readKeys decodes the key hashes and the origins of the records, if the queue stores them.
func (d *decoder) readKeys() {
	for i := 0; i < len(d.records) && d.state.Ordered; i++ {
		if key := d.in.Take(8); key != nil {
			d.records[i].key = binary.LittleEndian.Uint64(key)
		}
	}
	for i := 0; i < len(d.records) && d.state.hasOrigins; i++ {
		if origin := d.in.Take(8); origin != nil {
			d.records[i].origin = Origin(binary.LittleEndian.Uint64(origin))
		}
	}
}

// addRecords adds the decoded records to the state.
func (d *decoder) addRecords() {
	for i := range d.records {
		r := &d.records[i]
		delay := r.until
		r.until = 0
		d.state.add(r, d.now, delay)
	}
}

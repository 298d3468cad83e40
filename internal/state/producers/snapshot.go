package producers

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/kafkatxn"
)

// ErrCorrupt is wrapped by errors about malformed control records.
var ErrCorrupt = errors.New("corrupt producer state")

// SnapshotKey and CloseKey are the keys of the control records that store a snapshot of all producers and that
// close a producer's session. FORMAT.md describes their values.
const (
	SnapshotKey = "producers"
	CloseKey    = "producer-close"
)

const (
	// version is the first byte of each value. Version 1, which had no sums, can still be read.
	version = 2
	// lastPart is the flag that marks the last control record of a producer snapshot.
	lastPart = 1
	// txnsPart marks a part with a piece of the encoded Kafka transactions. Such parts follow those with the producers.
	txnsPart = 2
	// partSize is the target size of one record of a snapshot. A producer's state for one key range, which is
	// at most slightly larger than MaxWindow, is never split across records.
	partSize = 1 << 20
)

// Snapshot returns the producers that are live at log time now as control records of up to about 1 MiB each,
// generated on demand. The caller appends them in order, in as many control batches as needed. The encoding is
// canonical.
func (s *State) Snapshot(now ident.Timestamp) iter.Seq[batch.Record] {
	s.mustBeComplete()
	return func(yield func(batch.Record) bool) {
		var part partWriter
		for _, id := range s.ids() {
			p := s.live(id, now)
			if p == nil {
				continue
			}
			for i := range p.entries {
				item := part.item(id, p, i)
				if len(part.items) > 0 && len(part.items)+len(item) > partSize {
					if !yield(part.record(0)) {
						return
					}
				}
				part.items = append(part.items, item...)
			}
		}
		var flags byte
		if !s.Txns.Empty() {
			for piece := range slices.Chunk(s.Txns.Encode(), partSize) {
				if !yield(part.record(flags)) {
					return
				}
				part.items, flags = piece, txnsPart
			}
		}
		yield(part.record(flags | lastPart))
	}
}

// StartsSnapshot reports whether a stored batch contains the first record of a snapshot of the deduplication
// state. A replay that starts there needs no earlier batch.
func StartsSnapshot(stored []byte) bool {
	var r batch.Reader
	if r.Reset(stored) != nil || r.Header().Kind != batch.Control || !r.Next() {
		return false
	}
	in := varint.Scanner{Rest: r.Record().Value}
	switch string(r.Record().Key) {
	case IDsKey:
		in.Take(1)
	case SnapshotKey:
		in.Take(2)
	default:
		return false
	}
	return in.Uvarint() == 0 && !in.Bad
}

// partWriter encodes a producer snapshot as a series of control records.
type partWriter struct {
	index uint64
	last  ident.Timestamp // last-use time of the previous producer
	items []byte
	one   []byte
}

// item encodes a producer's state for its i-th key range. For the first key range, it also encodes the fields
// that apply to the whole producer.
func (w *partWriter) item(id batch.ProducerID, p *producer, i int) []byte {
	b := w.one[:0]
	if i == 0 {
		b = append(b, id[:]...)
		b = binary.AppendUvarint(b, p.session)
		b = varint.AppendDifference(b, uint64(p.last), uint64(w.last))
		b = binary.AppendUvarint(b, uint64(len(p.entries)-1))
		w.last = p.last
	}
	e := &p.entries[i]
	if i < len(p.entries)-1 {
		b = binary.LittleEndian.AppendUint64(b, uint64(e.keyRange.Last))
	}
	b = binary.AppendUvarint(b, e.floor)
	b = binary.AppendUvarint(b, uint64(len(e.set)))
	w.one = append(b, e.set...)
	return w.one
}

// record returns the bytes encoded so far as one control record of the snapshot, and starts the next record.
func (w *partWriter) record(flags byte) batch.Record {
	value := binary.AppendUvarint([]byte{version, flags}, w.index)
	value = append(value, w.items...)
	w.index++
	w.items = w.items[:0]
	return batch.Record{Key: []byte(SnapshotKey), Value: value}
}

// snapshotParts decodes a producer snapshot, one control record at a time.
type snapshotParts struct {
	state   *State
	version byte // format version of the snapshot record being decoded
	parts   uint64
	// size is the payload size of the previous snapshot record. It is used to check that the record was full,
	// as the canonical encoding requires.
	size int
	// id is the ID of the producer that is being decoded. The "open" field collects its per-key-range entries,
	// and "left" is the number of entries that remain to be read.
	id   batch.ProducerID
	last ident.Timestamp
	some bool
	open producer
	left uint64
	// txns collects the pieces of the encoded Kafka transactions.
	txns []byte
}

// replayPart applies one control record of a producer snapshot. The first record of a snapshot discards any
// incomplete earlier one, because a leader that crashes can leave one unfinished, and its successor then writes
// the whole snapshot again.
func (s *State) replayPart(value []byte) error {
	in := varint.Scanner{Rest: value}
	head := in.Take(2)
	index := in.Uvarint()
	switch {
	case in.Bad:
		return fmt.Errorf("%w: snapshot header is truncated to %d bytes", ErrCorrupt, len(value))
	case head[0] == 0 || head[0] > version:
		return fmt.Errorf("%w: unsupported snapshot version %d, latest supported is %d", ErrCorrupt, head[0], version)
	case head[1]&^(lastPart|txnsPart) != 0:
		return fmt.Errorf("%w: unknown snapshot flags", ErrCorrupt)
	}
	c := s.pending
	if index == 0 {
		c = &snapshotParts{state: New(s.id, s.keyRange)}
		c.state.Policy, c.state.KafkaBase, c.state.messages = s.Policy, s.KafkaBase, s.takeLoaded()
	}
	if c == nil || index != c.parts {
		return fmt.Errorf("%w: snapshot part %d is out of order", ErrCorrupt, index)
	}
	c.version = head[0]
	if err := c.add(head[1], in.Rest); err != nil {
		return err
	}
	if head[1]&lastPart == 0 {
		s.pending = c
		return nil
	}
	if c.left > 0 {
		return fmt.Errorf("%w: the snapshot ends before the state of its last producer is complete", ErrCorrupt)
	}
	c.state.charge = s.charge
	*s = *c.state
	s.updateCharge()
	return nil
}

// add decodes the content of a part with the given flags.
func (c *snapshotParts) add(flags byte, b []byte) (err error) {
	switch {
	case flags&txnsPart == 0 && c.txns == nil:
		return c.part(b)
	case flags&txnsPart == 0, c.parts == 0, len(b) == 0, len(b) > partSize, len(c.txns)%partSize != 0:
		return fmt.Errorf("%w: snapshot part %d does not continue the Kafka transactions", ErrCorrupt, c.parts)
	}
	if c.txns, c.parts = append(c.txns, b...), c.parts+1; flags&lastPart == 0 {
		return nil
	}
	if c.state.Txns, err = kafkatxn.DecodePartition(c.txns); err != nil {
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return nil
}

// part decodes the producer states in one control record of a snapshot.
func (c *snapshotParts) part(b []byte) error {
	in := varint.Scanner{Rest: b}
	if c.parts > 0 && len(b) == 0 {
		return fmt.Errorf("%w: empty snapshot part", ErrCorrupt)
	}
	for items := 1; len(in.Rest) > 0; items++ {
		if err := c.item(&in); err != nil {
			return err
		}
		size := len(b) - len(in.Rest)
		if items == 1 && c.parts > 0 && c.size+size <= partSize {
			return fmt.Errorf("%w: snapshot part %d has room for the first entry of the next part, but only the last part may be partly filled", ErrCorrupt, c.parts-1)
		}
		if items > 1 && size > partSize {
			return fmt.Errorf("%w: snapshot part of %d bytes is too large", ErrCorrupt, len(b))
		}
	}
	c.size = len(b)
	c.parts++
	return nil
}

func (c *snapshotParts) item(in *varint.Scanner) error {
	if c.left == 0 {
		if err := c.producer(in); err != nil {
			return err
		}
	}
	c.left--
	e := entry{keyRange: c.state.keyRange}
	if n := len(c.open.entries); n > 0 {
		e.keyRange.First = c.open.entries[n-1].keyRange.Last + 1
	}
	if c.left > 0 {
		if b := in.Take(8); b != nil {
			e.keyRange.Last = ident.Position(binary.LittleEndian.Uint64(b))
		}
	}
	e.floor = in.Uvarint()
	coded, bits := set(in.Take(in.Uvarint())), uint(runBits)
	if c.version == 1 {
		bits = runBitsV1
	}
	runs, ok := coded.parse(e.floor, bits)
	if ok {
		e.setRuns(runs)
	}
	if in.Bad || !ok || !e.keyRange.Valid() || c.left > 0 && e.keyRange.Last >= c.state.keyRange.Last {
		return fmt.Errorf("%w: the snapshot has a truncated or invalid key range or set of sequence numbers for producer %x", ErrCorrupt, c.id)
	}
	c.open.entries = append(c.open.entries, e)
	if c.left == 0 {
		p := c.open
		c.state.put(c.id, &p)
	}
	return nil
}

// producer decodes the snapshot fields that apply to a whole producer, which precede its state for each key
// range.
func (c *snapshotParts) producer(in *varint.Scanner) error {
	id := in.Take(uint64(len(c.id)))
	session := in.Uvarint()
	last := ident.Timestamp(in.Difference(uint64(c.last)))
	more := in.Uvarint()
	if in.Bad || more == ^uint64(0) || c.some && bytes.Compare(id, c.id[:]) <= 0 {
		return fmt.Errorf("%w: the snapshot entry after producer %x is malformed or not sorted by producer ID", ErrCorrupt, c.id)
	}
	c.id, c.last, c.some, c.left = batch.ProducerID(id), last, true, more+1
	c.open = producer{session: session, last: last}
	return nil
}

// CloseRecord returns the control record that closes a producer's session; see State.Close.
func CloseRecord(id batch.ProducerID, session uint64) batch.Record {
	return batch.Record{Key: []byte(CloseKey), Value: sessionValue(id, session)}
}

func (s *State) replayClose(value []byte) error {
	id, session, err := s.parseSession("close", value)
	if err == nil {
		s.Close(id, session)
	}
	return err
}

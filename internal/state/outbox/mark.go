package outbox

import (
	"encoding/binary"
	"math"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/keyindex"
)

const (
	// Session is the producer session that identifies a batch of effects. Clients cannot use it.
	Session = math.MaxUint64 - 2
	// FirstSequence is the sequence number of the first record in a batch of effects. The others follow it.
	FirstSequence = 1 << 63
)

// Source identifies a state store in a range's log. It is a digest of the store's topic ID, because the producer
// fields of a batch have no space for the whole ID.
type Source [6]byte

// SourceOf returns the Source of a state store. It is stored, so the function must never change.
func SourceOf(store ident.TopicID) Source {
	return Source(binary.LittleEndian.AppendUint64(make([]byte, 0, 8), xxh3.Hash(store[:])))
}

// Mark states that all effects of a state store up to ID, for the positions in KeyRange, are applied. It is stored
// in the producer fields of the batch with the last of those effects, so the effects and the mark survive a crash
// together or not at all (T7).
type Mark struct {
	Source   Source
	KeyRange keyspace.KeyRange
	ID       ID
	// Held is set if the effect that ID identifies is conditional and its condition was true. Such an effect is always
	// the last in its batch.
	Held bool
	// Decided, if not zero, is an offset in the state store's log, in the same epoch as ID. The range may forget the
	// outcomes of the conditions in entries before that offset.
	Decided ident.Offset
}

// Mark returns the mark for the items of a delivery up to the given ID, in a range that covers keyRange.
func (d *Delivery) Mark(keyRange keyspace.KeyRange, id ID, held bool) Mark {
	m := Mark{Source: SourceOf(d.Store), ID: id, Held: held}
	m.KeyRange, _ = d.KeyRange.Intersect(keyRange)
	if d.Decided.Version.Epoch >= id.Version.Epoch {
		m.Decided = min(d.Decided.Version.Offset, id.Version.Offset)
	}
	return m
}

// heldBit stores Mark.Held in the top bit of the two bytes that hold the effect's index.
const heldBit = 1 << 15

// Fields returns the producer fields that store the mark.
func (m *Mark) Fields() batch.Producer {
	p := batch.Producer{
		Session: Session, First: FirstSequence, Floor: uint64(m.Decided), Prev: uint64(m.ID.Version.Offset), KeyRange: m.KeyRange,
	}
	copy(p.ID[:], m.Source[:])
	binary.LittleEndian.PutUint16(p.ID[6:], uint16(m.ID.Index)|uint16(flagIf(m.Held, heldBit)))
	binary.LittleEndian.PutUint64(p.ID[8:], uint64(m.ID.Version.Epoch))
	return p
}

// MarkOf returns the mark in the producer fields of a batch, or false if the batch does not hold transaction effects.
func MarkOf(p *batch.Producer) (Mark, bool) {
	index := binary.LittleEndian.Uint16(p.ID[6:])
	if p.Session != Session || p.First != FirstSequence || index&^heldBit >= MaxEffects {
		return Mark{}, false
	}
	version := keyindex.Version{Epoch: ident.Epoch(binary.LittleEndian.Uint64(p.ID[8:])), Offset: ident.Offset(p.Prev)}
	return Mark{
		Source: Source(p.ID[:]), KeyRange: p.KeyRange, ID: ID{version, uint32(index &^ heldBit)},
		Held: index&heldBit != 0, Decided: ident.Offset(p.Floor),
	}, true
}

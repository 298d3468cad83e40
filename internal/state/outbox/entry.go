package outbox

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/base/varint"
)

// ErrCorrupt is wrapped by errors about a malformed entry or delivery.
var ErrCorrupt = errors.New("corrupt transaction data")

// MaxInputBytes limits the total size of an entry's Reader and Input.
const MaxInputBytes = 1 << 20

// Entry is a transaction as it is stored in a state store. If an effect has a condition, the entry is undecided.
// The relay then replaces it with an entry that has the remaining effects, or with a rejected one (T9).
type Entry struct {
	// Reader identifies the group or queue whose input the transaction consumes. Limits apply per Reader.
	Reader string
	// Input describes what the transaction acknowledges. It belongs to the coordinator and is opaque here.
	Input []byte
	// Effects must have passed Check, and their topic IDs must be set.
	Effects []Effect
	// Rejected is set if the transaction's condition did not hold. The entry then has no effects.
	Rejected bool
}

// Undecided reports whether the entry has a condition whose outcome is not stored yet.
func (e *Entry) Undecided() bool { return e.condition() >= 0 }

// condition returns the index of the conditional effect, or -1.
func (e *Entry) condition() int {
	for i := range e.Effects {
		if e.Effects[i].Conditional() {
			return i
		}
	}
	return -1
}

// effectOverhead approximates the bytes that an effect takes in addition to its key, value and headers.
const effectOverhead = 32

// Size returns the approximate size of the entry in bytes.
func (e *Entry) Size() int {
	n := len(e.Reader) + len(e.Input)
	for i := range e.Effects {
		n += e.Effects[i].Size() + effectOverhead
	}
	return n
}

const (
	// entryMagic is the first byte of an entry. No protobuf message starts with it, so an entry cannot be mistaken
	// for the state of a group or queue.
	entryMagic   = 0x02
	entryVersion = 1
)

// Encode returns the stored form of the entry, which FORMAT.md describes.
func (e *Entry) Encode() []byte {
	var targets []Target
	indexes := make([]uint8, len(e.Effects))
	for i := range e.Effects {
		n := slices.Index(targets, e.Effects[i].Topic)
		if n < 0 {
			n, targets = len(targets), append(targets, e.Effects[i].Topic)
		}
		indexes[i] = uint8(n)
	}
	b := append(make([]byte, 0, e.Size()+64*len(targets)+16), entryMagic, entryVersion, 0)
	if e.Rejected {
		b[2] = 1
	}
	b = appendBytes(appendBytes(b, e.Reader), e.Input)
	b = binary.AppendUvarint(b, uint64(len(targets)))
	for _, t := range targets {
		b = appendBytes(append(b, t.ID[:]...), t.Name)
	}
	b = binary.AppendUvarint(b, uint64(len(e.Effects)))
	for i := range e.Effects {
		b = appendEffect(append(b, indexes[i]), &e.Effects[i])
	}
	return b
}

// DecodeEntry decodes and validates the result of Encode. The entry refers to the memory of b.
func DecodeEntry(b []byte) (*Entry, error) {
	if len(b) < 3 || b[0] != entryMagic || b[1] != entryVersion || b[2] > 1 {
		return nil, fmt.Errorf("%w: the stored transaction has the unsupported header %x", ErrCorrupt, b[:min(len(b), 3)])
	}
	in := varint.Scanner{Rest: b[3:]}
	e := &Entry{Rejected: b[2] == 1, Reader: string(takeBytes(&in)), Input: takeBytes(&in)}
	targets := make([]Target, takeCount(&in, MaxTopics))
	for i := range targets {
		copy(targets[i].ID[:], in.Take(uint64(len(targets[i].ID))))
		targets[i].Name = string(takeBytes(&in))
	}
	if n := takeCount(&in, MaxEffects); n > 0 {
		e.Effects = make([]Effect, n)
	}
	for i := range e.Effects {
		target := in.Uvarint()
		if target >= uint64(len(targets)) {
			return nil, fmt.Errorf("%w: effect %d refers to topic number %d, but the stored transaction lists only %d topics", ErrCorrupt, i+1, target+1, len(targets))
		}
		e.Effects[i] = takeEffect(&in, targets[target])
	}
	if in.Bad || len(in.Rest) > 0 || e.Rejected && len(e.Effects) > 0 {
		return nil, fmt.Errorf("%w: the stored transaction (%d bytes) is malformed", ErrCorrupt, len(b))
	}
	if err := Check(e.Effects); err != nil {
		return nil, fmt.Errorf("%w: %s", ErrCorrupt, err.Error())
	}
	return e, nil
}

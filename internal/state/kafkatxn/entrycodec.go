package kafkatxn

import (
	"bytes"
	"encoding/binary"
	"errors"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
)

const entryVersion = 1

var errMalformedEntry = errors.New("the entry of a transactional ID is malformed, or was written by a newer version")

// Encode returns the stored form of an entry; see FORMAT.md.
func (e Entry) Encode() []byte {
	b := append(make([]byte, 0, 192), entryVersion, byte(e.Phase))
	text := func(s string) { b = append(binary.AppendUvarint(b, uint64(len(s))), s...) }
	text(e.Tenant)
	text(e.Identity)
	text(e.ID)
	for _, n := range [...]uint64{
		uint64(e.Producer), uint64(e.Epoch), e.Number, e.Timeline, e.Revision, uint64(e.Timeout.Milliseconds()), uint64(e.Started), uint64(e.Updated),
		e.conn, uint64(e.previous.Producer + 1), uint64(e.previous.Epoch + 1),
	} {
		b = binary.AppendUvarint(b, n)
	}
	partitions, groups := SplitParticipants(e.Participants)
	for topic, run := range ByTopic(partitions) {
		b = append(binary.AppendUvarint(b, uint64(len(run))), topic[:]...)
		for _, p := range run {
			b = binary.AppendUvarint(b, uint64(p.Partition))
		}
	}
	b = append(b, 0)
	for _, g := range groups {
		text(g.Group)
	}
	return b
}

// DecodeEntry is the inverse of Encode, and accepts only its results.
func DecodeEntry(b []byte) (e Entry, err error) {
	if len(b) < 2 || b[0] != entryVersion || Phase(b[1]) > CompleteAbort {
		return Entry{}, errMalformedEntry
	}
	in := varint.Scanner{Rest: b[2:]}
	text := func() string { return string(in.Take(in.Uvarint())) }
	e.Phase, e.Name = Phase(b[1]), Name{text(), text(), text()}
	e.Producer, e.Epoch, e.Number, e.Timeline = int64(in.Uvarint()), int16(in.Uvarint()), in.Uvarint(), in.Uvarint()
	e.Revision, e.Timeout = in.Uvarint(), time.Duration(in.Uvarint())*time.Millisecond
	e.Started, e.Updated = ident.Timestamp(in.Uvarint()), ident.Timestamp(in.Uvarint())
	e.conn, e.previous = in.Uvarint(), Instance{int64(in.Uvarint()) - 1, int16(in.Uvarint()) - 1}
	for n := in.Uvarint(); n > 0; n = in.Uvarint() {
		var topic ident.TopicID
		for copy(topic[:], in.Take(uint64(len(topic)))); n > 0 && !in.Bad; n-- {
			e.Participants = append(e.Participants, Participant{Topic: topic, Partition: int32(in.Uvarint())})
		}
	}
	for len(in.Rest) > 0 {
		e.Participants = append(e.Participants, Participant{Group: text()})
	}
	if in.Bad || !e.Exists() || !bytes.Equal(e.Encode(), b) {
		return Entry{}, errMalformedEntry
	}
	return e, nil
}

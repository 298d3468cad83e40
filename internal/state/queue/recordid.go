package queue

import (
	"encoding/base64"
	"encoding/binary"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// RecordID returns an ID that is unique within the cluster and the same for every delivery of the record, even
// after a delay, a restart or a split.
//
// The ID encodes the record's location and an 8-byte hash of the topic ID and append time. The hash
// distinguishes the record from those of other clusters, and from a lost record at the same location: a topic
// that does not sync may lose its tail and reuse the offsets.
func RecordID(topic ident.TopicID, p keyindex.Place, appended ident.Timestamp) string {
	var room [2*binary.MaxVarintLen64 + 8]byte
	b := binary.AppendUvarint(room[:0], uint64(p.Range))
	b = binary.AppendUvarint(b, uint64(p.Offset))
	var of [len(topic) + 8]byte
	copy(of[:], topic[:])
	binary.LittleEndian.PutUint64(of[len(topic):], uint64(appended))
	b = binary.LittleEndian.AppendUint64(b, xxh3.Hash(of[:]))
	return string(base64.RawURLEncoding.AppendEncode(append(make([]byte, 0, 2*len(room)), 'i'), b))
}

// LetterID returns the ID of the dead letter of the record at p. A restored cluster gives the locations after the backup to
// other records, so the letters that it writes have the record's append time in their ID as well. For others, appended is 0.
func LetterID(p keyindex.Place, appended ident.Timestamp) string {
	b := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(p.Range)), uint64(p.Offset))
	if appended != 0 {
		b = binary.BigEndian.AppendUint64(b, uint64(appended))
	}
	return "d" + base64.RawURLEncoding.EncodeToString(b)
}

// ParseLetterID is the inverse of LetterID.
func ParseLetterID(id string) (p keyindex.Place, appended ident.Timestamp, ok bool) {
	text, prefixed := strings.CutPrefix(id, "d")
	if !prefixed {
		return p, 0, false
	}
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(b) != 16 && len(b) != 24 {
		return p, 0, false
	}
	if len(b) == 24 {
		appended = ident.Timestamp(binary.BigEndian.Uint64(b[16:]))
	}
	return keyindex.Place{Range: ident.RangeID(binary.BigEndian.Uint64(b)), Offset: ident.Offset(binary.BigEndian.Uint64(b[8:]))}, appended, true
}

// PlaceOfID returns the location that an ID from RecordID or LetterID encodes, or invalid_argument. The caller must check the
// rest of the ID against the record at that location.
func PlaceOfID(id string) (keyindex.Place, error) {
	if p, _, ok := ParseLetterID(id); ok {
		return p, nil
	}
	const hashBytes = 8
	text, prefixed := strings.CutPrefix(id, "i")
	b, err := base64.RawURLEncoding.DecodeString(text)
	s := varint.Scanner{Rest: b}
	p := keyindex.Place{Range: ident.RangeID(s.Uvarint()), Offset: ident.Offset(s.Uvarint())}
	if !prefixed || err != nil || s.Bad || len(s.Rest) != hashBytes {
		return p, status.New(status.InvalidArgument, "%.80q is not a record ID", id)
	}
	return p, nil
}

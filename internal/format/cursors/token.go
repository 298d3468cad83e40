package cursors

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/bits"
	"strings"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/base/varint"
)

const (
	// version1, version2 and version3 are the possible first bytes of a token. The upper six bits make every
	// token start with the letter c, so that it never looks like a command-line flag, and the lower two hold
	// the version. Version 1 predates internal records and is only decoded. Version 3 is used for cursors with
	// gaps, and version 2 for all others.
	version1 = 0x71
	version2 = 0x72
	version3 = 0x73

	sumSize   = 4
	fixedSize = 1 + len(ident.TopicID{}) + sumSize
	// minEntry and maxEntry bound the encoded size of a cursor entry, which is normally five varints. The last
	// entry omits the width of its key range, and version 1 omits the count of internal records.
	minEntry = 3
	maxEntry = 5 * binary.MaxVarintLen64
	maxBytes = fixedSize + 2*binary.MaxVarintLen32 + MaxEntries*maxEntry + MaxGaps*maxGap

	// MaxToken is the maximum length of a token in characters.
	MaxToken = (maxBytes*8 + 5) / 6
)

var (
	alphabet   = base64.RawURLEncoding.Strict()
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// Encode returns the token for c. It panics if c fails Check, since only a bug can produce such a cursor.
func (c Cursor) Encode() string {
	if len(c.Gaps) > 0 {
		return c.encode(version3)
	}
	return c.encode(version2)
}

func (c Cursor) encode(version byte) string {
	if err := c.Check(); err != nil {
		panic("cursors: encode invalid cursor: " + err.Error())
	}
	b := make([]byte, 0, fixedSize+binary.MaxVarintLen32+len(c.Entries)*7)
	b = append(b, version)
	b = append(b, c.Topic[:]...)
	b = binary.AppendUvarint(b, uint64(len(c.Entries)))
	d := delta{version: version}
	for i, e := range c.Entries {
		b = d.append(b, e, i == len(c.Entries)-1)
	}
	if version == version3 {
		b = binary.AppendUvarint(b, uint64(len(c.Gaps)))
		for i := range c.Gaps {
			b = c.Gaps[i].append(b)
		}
	}
	return seal(b)
}

// seal appends a checksum to b and encodes the result in base64. The checksum is a CRC rather than a hash,
// which guarantees that a single changed character is detected.
func seal(b []byte) string {
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	return alphabet.EncodeToString(b)
}

// Decode parses a token written by Encode in this or an earlier version. It accepts only the canonical
// encoding, so a cursor has exactly one token per version.
func Decode(token string) (Cursor, error) {
	version, b, err := open(token)
	if err != nil {
		return Cursor{}, err
	}
	c := Cursor{Topic: ident.TopicID(b[:len(ident.TopicID{})])}
	s := varint.Scanner{Rest: b[len(c.Topic):]}
	n := s.Uvarint()
	if n == 0 || n > MaxEntries || n > uint64(len(s.Rest)/minEntry) {
		return Cursor{}, fmt.Errorf("%w: invalid entry count %d with %d bytes remaining", ErrMalformed, n, len(s.Rest))
	}
	c.Entries = make([]Entry, n)
	d := delta{version: version}
	for i := range c.Entries {
		c.Entries[i] = d.next(&s, i == len(c.Entries)-1)
	}
	if version == version3 {
		if c.Gaps, err = nextGaps(&s); err != nil {
			return Cursor{}, err
		}
	}
	if s.Bad || len(s.Rest) > 0 {
		return Cursor{}, fmt.Errorf("%w: entries are truncated or followed by trailing bytes", ErrMalformed)
	}
	if err := c.Check(); err != nil {
		return Cursor{}, err
	}
	return c, nil
}

// open decodes a token's base64, verifies its version and checksum, and returns the bytes between them.
func open(token string) (version byte, body []byte, err error) {
	if len(token) > MaxToken {
		return 0, nil, fmt.Errorf("%w: length of %d characters exceeds the limit of %d", ErrMalformed, len(token), MaxToken)
	}
	// The base64 decoder would silently skip line breaks.
	if strings.ContainsAny(token, "\r\n") {
		return 0, nil, fmt.Errorf("%w: contains a line break", ErrMalformed)
	}
	b, err := alphabet.DecodeString(token)
	if err != nil {
		return 0, nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if len(b) < fixedSize {
		return 0, nil, fmt.Errorf("%w: too short (%d characters)", ErrMalformed, len(token))
	}
	if b[0] < version1 || b[0] > version3 {
		return 0, nil, fmt.Errorf("%w: unsupported version %#02x, expected %#02x to %#02x",
			ErrMalformed, b[0], version1, version3)
	}
	end := len(b) - sumSize
	if crc32.Checksum(b[:end], castagnoli) != binary.LittleEndian.Uint32(b[end:]) {
		return 0, nil, fmt.Errorf("%w: checksum mismatch", ErrMalformed)
	}
	return b[0], b[1:end], nil
}

// delta holds the state for encoding or decoding each cursor entry relative to the previous one. Differences
// are taken modulo 2^64, so each entry has exactly one encoding.
type delta struct {
	version byte
	place   Place
	start   uint64 // first key position of the next entry
	width   uint64 // width of the previous entry's key range; initially 0
}

// append appends the encoding of e to b. The last entry extends to the end of the keyspace, so its width is
// omitted.
//
// Ranges usually result from halving, so a width has only high bits set and often equals the previous one.
// XORing the two and reversing the bits gives a short varint.
func (d *delta) append(b []byte, e Entry, last bool) []byte {
	if !last {
		width := uint64(e.KeyRange.Last-e.KeyRange.First) + 1
		b = binary.AppendUvarint(b, bits.Reverse64(width^d.width))
		d.width = width
	}
	b = varint.AppendDifference(b, uint64(e.Place.Range), uint64(d.place.Range))
	b = varint.AppendDifference(b, uint64(e.Place.Epoch), uint64(d.place.Epoch))
	b = varint.AppendDifference(b, uint64(e.Place.Offset), uint64(d.place.Offset))
	if d.version != version1 {
		b = varint.AppendDifference(b, e.Place.Hidden, d.place.Hidden)
	}
	d.place = e.Place
	return b
}

// next decodes one entry. Check later verifies that the key ranges are contiguous.
func (d *delta) next(s *varint.Scanner, last bool) Entry {
	e := Entry{KeyRange: keyspace.KeyRange{First: ident.Position(d.start), Last: ^ident.Position(0)}}
	if !last {
		d.width ^= bits.Reverse64(s.Uvarint())
		d.start += d.width
		e.KeyRange.Last = ident.Position(d.start - 1)
	}
	e.Place = Place{
		Range:  ident.RangeID(s.Difference(uint64(d.place.Range))),
		Epoch:  ident.Epoch(s.Difference(uint64(d.place.Epoch))),
		Offset: ident.Offset(s.Difference(uint64(d.place.Offset))),
	}
	if d.version != version1 {
		e.Place.Hidden = s.Difference(d.place.Hidden)
	}
	d.place = e.Place
	return e
}

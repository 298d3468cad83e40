package schedule

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"unsafe"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
)

// ErrCorrupt is wrapped by the errors for a page or manifest that is malformed, or that contradicts the rest of its run.
var ErrCorrupt = errors.New("corrupt schedule")

const (
	pageVersion  = 1
	checksumSize = 8
	// pageBytes is the size at which a page is closed. A larger payload is stored in chunks of chunkBytes after its page,
	// so that reading the next few entries never needs much memory.
	pageBytes  = 64 << 10
	chunkBytes = 512 << 10
	// maxPayloadBytes is well above the size of the largest record.
	maxPayloadBytes = 64 << 20
)

// table is one of the page sequences of a run.
type table uint8

const (
	byDue table = iota
	byPlace
	byKey
	// filters summarizes byKey; see keyFilter.
	filters

	tables
)

// maxRows limits the entries of a page. Key pages are the smallest, because they are read at random.
func (t table) maxRows() int { return [...]int{byDue: 1024, byPlace: 2048, byKey: 512}[t] }

// compare orders two entries of the table.
func (t table) compare(a, b *Entry) int {
	order := 0
	switch t {
	case byPlace:
		order = comparePlaces(a.Place, b.Place)
	case byKey:
		order = cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Seq, b.Seq))
	}
	if order != 0 {
		return order
	}
	return a.Compare(b.Position)
}

// PageID identifies a page among those of one queue.
type PageID struct {
	Run    RunID
	table  table
	number uint32
	// chunk numbers, from 1, the pieces of the large payload that ends a page of byDue. It is 0 for the page itself.
	chunk uint8
}

const pageIDSize = 14

// Append appends the encoding of id to b. Encodings sort by run and then by page.
func (id PageID) Append(b []byte) []byte {
	b = append(binary.BigEndian.AppendUint64(b, uint64(id.Run)), byte(id.table))
	return append(binary.BigEndian.AppendUint32(b, id.number), id.chunk)
}

// ParsePageID is the inverse of PageID.Append.
func ParsePageID(b []byte) (id PageID, ok bool) {
	if len(b) != pageIDSize || table(b[8]) >= tables {
		return id, false
	}
	return PageID{RunID(binary.BigEndian.Uint64(b)), table(b[8]), binary.BigEndian.Uint32(b[9:]), b[13]}, true
}

// Ref returns the reference of the entries whose payloads are in this page, or zero if it holds no payloads.
func (id PageID) Ref() Ref {
	if id.table != byDue {
		return Ref{}
	}
	return Ref{id.Run, id.number}
}

// IsChunk reports whether the page is a piece of one large payload. Such a page is not worth caching.
func (id PageID) IsChunk() bool { return id.chunk > 0 }

func (id PageID) String() string {
	return fmt.Sprintf("%016x/%d/%d/%d", uint64(id.Run), id.table, id.number, id.chunk)
}

func corruptPage(id PageID, what string) error {
	return fmt.Errorf("%w: page %v %s", ErrCorrupt, id, what)
}

// Source reads pages. It must return an error for a page that does not exist.
type Source interface {
	Page(PageID) (*Page, error)
}

// Sink stores pages. It owns the bytes that it is given.
type Sink interface {
	WritePage(PageID, []byte) error
}

// Page is a decoded page. It is immutable, so it can be cached and shared.
type Page struct {
	rows []Entry
	// In byDue, before counts the entries in the run's earlier pages, and following is the position of the first entry of
	// the next page, or the end of the run. A cursor can thus move past a page without reading the next one.
	before    Counts
	following Position

	filter keyFilter
	// body is the page without its version and checksum, which in a chunk is a piece of the payload.
	body []byte
}

// Size returns the bytes of memory that p uses.
func (p *Page) Size() int {
	return int(unsafe.Sizeof(*p)) + len(p.body) + cap(p.rows)*int(unsafe.Sizeof(Entry{})) + 8*cap(p.filter.lastKeys)
}

// search returns the index of the first row of a page of byDue that is not before at.
func (p *Page) search(at Position) (i int, found bool) {
	return slices.BinarySearchFunc(p.rows, at, func(e Entry, at Position) int { return e.Compare(at) })
}

// countBefore returns how many entries of the run precede row i of a page of byDue.
func (p *Page) countBefore(i int) Counts {
	c := p.before
	for j := range i {
		c[p.rows[j].Kind]++
	}
	return c
}

// seal returns the stored form of a page. The checksum covers the ID, so a page under the wrong key is detected too.
func seal(id PageID, parts ...[]byte) []byte {
	b := slices.Concat(append([][]byte{{pageVersion}}, append(parts, make([]byte, checksumSize))...)...)
	end := len(b) - checksumSize
	binary.LittleEndian.PutUint64(b[end:], checksum(id, b[:end]))
	return b
}

func checksum(id PageID, b []byte) uint64 {
	var room [pageIDSize]byte
	return xxh3.HashSeed(b, xxh3.Hash(id.Append(room[:0])))
}

// DecodePage decodes a page that a Sink has stored. The result aliases b.
func DecodePage(id PageID, b []byte) (*Page, error) {
	end := len(b) - checksumSize
	if end < 1 || binary.LittleEndian.Uint64(b[end:]) != checksum(id, b[:end]) {
		return nil, corruptPage(id, "has a wrong checksum")
	}
	if b[0] != pageVersion {
		return nil, corruptPage(id, "has an unsupported version")
	}
	p := &Page{body: b[1:end]}
	in := varint.Scanner{Rest: p.body}
	switch {
	case id.IsChunk():
		return p, nil
	case id.table == filters:
		p.filter = decodeFilter(&in)
	case id.table == byDue:
		p.before, p.following = decodeCounts(&in), decodePosition(&in, Position{})
		fallthrough
	default:
		p.rows = decodeRows(&in, id.table)
	}
	if in.Bad || len(in.Rest) > 0 || id.table == byDue && !p.rows[len(p.rows)-1].before(p.following) {
		return nil, corruptPage(id, "is malformed")
	}
	return p, nil
}

// Flags of a row, above the two bits of its kind.
const (
	kindMask = 3
	holdsKey = 1 << (iota + 1)
	isRedriven
	hasMarks
	knownFlags = hasMarks<<1 - 1
)

// appendRow appends e, which follows prev in a page of t.
func appendRow(b []byte, t table, e, prev *Entry) []byte {
	flags := uint64(e.Kind)
	if e.HoldsKey {
		flags |= holdsKey
	}
	if e.Redriven {
		flags |= isRedriven
	}
	if e.Marks != 0 && t == byDue {
		flags |= hasMarks
	}
	b = appendPosition(binary.AppendUvarint(b, flags), e.Position, prev.Position)
	b = varint.AppendDifference(b, uint64(e.Place.Range), uint64(prev.Place.Range))
	b = varint.AppendDifference(b, uint64(e.Place.Offset), uint64(prev.Place.Offset))
	b = binary.LittleEndian.AppendUint64(b, e.Key)
	if t != byDue {
		return b
	}
	if b = binary.AppendUvarint(b, uint64(e.Attempts)); e.Marks != 0 {
		b = binary.AppendUvarint(b, uint64(e.Marks))
	}
	if b = binary.AppendUvarint(b, uint64(len(e.Payload))); len(e.Payload) <= pageBytes {
		b = append(b, e.Payload...)
	}
	return b
}

// decodeRows decodes the rows of a page, of which there is at least one unless it sets in.Bad.
func decodeRows(in *varint.Scanner, t table) []Entry {
	rows := make([]Entry, decodeAtMost(in, uint64(t.maxRows())))
	prev := &Entry{}
	for i := 0; i < len(rows) && !in.Bad; i++ {
		e := &rows[i]
		decodeRow(in, t, e, prev)
		// Only the last row can have its payload in chunks.
		in.Bad = in.Bad || i > 0 && (t.compare(prev, e) >= 0 || prev.Size > pageBytes)
		prev = e
	}
	in.Bad = in.Bad || len(rows) == 0
	return rows
}

func decodeRow(in *varint.Scanner, t table, e, prev *Entry) {
	flags := decodeAtMost(in, knownFlags)
	e.Kind, e.HoldsKey, e.Redriven = Kind(flags&kindMask), flags&holdsKey != 0, flags&isRedriven != 0
	e.Position = decodePosition(in, prev.Position)
	e.Place.Range = ident.RangeID(in.Difference(uint64(prev.Place.Range)))
	e.Place.Offset = ident.Offset(in.Difference(uint64(prev.Place.Offset)))
	e.Key = decodeUint64(in)
	if in.Bad = in.Bad || e.Kind >= kinds; t != byDue {
		return
	}
	if e.Attempts = uint32(decodeAtMost(in, math.MaxUint32)); flags&hasMarks != 0 {
		e.Marks = uint32(decodeAtMost(in, math.MaxUint32))
	}
	if e.Size = uint32(decodeAtMost(in, maxPayloadBytes)); e.Size > 0 && e.Size <= pageBytes {
		e.Payload = in.Take(uint64(e.Size))
	}
}

func appendPosition(b []byte, p, base Position) []byte {
	return varint.AppendDifference(varint.AppendDifference(b, uint64(p.Due), uint64(base.Due)), p.Seq, base.Seq)
}

func decodePosition(in *varint.Scanner, base Position) Position {
	return Position{ident.Timestamp(in.Difference(uint64(base.Due))), in.Difference(base.Seq)}
}

func appendCounts(b []byte, c Counts) []byte {
	for _, n := range c {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func decodeCounts(in *varint.Scanner) (c Counts) {
	for k := range c {
		c[k] = decodeAtMost(in, math.MaxUint32)
	}
	return c
}

// decodeAtMost decodes a varint. If it exceeds limit, decodeAtMost sets in.Bad and returns 0.
func decodeAtMost(in *varint.Scanner, limit uint64) uint64 {
	n := in.Uvarint()
	if n > limit {
		in.Bad = true
		return 0
	}
	return n
}

func decodeUint64(in *varint.Scanner) uint64 {
	if b := in.Take(8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

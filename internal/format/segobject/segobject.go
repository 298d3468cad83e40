// Package segobject defines how a sealed segment is stored as an object in a bucket: its batches, followed by an
// index of blocks and a footer. It does no I/O. FORMAT.md has the byte layout.
//
// A reader trusts only the catalog. [ParseTrailer] checks the index against the catalog's description of the
// segment, and [Index.Batches] checks each block against the index, so a block of another segment or of another
// cluster is rejected even if its own checksums are valid.
package segobject

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"sort"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
)

const (
	// Version is the format version that this code writes.
	Version = 1
	// BlockBytes is the size limit of a block, the smallest unit that is read. A larger batch is a block of its
	// own.
	BlockBytes = 256 << 10

	magic      = 0x4a424f51 // "QOBJ" in little-endian order
	entrySize  = 40
	footerSize = 100
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

var (
	// ErrCorrupt means that bytes are damaged, or belong to another segment.
	ErrCorrupt = errors.New("corrupt object")
	// ErrVersion means that an object was written in a newer format.
	ErrVersion = errors.New("unsupported object version")
)

// Point is a boundary between two batches of a range's log.
type Point struct {
	Offset ident.Offset
	// UserBefore is the number of user records before Offset, and Chain is the running hash of all batches before it.
	UserBefore, Chain uint64
}

// Segment identifies the contents of an object.
type Segment struct {
	Topic ident.TopicID
	Range ident.RangeID
	ID    ident.SegmentID
	// From is the start of the first batch, and To the end of the last.
	From, To Point
}

// Block is a run of whole batches.
type Block struct {
	// At is the position of the block in the object.
	At int64
	Point
	// LastTime is the append time of the block's last batch.
	LastTime ident.Timestamp
}

// Index lists the blocks of an object. It is immutable.
type Index struct {
	// blocks has an extra element that marks the end of the last block.
	blocks []Block
}

// Len returns the number of blocks.
func (x *Index) Len() int { return len(x.blocks) - 1 }

// Block returns block i. Block(Len()) is an empty block at the end of the batches.
func (x *Index) Block(i int) Block { return x.blocks[i] }

// Bytes returns the total size of the blocks [from, to).
func (x *Index) Bytes(from, to int) int64 { return x.blocks[to].At - x.blocks[from].At }

// Memory returns the approximate size of the index in memory.
func (x *Index) Memory() int64 { return int64(len(x.blocks)) * entrySize }

// Find returns the block that contains an offset, or Len() if the offset is at or after the end.
func (x *Index) Find(at ident.Offset) int {
	return sort.Search(x.Len(), func(i int) bool { return x.blocks[i+1].Offset > at })
}

// FindTime returns the first block with a batch appended at or after t, or Len() if there is none.
func (x *Index) FindTime(t ident.Timestamp) int {
	return sort.Search(x.Len(), func(i int) bool { return x.blocks[i].LastTime >= t })
}

// Extend returns the end of the longest run of blocks that starts at from and has at most n bytes. The run has at
// least one block.
func (x *Index) Extend(from int, n int64) int {
	return from + 1 + sort.Search(x.Len()-from-1, func(i int) bool { return x.Bytes(from, from+i+2) > n })
}

// Batches verifies the bytes of block i and splits them into batches, which point into data.
func (x *Index) Batches(i int, data []byte) (list [][]byte, err error) {
	start, end := x.blocks[i], x.blocks[i+1]
	if int64(len(data)) != end.At-start.At {
		return nil, fmt.Errorf("%w: the block at byte %d has %d bytes, expected %d", ErrCorrupt, start.At, len(data), end.At-start.At)
	}
	at := start.Point
	var h batch.Header
	for len(data) > 0 {
		if h, err = batch.ParseHeader(data); err == nil {
			raw := data[:min(int(h.Size), len(data))]
			h, err = at.advance(raw)
			list, data = append(list, raw[:len(raw):len(raw)]), data[len(raw):]
		}
		if err != nil {
			return nil, fmt.Errorf("%w: the block at byte %d: %v", ErrCorrupt, start.At, err)
		}
	}
	if at != end.Point || h.AppendTime != start.LastTime {
		return nil, fmt.Errorf("%w: the block at byte %d does not match the index", ErrCorrupt, start.At)
	}
	return list, nil
}

// advance verifies that raw is an intact batch that starts at p, and moves p to its end.
func (p *Point) advance(raw []byte) (batch.Header, error) {
	h, err := batch.Check(raw)
	if err != nil {
		return h, err
	}
	if got := (Point{h.Base, h.UserBefore, h.Chain}); got != *p {
		return h, fmt.Errorf("a batch starts at %+v, expected %+v", got, *p)
	}
	*p = Point{h.End(), h.UserBefore + h.UserRecords(), batch.NextChain(raw)}
	return h, nil
}

// Builder computes the trailer of an object from its batches.
type Builder struct {
	segment Segment
	blocks  []Block
	at      Point
	size    int64
	// truncated allows an object without batches.
	truncated bool
}

// NewBuilder returns a Builder that expects the segment's first batch.
func NewBuilder(s Segment) *Builder { return &Builder{segment: s, at: s.From} }

// Add verifies the next batch and adds it to the index. It does not retain raw.
func (b *Builder) Add(raw []byte) error {
	start := b.at
	h, err := b.at.advance(raw)
	if err != nil {
		return fmt.Errorf("segment %v: %w", b.segment.ID, err)
	}
	if n := len(b.blocks); n == 0 || b.size+int64(len(raw))-b.blocks[n-1].At > BlockBytes {
		b.blocks = append(b.blocks, Block{At: b.size, Point: start})
	}
	b.blocks[len(b.blocks)-1].LastTime = h.AppendTime
	b.size += int64(len(raw))
	return nil
}

// End returns the end of the batches that were added.
func (b *Builder) End() Point { return b.at }

// Truncate makes the object end after the batches that were added, for a segment whose other batches are lost.
func (b *Builder) Truncate() { b.segment.To, b.truncated = b.at, true }

// Trailer returns the bytes that follow the batches, and their position. It fails unless the batches end exactly
// where the segment does.
func (b *Builder) Trailer() (trailer []byte, at int64, err error) {
	if b.at != b.segment.To || len(b.blocks) == 0 && !b.truncated {
		return nil, 0, fmt.Errorf("the batches of segment %v end at %+v, expected %+v", b.segment.ID, b.at, b.segment.To)
	}
	le := binary.LittleEndian
	for _, e := range b.blocks {
		trailer = le.AppendUint64(appendPoint(le.AppendUint64(trailer, uint64(e.At)), e.Point), uint64(e.LastTime))
	}
	trailer = appendIdentity(trailer, b.segment, b.size)
	trailer = le.AppendUint32(le.AppendUint32(trailer, magic), Version)
	return le.AppendUint32(trailer, crc32.Checksum(trailer, castagnoli)), b.size, nil
}

func appendPoint(b []byte, p Point) []byte {
	le := binary.LittleEndian
	return le.AppendUint64(le.AppendUint64(le.AppendUint64(b, uint64(p.Offset)), p.UserBefore), p.Chain)
}

// appendIdentity appends the part of the footer that a reader can predict from the catalog.
func appendIdentity(b []byte, s Segment, indexAt int64) []byte {
	le := binary.LittleEndian
	b = le.AppendUint64(le.AppendUint64(append(b, s.Topic[:]...), uint64(s.Range)), uint64(s.ID))
	return le.AppendUint64(appendPoint(appendPoint(b, s.From), s.To), uint64(indexAt))
}

// ParseTrailer decodes the bytes from indexAt to the end of an object, and verifies that they describe the segment
// s. It does not retain trailer.
func ParseTrailer(trailer []byte, s Segment, indexAt int64) (*Index, error) {
	le, n := binary.LittleEndian, len(trailer)
	switch {
	case n < footerSize || le.Uint32(trailer[n-12:]) != magic:
		return nil, fmt.Errorf("%w: no footer in its last %d bytes", ErrCorrupt, n)
	case le.Uint32(trailer[n-4:]) != crc32.Checksum(trailer[:n-4], castagnoli):
		return nil, fmt.Errorf("%w: the checksum of its index does not match", ErrCorrupt)
	case le.Uint32(trailer[n-8:]) != Version:
		return nil, fmt.Errorf("%w: got %d, supported version is %d", ErrVersion, le.Uint32(trailer[n-8:]), Version)
	case (n-footerSize)%entrySize != 0 || string(trailer[n-footerSize:n-12]) != string(appendIdentity(nil, s, indexAt)):
		return nil, fmt.Errorf("%w: its footer does not describe segment %v", ErrCorrupt, s.ID)
	}
	x := &Index{blocks: make([]Block, 0, (n-footerSize)/entrySize+1)}
	for e := trailer[:n-footerSize]; len(e) > 0; e = e[entrySize:] {
		x.blocks = append(x.blocks, Block{
			At:       int64(le.Uint64(e)),
			Point:    Point{ident.Offset(le.Uint64(e[8:])), le.Uint64(e[16:]), le.Uint64(e[24:])},
			LastTime: ident.Timestamp(le.Uint64(e[32:])),
		})
	}
	end := Block{At: indexAt, Point: s.To}
	if len(x.blocks) > 0 {
		end.LastTime = x.blocks[len(x.blocks)-1].LastTime
	}
	x.blocks = append(x.blocks, end)
	if first := x.blocks[0]; first.At != 0 || first.Point != s.From {
		return nil, fmt.Errorf("%w: the first entry of its index is not the start of the segment", ErrCorrupt)
	}
	for i, e := range x.blocks[1:] {
		if p := x.blocks[i]; e.At <= p.At || e.At-p.At > batch.MaxSize || e.Offset <= p.Offset || e.LastTime < p.LastTime {
			return nil, fmt.Errorf("%w: entry %d of its index is out of order", ErrCorrupt, i+1)
		}
	}
	return x, nil
}

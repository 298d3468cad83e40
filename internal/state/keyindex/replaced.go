package keyindex

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
)

// replaced is a bitmap of the records in a segment that the key index does not point to: overwritten values,
// and all but the first increment of a counter. Compaction skips them without an index lookup. The bitmap may
// be incomplete, and the index of a child range starts without any.
type replaced []uint64

func (r replaced) has(behind ident.Offset) bool {
	return int(behind/64) < len(r) && r[behind/64]&(1<<(behind%64)) != 0
}

// These constants limit the memory of the bitmaps that mark overwritten records. Only the oldest
// maxReplacedExtents segments have a bitmap, and each covers at most maxReplaced records.
const (
	maxReplaced        = 1 << 22
	maxReplacedExtents = 8
)

// recordPos is the location of a record, in the compact form used by Entry.
type recordPos struct{ extent, relOffset uint32 }

func (e *Entry) pos() recordPos { return recordPos{e.extent, e.relOffset} }

// markReplaced marks a committed record as garbage, so that compaction can skip it without an index lookup.
func (x *Index) markReplaced(e recordPos) {
	n, word := e.extent-x.dropped, int(e.relOffset/64)
	if n >= maxReplacedExtents || e.relOffset >= maxReplaced {
		return
	}
	x.replaced = grown(x.replaced, int(n)+1)
	x.replaced[n] = grown(x.replaced[n], word+1)
	x.replaced[n][word] |= 1 << (e.relOffset % 64)
}

func grown[S ~[]T, T any](s S, n int) S {
	if len(s) >= n {
		return s
	}
	return append(s, make(S, n-len(s))...)
}

// replacedAt returns the bitmap of overwritten records, or nil if there is none, and the base offset for the
// segment that contains p.
func (x *Index) replacedAt(p Place) (replaced, ident.Offset) {
	n := slices.IndexFunc(x.extents[:len(x.replaced)], func(e Extent) bool { return e.Range == p.Range && e.Base <= p.Offset && p.Offset < e.End })
	if n < 0 {
		return nil, 0
	}
	return x.replaced[n], x.extents[n].Base
}

package keytable

import (
	"slices"

	"github.com/quirelog/quire/internal/ident"
)

// replaced has a bit for those records of an extent at which no key stands: it has moved on, or is a counter that stays at an
// earlier delta. Compaction skips them without a look-up. A child of the index begins with none.
type replaced []uint64

func (r replaced) has(behind ident.Offset) bool {
	return int(behind/64) < len(r) && r[behind/64]&(1<<(behind%64)) != 0
}

// maxReplaced is of how many records of an extent that is noted, and maxReplacedExtents of how many extents.
const (
	maxReplaced        = 1 << 22
	maxReplacedExtents = 8
)

// spot is the place of a record, as an Entry has it.
type spot struct{ extent, behind uint32 }

func (e *Entry) spot() spot { return spot{e.extent, e.behind} }

// replace notes that no entry stands at a committed record.
func (x *Index) replace(e spot) {
	n, word := e.extent-x.dropped, int(e.behind/64)
	if n >= maxReplacedExtents || e.behind >= maxReplaced {
		return
	}
	x.replaced = grown(x.replaced, int(n)+1)
	x.replaced[n] = grown(x.replaced[n], word+1)
	x.replaced[n][word] |= 1 << (e.behind % 64)
}

func grown[S ~[]T, T any](s S, n int) S {
	if len(s) >= n {
		return s
	}
	return append(s, make(S, n-len(s))...)
}

// replacedAt gives what is known of the extent that has a place, and where that begins.
func (x *Index) replacedAt(p Place) (replaced, ident.Offset) {
	n := slices.IndexFunc(x.extents[:len(x.replaced)], func(e Extent) bool { return e.Range == p.Range && e.Base <= p.Offset && p.Offset < e.End })
	if n < 0 {
		return nil, 0
	}
	return x.replaced[n], x.extents[n].Base
}

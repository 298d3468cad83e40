package cursors

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math/bits"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/base/varint"
)

// MaxGaps is the maximum number of spans that a cursor records as removed by compaction before the reader
// reached them.
const MaxGaps = 4096

// minGap and maxGap are the minimum and maximum encoded size of a Gap, which consists of seven varints.
const (
	minGap = 7
	maxGap = 7 * binary.MaxVarintLen64
)

// Gap is a span of a compacted log that was removed before the reader reached it. Compaction copied the span's
// live records to later in the log, and the reader must receive those copies. The two ends are (epoch, offset)
// pairs. For any one key these only increase, even across splits and merges, so they identify which records
// were in the span.
type Gap struct {
	KeyRange keyspace.KeyRange
	// Epoch and Offset are the reader's log location before the first record that it missed.
	Epoch  ident.Epoch
	Offset ident.Offset
	// To, ToEpoch and ToOffset are the range, epoch and offset at which the reader resumed.
	To       ident.RangeID
	ToEpoch  ident.Epoch
	ToOffset ident.Offset
}

// CrossGap records in the cursor that the reader skipped a span of the log that compaction had removed.
//
// To bound its size, a cursor keeps at most four gaps for each of its key ranges, and MaxGaps in total. When
// there are more, the two closest gaps are replaced by a single gap that spans both. A wider gap can make the
// reader receive a record twice, but never makes it miss one.
func (c *Cursor) CrossGap(gap Gap) {
	c.Gaps = limitGaps(append(slices.Clone(c.Gaps), gap), min(MaxGaps, 4*len(c.Entries)))
}

// limitGaps merges the closest gaps until at most the given number remain. It modifies the slice.
func limitGaps(gaps []Gap, most int) []Gap {
	for len(gaps) > most {
		slices.SortStableFunc(gaps, func(a, b Gap) int { return cmp.Compare(a.KeyRange.First, b.KeyRange.First) })
		at := 1
		for i := range gaps {
			if i > 0 && gaps[i].KeyRange.First-gaps[i-1].KeyRange.First < gaps[at].KeyRange.First-gaps[at-1].KeyRange.First {
				at = i
			}
		}
		gaps[at-1] = gaps[at-1].with(&gaps[at])
		gaps = slices.Delete(gaps, at, at+1)
	}
	return gaps
}

// with returns the smallest span of the log that covers both of the skipped spans g and h.
func (g Gap) with(h *Gap) Gap {
	g.KeyRange.First, g.KeyRange.Last = min(g.KeyRange.First, h.KeyRange.First), max(g.KeyRange.Last, h.KeyRange.Last)
	if h.Epoch < g.Epoch || h.Epoch == g.Epoch && h.Offset < g.Offset {
		g.Epoch, g.Offset = h.Epoch, h.Offset
	}
	g.To, g.ToEpoch, g.ToOffset = max(g.To, h.To), max(g.ToEpoch, h.ToEpoch), max(g.ToOffset, h.ToOffset)
	return g
}

func (g *Gap) check() error {
	if !g.KeyRange.Valid() || g.To == 0 {
		return fmt.Errorf("%w: invalid gap with key range %v and target range %v", ErrMalformed, g.KeyRange, g.To)
	}
	return nil
}

// append appends the encoding of g to b. Key range boundaries usually result from halving, so reversing their
// bits makes short varints.
func (g *Gap) append(b []byte) []byte {
	for _, n := range []uint64{
		bits.Reverse64(uint64(g.KeyRange.First)), bits.Reverse64(uint64(g.KeyRange.Last) + 1),
		uint64(g.Epoch), uint64(g.Offset), uint64(g.To), uint64(g.ToEpoch), uint64(g.ToOffset),
	} {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func nextGap(s *varint.Scanner) Gap {
	return Gap{
		KeyRange: keyspace.KeyRange{
			First: ident.Position(bits.Reverse64(s.Uvarint())),
			Last:  ident.Position(bits.Reverse64(s.Uvarint()) - 1),
		},
		Epoch: ident.Epoch(s.Uvarint()), Offset: ident.Offset(s.Uvarint()),
		To: ident.RangeID(s.Uvarint()), ToEpoch: ident.Epoch(s.Uvarint()), ToOffset: ident.Offset(s.Uvarint()),
	}
}

// nextGaps decodes, from a cursor token, the list of log spans that the reader skipped because of compaction.
func nextGaps(s *varint.Scanner) ([]Gap, error) {
	n := s.Uvarint()
	if n == 0 || n > MaxGaps || n > uint64(len(s.Rest)/minGap) {
		return nil, fmt.Errorf("%w: invalid gap count %d with %d bytes remaining", ErrMalformed, n, len(s.Rest))
	}
	gaps := make([]Gap, n)
	for i := range gaps {
		gaps[i] = nextGap(s)
	}
	return gaps, nil
}

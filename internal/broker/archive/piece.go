package archive

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// maxPieceBytes limits the size that a manifest may claim for a piece, and so the memory for reading it.
const maxPieceBytes = 256 << 20

// piece describes an object that holds consecutive batches of a segment. An object cannot grow, so a segment that is
// copied in several steps has several pieces.
//
// The object's name encodes all fields of the piece. The name therefore determines the contents, which makes a repeated
// or late upload harmless, and an interrupted backup can find where to resume from a listing, without reading any data.
type piece struct {
	from, end position
	// users is the number of user records from the segment's start to the piece's end. last is the append time of the
	// piece's last batch.
	users uint64
	last  ident.Timestamp
	size  uint64
}

// position is an offset in a segment together with the digest of everything before it.
type position struct {
	offset ident.Offset
	digest uint64
}

func (w *walker) position() position { return position{w.end, w.chain} }

const pieceFormat = "%d-%d-%016x-%016x-%d-%d-%d"

func (p piece) String() string {
	return fmt.Sprintf(pieceFormat, uint64(p.from.offset), uint64(p.end.offset), p.from.digest, p.end.digest, p.users, int64(p.last), p.size)
}

// MarshalText implements encoding.TextMarshaler.
func (p piece) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (p *piece) UnmarshalText(text []byte) error {
	_, err := fmt.Sscanf(string(text), pieceFormat, &p.from.offset, &p.end.offset, &p.from.digest, &p.end.digest, &p.users, &p.last, &p.size)
	if err != nil || p.String() != string(text) || p.from.offset >= p.end.offset || p.size == 0 || p.size > maxPieceBytes {
		return fmt.Errorf("%.200q is not a valid name for a backup object that holds part of a segment", text)
	}
	return nil
}

// name returns the piece's name in segmentDir.
func (p piece) name(id ident.SegmentID) string { return pieceDir(id) + "/" + p.String() }

func pieceDir(id ident.SegmentID) string { return fmt.Sprintf("%016x", uint64(id)) }

// parsePieceName is the inverse of piece.name. It reports false for any other name.
func parsePieceName(name string) (id ident.SegmentID, p piece, ok bool) {
	dir, base, _ := strings.Cut(name, "/")
	n, err := strconv.ParseUint(dir, 16, 64)
	id = ident.SegmentID(n)
	return id, p, err == nil && p.UnmarshalText([]byte(base)) == nil && p.name(id) == name
}

// findPieces returns the shortest contiguous chain of stored pieces from the start of segment g to the highest position
// for which accept returns true. Stored pieces may overlap, after small ones were merged or a copy was repeated.
func findPieces(g *catalog.OpenSegment, stored []piece, accept func(position) bool) []piece {
	type route struct {
		last  piece
		count int
	}
	start := position{g.Base, g.Chain}
	routes, best := map[position]route{start: {}}, start
	for _, p := range slices.SortedStableFunc(slices.Values(stored), func(a, b piece) int { return cmp.Compare(a.from.offset, b.from.offset) }) {
		before, reachable := routes[p.from]
		if known, ok := routes[p.end]; !reachable || ok && known.count <= before.count+1 {
			continue
		}
		routes[p.end] = route{p, before.count + 1}
		if p.end.offset > best.offset && accept(p.end) {
			best = p.end
		}
	}
	pieces := make([]piece, routes[best].count)
	for i := len(pieces) - 1; i >= 0; i-- {
		pieces[i] = routes[best].last
		best = pieces[i].from
	}
	return pieces
}

// walkPieces returns a walker that is positioned after the given pieces, which must start at the start of g.
func walkPieces(g *catalog.OpenSegment, pieces []piece) walker {
	w := walk(g)
	for _, p := range pieces {
		w.end, w.chain, w.users, w.last = p.end.offset, p.end.digest, p.users, p.last
		w.bytes += p.size
	}
	return w
}

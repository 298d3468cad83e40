package logreader

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// Source is the storage that a read of a record depends on. Records with the same source become unavailable together.
type Source struct {
	// Bucket is set if the record is only in the bucket. Otherwise it is on the replicas of Segment.
	Bucket  bool
	Segment ident.SegmentID
}

// SourceOf returns the source of the record at p, or the zero value if the local catalog has no segment for it. It does no
// I/O.
func (s *Segments) SourceOf(p keyindex.Place) Source {
	cr, ok := s.info().Range(p.Range)
	if !ok || p.Offset < cr.First().Offset {
		return Source{}
	}
	open, ok := cr.Find(p.Offset)
	if ok && open.Released() {
		return Source{Bucket: true}
	}
	return Source{Segment: open.ID}
}

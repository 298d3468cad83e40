package catalog

import "github.com/quirelog/quire/internal/base/ident"

// ReplicaUse is the catalog's account of a segment that a store has on its disk.
type ReplicaUse uint8

const (
	// SegmentUnknown means that the catalog has never allocated the segment's ID, as after a recovery from an older
	// catalog.
	SegmentUnknown ReplicaUse = iota
	// ReplicaAssigned means that the store is one of the segment's replicas.
	ReplicaAssigned
	// ReplicaUnassigned means that the segment's replicas are on other stores.
	ReplicaUnassigned
	// SegmentDropped means that the segment was deleted, or is kept only in the bucket.
	SegmentDropped
	// RangeDropped means that the segment's whole range was deleted.
	RangeDropped
)

// UseOf classifies a store's copy of a segment.
func (c *Catalog) UseOf(store ident.StoreID, in ident.RangeID, id ident.SegmentID) ReplicaUse {
	if id >= c.NextSegment() {
		return SegmentUnknown
	}
	t, ok := c.TopicOf(in)
	if !ok {
		return RangeDropped
	}
	r, ok := t.Range(in)
	if !ok {
		return RangeDropped
	}
	switch g := r.Stored(id); {
	case g == nil || g.Released():
		return SegmentDropped
	case g.On(store):
		return ReplicaAssigned
	}
	return ReplicaUnassigned
}

//go:build ci

package node

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Missing returns the assigned segments that the broker's store lacks.
func (b *Broker) Missing() map[ident.SegmentID]bool { return b.repairer.Missing() }

// Written returns the write position of the broker's store.
func (b *Broker) Written() uint64 { return b.store.Written() }

// BucketRecord returns the catalog's record of the bucket.
func (b *Broker) BucketRecord() (record catalog.Bucket) {
	b.control.ViewRoot(func(s *catalog.State) { record = s.Bucket() })
	return record
}

// LoseSegment removes a segment from the broker's store.
func (b *Broker) LoseSegment(id ident.SegmentID) error { return b.store.Delete(id) }

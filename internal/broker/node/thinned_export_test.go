//go:build ci

package node

import "github.com/quirelog/quire/internal/storage"

// SegmentStore returns the broker's store, in which a test can write a replacement.
func (b *Broker) SegmentStore() *storage.Store { return b.store }

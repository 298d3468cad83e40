package node

import "github.com/quirelog/quire/internal/base/ident"

// Missing returns the assigned segments that the broker's store lacks.
func (b *Broker) Missing() map[ident.SegmentID]bool { return b.repairer.Missing() }

// Written returns the write position of the broker's store.
func (b *Broker) Written() uint64 { return b.store.Written() }

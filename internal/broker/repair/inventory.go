package repair

import (
	"context"
	"encoding/binary"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// Holds is a function that reports whether a store had a complete replica of a sealed segment when Inventory
// queried the nodes.
type Holds func(ident.StoreID, ident.SegmentID) bool

// inventoryTimeout limits how long Inventory waits for the nodes to respond.
const inventoryTimeout = 5 * time.Second

// Survey maps each store that responded to the sealed segments that are assigned to it but absent or incomplete.
type Survey map[ident.StoreID]map[ident.SegmentID]bool

// AssumeComplete returns a Survey in which the live nodes hold all their segments.
func AssumeComplete(nodes []*catalog.Node, alive func(ident.StoreID) bool) Survey {
	s := Survey{}
	for _, n := range nodes {
		if !n.Lost && alive(n.Store) {
			s[n.Store] = nil
		}
	}
	return s
}

// Holds reports whether a store to which the segment is assigned has a complete replica. A store that did not respond
// holds nothing.
func (s Survey) Holds(store ident.StoreID, id ident.SegmentID) bool {
	lacks, known := s[store]
	return known && !lacks[id]
}

// SameStores reports whether the same stores responded in both surveys.
func (s Survey) SameStores(other Survey) bool {
	return maps.EqualFunc(s, other, func(_, _ map[ident.SegmentID]bool) bool { return true })
}

// Differences returns the segments that some store is missing in only one of two surveys of the same stores.
func (s Survey) Differences(other Survey) map[ident.SegmentID]bool {
	differ := map[ident.SegmentID]bool{}
	for _, pair := range [][2]Survey{{s, other}, {other, s}} {
		for store, lacks := range pair[0] {
			for id := range lacks {
				if !pair[1][store][id] {
					differ[id] = true
				}
			}
		}
	}
	return differ
}

// Inventory returns the Holds method of a new Survey.
func (r *Repairer) Inventory(ctx context.Context, nodes []*catalog.Node, alive func(ident.StoreID) bool) Holds {
	return r.Survey(ctx, nodes, alive).Holds
}

// Survey asks all live nodes which segments they are missing. If r is nil, they are assumed to hold everything.
func (r *Repairer) Survey(ctx context.Context, nodes []*catalog.Node, alive func(ident.StoreID) bool) Survey {
	if r == nil {
		return AssumeComplete(nodes, alive)
	}
	ctx, cancel := context.WithTimeout(ctx, inventoryTimeout)
	defer cancel()
	missing := Survey{}
	var mu sync.Mutex
	var asked errgroup.Group
	for _, n := range nodes {
		if n.Lost || !alive(n.Store) {
			continue
		}
		asked.Go(func() error {
			lacks, err := r.missingOn(ctx, n.Store)
			if err == nil {
				mu.Lock()
				defer mu.Unlock()
				missing[n.Store] = lacks
			}
			return nil
		})
	}
	_ = asked.Wait() // a node that did not respond has no entry in the map
	return missing
}

// missingOn returns the segments that a store reports as missing.
func (r *Repairer) missingOn(ctx context.Context, store ident.StoreID) (map[ident.SegmentID]bool, error) {
	if store == r.cfg.Self {
		return r.Missing(), nil
	}
	list, err := r.cfg.Ask(ctx, store)
	if err != nil {
		return nil, err
	}
	return decodeMissing(list)
}

// Missing compares the store with the local catalog and returns the sealed segments that are assigned to it but
// absent or incomplete.
func (r *Repairer) Missing() map[ident.SegmentID]bool {
	r.compare()
	r.mu.Lock()
	defer r.mu.Unlock()
	missing := map[ident.SegmentID]bool{}
	for id := range r.missing {
		missing[id] = true
	}
	return missing
}

// EncodeMissing lists the sealed segments that are assigned to this store but absent or incomplete, encoded as
// the response to another node's request.
func (r *Repairer) EncodeMissing() (b []byte) {
	for id := range r.Missing() {
		b = binary.AppendUvarint(b, uint64(id))
	}
	return b
}

// decodeMissing decodes the output of EncodeMissing.
func decodeMissing(b []byte) (map[ident.SegmentID]bool, error) {
	missing := map[ident.SegmentID]bool{}
	for len(b) > 0 {
		id, n := binary.Uvarint(b)
		if n <= 0 {
			return nil, status.New(status.ProtocolViolation, "malformed segment list")
		}
		missing[ident.SegmentID(id)] = true
		b = b[n:]
	}
	return missing, nil
}

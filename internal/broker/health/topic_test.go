package health

import (
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// With automatic replica counts, two replicas are healthy while one of three nodes is draining. A third is
// wanted only once there are three nodes that stay.
func TestDrainingNodeLowersWantedReplicas(t *testing.T) {
	a, b, c := ident.StoreID{1}, ident.StoreID{2}, ident.StoreID{3}
	nodes := []*catalog.Node{{Store: a}, {Store: b}, {Store: c, Draining: true}}
	on := catalog.OpenSegment{ID: 1, Replicas: []ident.StoreID{a, b}}
	topic := &catalog.Topic{Settings: catalog.DefaultSettings(), Ranges: []*catalog.Range{{
		Segments: []catalog.SealedSegment{{OpenSegment: on}}, Open: &on,
	}}}
	everybody := func(ident.StoreID) bool { return true }
	nobody := func(ident.StoreID) bool { return false }
	has := func(ident.StoreID, ident.SegmentID) bool { return true }
	if h := topicHealth(topic, nodes, everybody, nobody, has); h.UnderReplicated+h.UnderReplicatedSegments > 0 {
		t.Errorf("topic is reported as under-replicated: %+v", h)
	}
	nodes[2].Draining = false
	if h := topicHealth(topic, nodes, everybody, nobody, has); h.UnderReplicated != 1 || h.UnderReplicatedSegments != 1 {
		t.Errorf("with a third, undrained node: %+v, want under-replicated", h)
	}
}

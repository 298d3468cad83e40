package sim

import (
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// largeCluster is the cluster size from which a random node rarely holds a replica of the topic. In such a cluster,
// faults and reads are directed at the nodes that do.
const largeCluster = 20

// nodeName returns the name of the i-th node. The first letter determines its zone.
func nodeName(i int) string {
	const letters = 26
	name := string(rune('a' + i%letters))
	if i >= letters {
		name += fmt.Sprint(i / letters)
	}
	return name
}

// involvedNode returns a random node. In a large cluster it prefers the replicas of open segments and the voters.
func (s *sim) involvedNode() *node {
	if len(s.nodes) < largeCluster || s.Chance(5) {
		return s.nodeAmong(nil)
	}
	var stores []ident.StoreID
	if t := s.oracle.topic(); t != nil && !s.Chance(4) {
		stores = t.Route(ident.Position(s.Rand.Uint64())).Open.Replicas
	} else if n := s.randomMember(); n != nil {
		m, _ := n.control.Membership(catalog.Root)
		stores = m.Voters()
	}
	return s.nodeAmong(stores)
}

// nodeAmong returns a random node. In a large cluster, it chooses among the nodes of the given stores, if any.
func (s *sim) nodeAmong(stores []ident.StoreID) *node {
	if len(s.nodes) >= largeCluster {
		if stores = slices.DeleteFunc(slices.Clone(stores), ident.StoreID.IsZero); len(stores) > 0 {
			return s.nodeOf(stores[s.Rand.IntN(len(stores))])
		}
	}
	return s.nodes[s.Rand.IntN(len(s.nodes))]
}

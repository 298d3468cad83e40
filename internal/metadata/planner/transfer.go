package planner

import (
	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// TransferTarget chooses the next leader of a range among the other live nodes, preferring replicas of the open
// segment. It uses rendezvous hashing on the range ID, which spreads one leader's ranges over several targets.
func TransferTarget(nodes []*catalog.Node, live func(ident.StoreID) bool, cr *catalog.Range) (heir catalog.Owner, any bool) {
	best, bestHas := uint64(0), false
	for _, n := range nodes {
		if !inService(n) || n.Store == cr.Owner.Store || !live(n.Store) {
			continue
		}
		has, score := cr.Open != nil && cr.Open.On(n.Store), xxh3.HashSeed(n.Store[:], uint64(cr.ID))
		if !any || has && !bestHas || has == bestHas && score > best {
			heir, any, best, bestHas = catalog.Owner{Store: n.Store, Process: n.Process}, true, score, has
		}
	}
	return heir, any
}

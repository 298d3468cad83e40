package planner

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// spreadAll applies SpreadReaders, and returns the number of readers that moved and the largest store's load.
func spreadAll(readers []Reader, stores int) (moved, most int) {
	load := make([]int, stores)
	for i, to := range SpreadReaders(readers, stores) {
		if load[to]++; to != readers[i].Store {
			readers[i].Store = to
			moved++
		}
	}
	return moved, slices.Max(load)
}

func TestSpreadReadersIsEvenAndStable(t *testing.T) {
	for seed := range uint64(100) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var readers []Reader
		for range 100 {
			readers = append(readers, Reader{Hash: rng.Uint64()})
			if moved, _ := spreadAll(readers, 5); moved > 10 {
				t.Fatalf("seed %d: creating reader %d moved %d", seed, len(readers), moved)
			}
		}
		for _, c := range []struct{ stores, most, moves int }{{5, 22, 0}, {6, 19, 40}, {3, 37, 80}, {1, 100, 80}} {
			moved, most := spreadAll(readers, c.stores)
			if again, _ := spreadAll(readers, c.stores); most > c.most || moved > c.moves || again > 0 {
				t.Fatalf("seed %d, %d stores: at most %d in one, after %d and %d moves", seed, c.stores, most, moved, again)
			}
		}
	}
}

func TestProtectionFollowsTopicsWithinClusterSize(t *testing.T) {
	for _, c := range []struct {
		topics          []map[string]string
		nodes, zones    int
		replicas, spans uint8
	}{
		{nil, 5, 1, 0, 0},
		{[]map[string]string{{"replicas": "1"}}, 5, 1, 0, 0},
		{[]map[string]string{{"replicas": "5"}, {"replicas": "4"}}, 9, 1, 5, 0},
		{[]map[string]string{{"replicas": "5"}}, 3, 1, 0, 0},
		{[]map[string]string{{"replicas": "5"}, {"spread-min": "3"}}, 5, 3, 5, 3},
		{[]map[string]string{{"spread-min": "3"}}, 5, 2, 0, 2},
		{[]map[string]string{{"spread-min": "3", "spread-mode": "soft"}}, 5, 3, 0, 0},
	} {
		var nodes []*catalog.Node
		for i := range c.nodes {
			nodes = append(nodes, &catalog.Node{Store: ident.StoreID{byte(i + 1)}, Attrs: map[string]string{"zone": fmt.Sprint(i % c.zones)}})
		}
		var p Protection
		for _, values := range c.topics {
			s, err := catalog.ParseSettings(values)
			if err != nil {
				t.Fatal(err)
			}
			p.Cover(&s)
		}
		before := catalog.DefaultSettings()
		before.Replicas = 7
		if got := p.Apply(before, nodes); got.Replicas != c.replicas || got.SpreadMin != c.spans || got.Check() != nil {
			t.Errorf("%+v: replicas=%d, spread-min=%d, %v", c, got.Replicas, got.SpreadMin, got.Check())
		}
	}
}

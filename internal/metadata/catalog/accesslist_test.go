package catalog

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestAccessListMatchesMap(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var list AccessList
	model := map[string]*Access{}
	for round := range 60 {
		before, modelBefore := list, maps.Clone(model)
		for range rng.IntN(200) {
			a := &Access{Name: fmt.Sprint(rng.IntN(4 * maxAccessChunk)), Value: make([]byte, 1+rng.IntN(9))}
			if round < 30 && rng.IntN(5) > 0 {
				list, model[a.Name] = list.with(a), a
			} else {
				list = list.Without(a.Name)
				delete(model, a.Name)
			}
		}
		var want []*Access
		bytes := 0
		for _, name := range slices.Sorted(maps.Keys(model)) {
			if want, bytes = append(want, model[name]), bytes+len(model[name].Value); list.Get(name) != model[name] {
				t.Fatalf("round %d: entry %s is not found", round, name)
			}
		}
		if !slices.Equal(slices.Collect(list.All()), want) || list.len != len(want) || list.bytes != bytes {
			t.Fatalf("round %d: %d entries of %d bytes, want %d of %d", round, list.len, list.bytes, len(want), bytes)
		}
		for name, a := range list.ChangesSince(before) {
			if modelBefore[name] == a {
				t.Fatalf("round %d: entry %s has not changed", round, name)
			}
			if modelBefore[name] = a; a == nil {
				delete(modelBefore, name)
			}
		}
		if !maps.Equal(modelBefore, model) {
			t.Fatalf("round %d: the changes are incomplete", round)
		}
	}
}

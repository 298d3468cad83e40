package keyindex

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/quirelog/quire/internal/base/keyspace"
)

// Lookups stay correct when splits, sweeps and copy-on-write move keys after their hints were recorded.
func TestStaleHintsAreHarmless(t *testing.T) {
	x, model, draw := &Index{table: NewTable()}, map[string]int64{}, rand.New(rand.NewPCG(1, 1))
	key := func(int) []byte { return fmt.Append(nil, draw.IntN(2*smallTable)) }
	hinted := 0
	for range 20 {
		clone, before := x.table.Clone(), maps.Clone(model)
		for range smallTable {
			x.Prefetch(2, key)
			k, n := key(0), draw.Int64()
			x.table.Set(k, keyspace.PositionOf(k)).Number, model[string(k)] = n, n
		}
		for range 20 {
			x.table.Sweep(key(0), func(k []byte, e *Entry) bool {
				if e.Number%4 > 0 {
					delete(model, string(k))
				}
				return e.Number%4 == 0
			})
		}
		for table, want := range map[*Table]map[string]int64{x.table: model, clone: before} {
			for i := range 2 * smallTable {
				k := fmt.Append(nil, i)
				if l, _ := table.hinted(keyspace.PositionOf(k)); l != nil {
					hinted++
				}
				n, has := want[string(k)]
				if e := table.Get(k, keyspace.PositionOf(k)); has != (e != nil) || has && e.Number != n {
					t.Fatalf("key %s has %v, want %d", k, e, n)
				}
			}
		}
	}
	if hinted < smallTable {
		t.Errorf("only %d look-ups had a hint", hinted)
	}
}

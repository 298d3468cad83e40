package keyindex

import (
	"encoding/binary"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/keyspace"
)

// Tables and their clones are compared with Go maps under random operations.
func TestTableMatchesSortedMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		type pair struct {
			table *Table
			model map[string]int64
		}
		pairs := []pair{{NewTable(), map[string]int64{}}}
		one := func() *pair { return &pairs[rapid.IntRange(0, len(pairs)-1).Draw(t, "table")] }
		key := rapid.Custom(func(t *rapid.T) string {
			return fmt.Sprintf("%0*d", rapid.IntRange(0, 4).Draw(t, "width"), rapid.IntRange(0, 2000).Draw(t, "key"))
		})
		t.Repeat(map[string]func(*rapid.T){
			"set": func(t *rapid.T) {
				p, first, n := one(), rapid.IntRange(0, 2000).Draw(t, "first"), rapid.IntRange(1, 300).Draw(t, "n")
				for i := range n {
					k := fmt.Sprint(first + i*7)
					p.table.Set([]byte(k), keyspace.PositionOf([]byte(k))).Number = int64(i)
					p.model[k] = int64(i)
				}
			},
			"clone": func(t *rapid.T) {
				if p := one(); len(pairs) < 4 {
					pairs = append(pairs, pair{p.table.Clone(), maps.Clone(p.model)})
				}
			},
			"sweep": func(t *rapid.T) {
				p, from, mod := one(), key.Draw(t, "from"), rapid.Int64Range(1, 4).Draw(t, "mod")
				for next, more := []byte(from), true; more; {
					next, more = p.table.Sweep(next, func(k []byte, e *Entry) bool {
						keep := string(k) < from || e.Number%mod != 0
						if !keep {
							delete(p.model, string(k))
						}
						return keep
					})
				}
			},
			"": func(t *rapid.T) {
				p, from := one(), key.Draw(t, "from")
				var want []string
				for _, k := range slices.Sorted(maps.Keys(p.model)) {
					if k >= from {
						want = append(want, fmt.Sprint(k, p.model[k]))
					}
				}
				var got []string
				for k, e := range p.table.From([]byte(from)) {
					got = append(got, fmt.Sprint(string(k), e.Number))
				}
				if !slices.Equal(got, want) || p.table.Len() != len(p.model) {
					t.Fatalf("from %q: %d of %d keys, want %d of %d", from, len(got), p.table.Len(), len(want), len(p.model))
				}
				n, has := p.model[from]
				if e := p.table.Get([]byte(from), keyspace.PositionOf([]byte(from))); (e != nil) != has || has && e.Number != n {
					t.Fatalf("%q is %v, want %d, %v", from, e, n, has)
				}
			},
		})
	})
}

// keyOf returns the i-th of a sequence of 16-byte keys in pseudorandom order.
func keyOf(b []byte, i int) []byte {
	b = binary.BigEndian.AppendUint64(b[:0], uint64(i)*0x9e3779b97f4a7c15)
	return binary.BigEndian.AppendUint64(b, uint64(i))
}

// BenchmarkTable measures the time and memory overhead per key.
func BenchmarkTable(b *testing.B) {
	for _, keys := range []int{1_000_000, 10_000_000} {
		b.Run(fmt.Sprint(keys), func(b *testing.B) {
			var key []byte
			table := NewTable()
			b.Run("fill", func(b *testing.B) {
				for b.Loop() {
					table = NewTable()
					for i := range keys {
						key = keyOf(key, i)
						table.Set(key, keyspace.PositionOf(key)).Number = int64(i)
					}
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(keys), "ns/key")
				var m runtime.MemStats
				runtime.GC()
				runtime.ReadMemStats(&m)
				b.ReportMetric(float64(m.HeapAlloc)/float64(keys)-16, "B/key-beside")
			})
			b.Run("get", func(b *testing.B) {
				for i := 0; b.Loop(); i = (i + 7919) % keys {
					key = keyOf(key, i)
					if e := table.Get(key, keyspace.PositionOf(key)); e == nil || e.Number != int64(i) {
						b.Fatal(i)
					}
				}
			})
		})
	}
}

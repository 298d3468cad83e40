package redisstream

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestSortedMatchesMap(t *testing.T) {
	for seed := range uint64(20) {
		draw := rand.New(rand.NewPCG(seed, 0))
		var s sorted[uint64]
		model, last := map[uint64]uint64{}, uint64(0)
		for step := range uint64(6000) {
			at := draw.Uint64N(last + 2)
			switch n, shrinks := draw.IntN(1000), step/1500%2 == 1; {
			case n == 0:
				cut := 0
				s.truncate(ID{Ms: at}, func(*uint64) { cut++ })
				before := len(model)
				if maps.DeleteFunc(model, func(id, _ uint64) bool { return id >= at }); cut != before-len(model) {
					t.Fatalf("seed %d: truncation reported %d values, want %d", seed, cut, before-len(model))
				}
			case n < 100 || shrinks:
				if shrinks && n%2 == 0 { // pick the next ID that exists
					s.each(ID{Ms: at * (seed % 2)}, MaxID, func(id ID, _ *uint64) bool { at = id.Ms; return false })
				}
				want, there := model[at]
				if v, had := s.remove(ID{Ms: at}); had != there || v != want {
					t.Fatalf("seed %d: removed %d, %v of %d, want %d, %v", seed, v, had, at, want, there)
				}
				delete(model, at)
			default:
				if n > 500 {
					last += 1 + draw.Uint64N(3)
					at = last
				}
				s.put(ID{Ms: at}, step)
				model[at] = step
			}
			if step%50 == 0 {
				compare(t, &s, model, draw.Uint64N(last+2), draw.Uint64N(last+2))
				compare(t, &s, model, 0, last)
			}
		}
	}
}

func compare(t *testing.T, s *sorted[uint64], model map[uint64]uint64, from, to uint64) {
	t.Helper()
	want := slices.DeleteFunc(slices.Sorted(maps.Keys(model)), func(id uint64) bool { return id < from || id > to })
	var got []uint64
	see := func(id ID, v *uint64) bool {
		got = append(got, id.Ms)
		return *v == model[id.Ms] && s.get(id) == v
	}
	if s.each(ID{Ms: from}, ID{Ms: to}, see); !slices.Equal(got, want) || s.len() != len(model) {
		t.Fatalf("from %d to %d of %d values: %v, want %v", from, to, s.len(), got, want)
	}
	got = nil
	s.eachReverse(ID{Ms: from}, ID{Ms: to}, see)
	if slices.Reverse(got); !slices.Equal(got, want) {
		t.Fatalf("back from %d to %d: %v, want %v", to, from, got, want)
	}
	for _, chunk := range s.chunks {
		if len(chunk) > chunkSlots || cap(chunk) > max(8*len(chunk), 8) && &chunk[0] != &s.chunks[len(s.chunks)-1][0] {
			t.Fatalf("a chunk has %d values, and memory for %d", len(chunk), cap(chunk))
		}
	}
}

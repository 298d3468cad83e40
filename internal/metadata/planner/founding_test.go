package planner

import (
	"strings"
	"testing"
)

func TestCheckFounding(t *testing.T) {
	self := Seed{Addr: "a", State: SeedSelf, Store: store(1)}
	empty := func(addr string, n int) Seed {
		return Seed{Addr: addr, State: SeedEmpty, Store: store(n), Founder: "a"}
	}
	for _, c := range []struct {
		name   string
		seeds  []Seed
		needed int
		want   string // a part of the error, empty for none
	}{
		{"all empty", []Seed{self, empty("b", 2), empty("c", 3)}, 3, ""},
		{"one unreachable", []Seed{self, empty("b", 2), {Addr: "c"}}, 3, "waiting for c"},
		{"enough without it", []Seed{self, empty("b", 2), {Addr: "c"}}, 2, ""},
		{"one may have data", []Seed{self, empty("b", 2), {Addr: "c", State: SeedOccupied}}, 2, "node at c may belong"},
		{"not first", []Seed{empty("b", 2), self}, 2, "only the node at b"},
		{"two names of one node", []Seed{self, empty("b", 2), empty("c", 2)}, 3, "lead to only 2"},
		{"another founder", []Seed{self, {Addr: "b", State: SeedEmpty, Store: store(2), Founder: "b"}}, 2, "same list"},
	} {
		err := CheckFounding(c.seeds, c.needed)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", c.name, err, c.want)
		}
	}
}

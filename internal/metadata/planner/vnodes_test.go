package planner

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/multiraft"
)

func TestVnodeMembershipFollowsRoot(t *testing.T) {
	one := func(n int) []ident.StoreID { return []ident.StoreID{store(n)} }
	for _, c := range []struct {
		name    string
		m, root multiraft.Membership
		dead    int
		want    multiraft.Change
	}{
		{name: "the same", m: group([]int{1, 2, 3}, []int{4}), root: group([]int{3, 2, 1}, []int{4})},
		{name: "a new voter learns first", m: group([]int{1, 2, 3}, nil), root: group([]int{1, 2, 4}, nil), want: multiraft.Change{Learners: one(4)}},
		{name: "then it votes", m: group([]int{1, 2, 3}, []int{4}), root: group([]int{1, 2, 4}, nil), want: multiraft.Change{Voters: one(4)}},
		{name: "then the old one leaves", m: group([]int{1, 2, 3, 4}, nil), root: group([]int{1, 2, 4}, nil), want: multiraft.Change{Remove: one(3)}},
		{name: "nobody leaves for a dead one", m: group([]int{1, 2, 3}, []int{4}), root: group([]int{1, 2, 4}, nil), dead: 4},
		{name: "the dead leave first", m: group([]int{1, 2, 3, 4, 5}, nil), root: group([]int{1, 2, 3}, nil), dead: 5, want: multiraft.Change{Remove: one(5)}},
		{name: "three become one in one step", m: group([]int{1, 2, 3}, nil), root: group([]int{1}, []int{2}), want: multiraft.Change{Remove: stores(2, 3)}},
		{name: "a majority stays alive", m: group([]int{1, 2, 3}, nil), root: group([]int{1}, []int{2, 3}), dead: 1},
		{name: "a learner leaves", m: group([]int{1}, []int{2}), root: group([]int{1}, nil), want: multiraft.Change{Remove: one(2)}},
		{name: "nothing is known of the root", m: group([]int{1}, []int{2})},
	} {
		got, due := VnodeMembers(c.m, c.root, func(s ident.StoreID) bool { return s != store(c.dead) })
		if diff := cmp.Diff(c.want, got); diff != "" || due == cmp.Equal(got, multiraft.Change{}) {
			t.Errorf("%s: due %v\n%s", c.name, due, diff)
		}
	}
}

package client

import (
	"fmt"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

func leaderRoute(topic string, cuts []uint64, owners ...uint32) *quirev1.Route {
	return &quirev1.Route{
		Kind: quirev1.Route_KIND_LEADER, Topic: topic, Cuts: cuts, Owners: owners, Nodes: []*quirev1.RouteNode{{Id: "a"}, {Id: "b"}},
	}
}

func TestRouteTableFindsOwnerOfPosition(t *testing.T) {
	var table routeTable
	table.learn(leaderRoute("t", []uint64{10, 20}, 1, 0, 1), "a")
	for at, owner := range map[ident.Position]string{0: "b", 9: "b", 10: "a", 19: "a", 20: "b", 1 << 63: "b"} {
		want(t, table.owner(wire.LeaderOf("t"), at).id, owner)
	}
	want(t, table.owner(wire.QueueOf("t", ""), 0), nil)
}

func TestRouteTableDropsEmptyAndMalformedRoutes(t *testing.T) {
	for _, m := range []*quirev1.Route{
		leaderRoute("t", nil), leaderRoute("t", nil, 2), leaderRoute("t", []uint64{1}, 0), leaderRoute("t", []uint64{2, 1}, 0, 1, 0),
	} {
		var table routeTable
		table.learn(leaderRoute("t", nil, 1), "a")
		table.learn(m, "a")
		want(t, table.owner(wire.LeaderOf("t"), 0), nil)
	}
}

func TestFullRouteTableKeepsSubjectsInUse(t *testing.T) {
	var table routeTable
	table.learn(leaderRoute("busy", nil, 1), "a")
	for i := range 3 * maxRouteSubjects {
		table.learn(leaderRoute(fmt.Sprint(i), nil, 1), "a")
		if table.owner(wire.LeaderOf("busy"), 0) == nil || len(table.subjects) > maxRouteSubjects {
			t.Fatalf("after %d subjects, the table has %d, and the busy one is %v", i, len(table.subjects), table.subjects[wire.LeaderOf("busy")])
		}
	}
	want(t, table.owner(wire.LeaderOf("0"), 0), nil)
}

func TestRoutePauseDoublesAndStartsOver(t *testing.T) {
	var table routeTable
	n, now := routeNode{id: "b"}, time.Unix(1000, 0)
	pause := func() (seconds int) {
		table.fail(n, now)
		table.fail(n, now) // a second request of the same outage
		for ; table.avoids(n, now); now = now.Add(time.Second) {
			seconds++
		}
		return seconds
	}
	for _, seconds := range []int{1, 2, 4, 8, 16, 32, 60, 60} {
		want(t, pause(), seconds)
	}
	now = now.Add(2 * maxRoutePause)
	want(t, pause(), 1)
}

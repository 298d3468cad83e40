package native

import (
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
)

func TestRouteIsSentOnChangeAndRepeatedWhileRemote(t *testing.T) {
	var s routeSchedule
	now := time.Unix(1000, 0)
	// sent makes a request each millisecond for 12 seconds, and returns the times of the frames.
	sent := func(digest uint64, remote bool) (ms []int) {
		for i := range 12_000 {
			if s.due(1, now) && s.found(1, digest, remote, now) {
				ms = append(ms, i)
			}
			now = now.Add(time.Millisecond)
		}
		return ms
	}
	if got := sent(1, false); !slices.Equal(got, []int{0}) {
		t.Errorf("a local route was sent at %v", got)
	}
	if got := sent(2, true); !slices.Equal(got, []int{0, 200, 600, 1400, 3000, 6200, 11200}) {
		t.Errorf("a remote route was sent at %v", got)
	}
}

func TestRouteScheduleIsLimited(t *testing.T) {
	var s routeSchedule
	now := time.Unix(1000, 0)
	for subject := range uint64(2 * maxRouteSubjects) {
		if s.due(subject, now) {
			s.found(subject, 1, true, now)
		}
	}
	if len(s.subjects) != maxRouteSubjects {
		t.Errorf("the schedule has %d subjects", len(s.subjects))
	}
	if !s.due(1<<20, now.Add(routeSubjectLifetime)) || len(s.subjects) != 0 {
		t.Errorf("%d unused subjects were kept", len(s.subjects))
	}
}

func TestRouteMessageNamesEachNodeOnce(t *testing.T) {
	a, b := api.RouteNode{Store: ident.StoreID{1}, Listen: "a:1"}, api.RouteNode{Store: ident.StoreID{2}}
	got := routeMessage(wire.LeaderOf("t"), []api.RouteSpan{{Node: a}, {First: 10, Node: b}, {First: 20, Node: a}})
	want := &quirev1.Route{
		Kind: quirev1.Route_KIND_LEADER, Topic: "t", Cuts: []uint64{10, 20}, Owners: []uint32{0, 1, 0},
		Nodes: []*quirev1.RouteNode{{Id: a.Store.String(), Address: "a:1"}, {Id: b.Store.String()}},
	}
	if diff := cmp.Diff(want, got, protocmp.Transform()); diff != "" {
		t.Error(diff)
	}
}

func TestRouteConnectionIsRefusedByOtherOrBusyNode(t *testing.T) {
	s := serve(t, &fakeBroker{}, Config{MaxConnections: 4})
	s.srv.node = "b"
	for i, c := range []struct {
		to   string
		want wire.Type
	}{{"b", wire.TypeHelloResponse}, {"c", wire.TypeError}, {"", wire.TypeHelloResponse}, {"b", wire.TypeError}} {
		p := s.dial()
		p.write([]byte(wire.Preface))
		p.send(wire.TypeHelloRequest, 1, &quirev1.HelloRequest{MinVersion: 1, MaxVersion: 1, RouteTo: c.to})
		if f, m := p.next(); f.Type != c.want {
			t.Errorf("connection %d got %v", i, m)
		}
	}
}

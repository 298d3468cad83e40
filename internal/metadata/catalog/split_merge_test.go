package catalog

import (
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/status"
)

const half = ident.Position(1) << 63

func endingOf(r *Range, seal Seal) Ending {
	return Ending{Range: r.ID, Epoch: r.Epoch, Version: r.Version, Open: r.Open.ID, Seal: seal}
}

// splitOrders creates a topic and splits it in the middle after 100 records.
func splitOrders(t *testing.T) (*State, *Topic, Split) {
	t.Helper()
	s := New()
	topic := apply(t, s, createOrders(identity(0xa1))).Topic
	split := Split{
		Topic: topic.ID, At: half,
		Ending: endingOf(topic.Ranges[0], Seal{End: 100, Digest: 7, Users: 90, Bytes: 5000, LastTime: 2_000_000}),
	}
	return s, apply(t, s, split).Topic, split
}

// A boundary keeps its ByLoad mark through other splits and merges, until the ranges on both sides of it are
// merged.
func TestSplitByLoadIsRemembered(t *testing.T) {
	s, topic, _ := splitOrders(t)
	byLoad := func() (list []bool) {
		for _, r := range topic.Ranges {
			if !r.Sealed() {
				list = append(list, r.ByLoad)
			}
		}
		return list
	}
	reshape := func(c Command, want ...bool) {
		t.Helper()
		topic = apply(t, s, c).Topic
		equal(t, byLoad(), want)
	}
	empty := func(r *Range) Ending { return endingOf(r, EmptySeal(*r.Open)) }
	equal(t, byLoad(), []bool{false, false})
	high := topic.Ranges[2]
	reshape(Split{Topic: topic.ID, Ending: empty(high), At: half + 100, ByLoad: true}, false, false, true)
	reshape(Split{Topic: topic.ID, Ending: empty(topic.Ranges[4]), At: half + 200}, false, false, true, false)
	reshape(Merge{Topic: topic.ID, Left: empty(topic.Ranges[5]), Right: empty(topic.Ranges[6])}, false, false, true)
	equal(t, s.minVersion(), uint32(6))
	reshape(Merge{Topic: topic.ID, Left: empty(topic.Ranges[3]), Right: empty(topic.Ranges[7])}, false, false)
}

func TestSplitSealsParentAndCreatesTwoChildren(t *testing.T) {
	s, topic, split := splitOrders(t)
	parent, low, high := topic.Ranges[0], topic.Ranges[1], topic.Ranges[2]
	equal(t, parent.Children, []ident.RangeID{2, 3})
	if !parent.Sealed() || parent.End() != 100 || len(parent.Segments) != 1 {
		t.Errorf("parent %+v", parent)
	}
	for _, c := range []struct {
		r        *Range
		id       ident.RangeID
		keyRange keyspace.KeyRange
		open     ident.SegmentID
	}{{low, 2, keyspace.KeyRange{Last: half - 1}, 2}, {high, 3, keyspace.KeyRange{First: half, Last: keyspace.Full().Last}, 3}} {
		equal(t, c.r, &Range{
			ID: c.id, KeyRange: c.keyRange, Epoch: 2, Owner: process1, Version: 1, LastTime: 2_000_000,
			Parents: []ident.RangeID{1}, Open: &OpenSegment{ID: c.open, Epoch: 2, Replicas: []ident.StoreID{store1}},
		})
	}
	repeat(t, s, split)

	// Late commands for the sealed parent are conflicts.
	conflict(t, s, Roll{Topic: topic.ID, Range: 1, Epoch: 1, Version: 1, Open: 1, Seal: split.Ending.Seal})
	other := split
	other.At = half + 1
	conflict(t, s, other)
	other = split
	other.Ending.Seal.End++
	conflict(t, s, other)
}

func TestMergeSealsParentsAndCreatesOneChild(t *testing.T) {
	s, topic, _ := splitOrders(t)
	merge := Merge{
		Topic: topic.ID,
		Left:  endingOf(topic.Ranges[1], Seal{End: 10, Digest: 1, Users: 10, Bytes: 1, LastTime: 3_000_000}),
		Right: endingOf(topic.Ranges[2], EmptySeal(*topic.Ranges[2].Open)),
	}
	res := apply(t, s, merge)
	equal(t, res.Retired, []Retired{{Segment: 3, Topic: topic.ID, Store: store1}})
	equal(t, res.Topic.Ranges[3], &Range{
		ID: 4, KeyRange: keyspace.Full(), Epoch: 3, Owner: process1, Version: 1, LastTime: 3_000_000,
		Parents: []ident.RangeID{2, 3}, Open: &OpenSegment{ID: 4, Epoch: 3, Replicas: []ident.StoreID{store1}},
	})
	repeat(t, s, merge)
	if n := res.Topic.ActiveRanges(); n != 1 {
		t.Errorf("%d leaves", n)
	}
}

func TestSplitAndMergeRejections(t *testing.T) {
	s, topic, _ := splitOrders(t)
	low, high := topic.Ranges[1], topic.Ranges[2]
	empty := func(r *Range) Ending { return endingOf(r, EmptySeal(*r.Open)) }
	for _, at := range []ident.Position{0, half, half + 5} {
		malformed(t, s, Split{Topic: topic.ID, Ending: empty(low), At: at})
	}
	malformed(t, s, Merge{Topic: topic.ID, Left: empty(high), Right: empty(low)})
	malformed(t, s, Merge{Topic: topic.ID, Left: empty(low), Right: empty(low)})

	// Of two concurrent commands for a range, the first wins.
	apply(t, s, Split{Topic: topic.ID, Ending: empty(low), At: half / 2})
	conflict(t, s, Split{Topic: topic.ID, Ending: empty(low), At: half / 4})
	conflict(t, s, Merge{Topic: topic.ID, Left: empty(low), Right: empty(high)})

	// A merge requires both ranges to have the same leader.
	granted := apply(t, s, Grant{
		Topic: topic.ID, Range: high.ID, Epoch: high.Epoch, Version: high.Version, Open: high.Open.ID,
		Seal: EmptySeal(*high.Open), Owner: process2,
	}).Topic
	conflict(t, s, Merge{Topic: topic.ID, Left: empty(granted.Ranges[4]), Right: empty(granted.Ranges[2])})
	refuseWith(t, s, status.TopicNotFound, Split{Topic: identity(9), Ending: empty(low), At: 1})
}

func TestOldSealedRangesArePrunedAfterTrim(t *testing.T) {
	s := New()
	topic := apply(t, s, createOrders(identity(0xa1))).Topic
	// Each iteration splits the first range and merges it again.
	for len(topic.Ranges)-topic.ActiveRanges() < MaxStubs {
		r := topic.Route(0)
		topic = mustApply(t, s, Split{Topic: topic.ID, Ending: endingOf(r, EmptySeal(*r.Open)), At: half}).Topic
		l, h := topic.Route(0), topic.Route(half)
		topic = mustApply(t, s, Merge{
			Topic: topic.ID, Left: endingOf(l, EmptySeal(*l.Open)), Right: endingOf(h, EmptySeal(*h.Open)),
		}).Topic
	}
	if err := s.Check(); err != nil {
		t.Fatal(err)
	}
	if n := len(topic.Ranges) - topic.ActiveRanges(); n != MaxStubs {
		t.Errorf("%d stubs, at most %d", n, MaxStubs)
	}
	if _, ok := topic.Range(1); ok {
		t.Error("the first range is still remembered")
	}
}

// mustApply is like apply but skips the invariant check, which is too slow for long histories.
func mustApply(t *testing.T, s *State, c Command) Result {
	t.Helper()
	res, err := s.Apply(c)
	if err != nil {
		t.Fatalf("%T: %v", c, err)
	}
	return res
}

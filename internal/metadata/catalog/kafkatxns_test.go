package catalog

import (
	"testing"

	"github.com/quirelog/quire/internal/base/feature"
)

func TestKafkaTxnsFlagIsStoredInVersion11(t *testing.T) {
	x := newRewritten(t)
	encoded, err := MarshalCommand(NoteKafkaTxns{x.topic().ID})
	equal(t, err, nil)
	note, err := UnmarshalCommand(encoded)
	equal(t, err, nil)
	x.twice(note)
	x.s = reloaded(t, x.s)
	equal(t, x.topic().KafkaTxns, true)
	equal(t, min(x.s.minVersion(), minCommandVersion(note)), 11)
	x.rejects(NoteKafkaTxns{apply(t, x.s, createOrders(identity(1))).Topic.ID}, ErrMalformed)
}

func TestTimelineChangesOnlyWithPossibleLoss(t *testing.T) {
	s := New()
	changes := func(f func()) bool {
		before := s.Timeline()
		f()
		s = reloaded(t, s)
		return s.Timeline() != before
	}
	restore := func(lossless bool) func() {
		return func() {
			equal(t, s.SkipIssuedIDs(Restore{Random: identity(1), Lossless: lossless}), nil)
			s = s.Moved(process3)
		}
	}
	equal(t, changes(restore(false)), false) // an older release must be able to read the result
	apply(t, s, PinLevel{feature.KafkaTxns.Level()})
	equal(t, changes(restore(false)), true)
	equal(t, changes(restore(false)), true)
	equal(t, changes(restore(true)), false)
	for i, name := range []string{"a", "b", "c"} {
		apply(t, s, PutNode{Node: Node{Store: numbered(i + 1), Process: identity(1), Name: name, Attrs: WithLevel(nil, feature.Latest)}})
	}
	for i, loss := range []bool{false, true} {
		equal(t, changes(func() { apply(t, s, RemoveNode{Store: numbered(i + 1), Process: identity(1), AcceptLoss: loss}) }), loss)
	}
}

func TestRemovalsRiseWhenOriginalsGo(t *testing.T) {
	x := newRewritten(t)
	has := func(first, end uint64) bool { return x.topic().HasOriginals(x.rng(), first, end) }
	rises := func(c Command) bool {
		before := x.topic().Removals(x.rng())
		apply(t, x.s, c)
		return x.topic().Removals(x.rng()) > before
	}
	commit := x.begin(100, 200)
	equal(t, has(100, 200), true)
	equal(t, rises(commit), true)
	equal(t, [...]bool{has(99, 200), has(100, 200), has(100, 201)}, [...]bool{true, false, true})
	equal(t, rises(Trim{Topic: x.topic().ID, TopicVersion: x.topic().Version, Range: x.rng().ID, Through: x.rng().Segments[0].ID}), true)
	equal(t, has(0, 200), false)
}

func TestRemovalsCoverWholeChain(t *testing.T) {
	g := newGrowingTopic(t, PartitionStarts{Offsets: []uint64{100}})
	g.apply(g.next())
	parent, heir := g.Ranges[0], g.Partitions()[0]
	before := g.Removals(heir)
	equal(t, g.HasOriginals(heir, 104, 105), true)
	g.apply(Trim{Topic: g.ID, TopicVersion: g.Version, Range: parent.ID, Through: parent.Segments[0].ID})
	equal(t, g.HasOriginals(heir, 104, 105), false)
	equal(t, g.Removals(heir) > before && g.Removals(heir) == g.Removals(parent), true)
}

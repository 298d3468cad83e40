package catalog

import (
	"errors"
	"slices"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
)

// rewritten works on the topic of addSealedPartition, and checks the state after each command.
type rewritten struct {
	*testing.T
	s *State
}

func newRewritten(t *testing.T) rewritten {
	x := rewritten{t, New()}
	addSealedPartition(t, x.s)
	return x
}

func (x rewritten) topic() *Topic { return x.s.byID[identity(0xdd)] }
func (x rewritten) rng() *Range   { return x.topic().Ranges[0] }

// twice applies a command and its duplicate.
func (x rewritten) twice(c Command) Result {
	x.Helper()
	res := apply(x.T, x.s, c)
	equal(x.T, res.Repeated, false)
	equal(x.T, apply(x.T, x.s, c).Repeated, true)
	loaded, err := load(snapshot(x.s))
	if err != nil || !slices.EqualFunc(snapshot(loaded), snapshot(x.s), slices.Equal) {
		x.Fatalf("the snapshot after %+v does not load: %v", c, err)
	}
	return res
}

func (x rewritten) rejects(c Command, want error) {
	x.Helper()
	before := snapshot(x.s)
	if _, err := x.s.Apply(c); !errors.Is(err, want) || !slices.EqualFunc(before, snapshot(x.s), slices.Equal) {
		x.Fatalf("%+v: got %v, want %v and no change", c, err, want)
	}
}

func (x rewritten) beginning(base, end ident.Offset) BeginReplace {
	r := x.rng()
	return BeginReplace{x.topic().ID, r.ID, r.Replacements, base, end, r.Open.Replicas, identity(byte(r.Replacements + 1))}
}

// begin starts a replacement, and returns the command that commits it.
func (x rewritten) begin(base, end ident.Offset) CommitReplace {
	return CommitReplace{
		Topic: x.topic().ID, TopicVersion: x.topic().Version, Range: x.rng().ID, Segment: x.twice(x.beginning(base, end)).Opened.ID,
		Seal: Seal{End: end, Digest: 77, Users: uint64(end - base), Bytes: 300, LastTime: 1},
	}
}

func (x rewritten) erasing(key string) EraseKeys {
	t := x.topic()
	return EraseKeys{t.ID, t.LastErasure(), identity(byte(t.LastErasure() + 1)), 5, []KeyDigest{DigestKey(t.ID, []byte(key))}}
}

func addRewrites(t *testing.T, s *State) {
	x := rewritten{t, s}
	settings, err := x.topic().Settings.With(map[string]string{"compact": "true", "compact-percent": "5", "compact-within": "1h", "tombstone-age": "1m"})
	equal(t, err, nil)
	x.twice(AlterTopic{x.topic().ID, 1, identity(9), settings})
	x.twice(x.begin(0, 100))
	x.begin(0, 200)
	x.twice(NoteCompaction{x.topic().ID, x.rng().ID, Compaction{}, Compaction{150, true, 100, 7}})
	x.twice(x.erasing("ann"))
	x.twice(NoteSwept{x.topic().ID, x.rng().ID, 1, 100})
}

func TestReplacementTakesThePlaceOfItsInputs(t *testing.T) {
	x := newRewritten(t)
	old := x.rng().Segments
	commit := x.begin(0, 100)
	equal(t, x.rng().Stored(commit.Segment) != nil, true)
	equal(t, x.s.Excerpt([]*Topic{x.topic()}).ordered[0].Ranges[0].Replacing, nil)
	equal(t, x.twice(commit).Retired[0].Segment, old[0].ID)
	equal(t, x.rng().Segment(commit.Segment).End, 100)
	equal(t, x.rng().Segment(old[1].ID).End, 200)
	equal(t, x.rng().Replaced(99) && !x.rng().Replaced(100), true)
	x.rejects(Trim{x.topic().ID, 1, x.rng().ID, old[0].ID}, ErrConflict)
	equal(t, len(x.twice(x.begin(0, 200)).Retired), 2)
	equal(t, len(x.rng().Segments), 1)
	if _, err := load(slices.Collect(x.s.snapshot(10))); err == nil {
		t.Error("a version 10 snapshot with a replacement was accepted")
	}
}

func TestReplacementNeedsWholeSegmentsAndTheirCounts(t *testing.T) {
	x := newRewritten(t)
	for _, bounds := range [][2]ident.Offset{{0, 0}, {1, 100}, {0, 150}, {100, 300}, {200, 100}} {
		x.rejects(x.beginning(bounds[0], bounds[1]), ErrConflict)
	}
	late := x.beginning(0, 100)
	commit := x.begin(0, 100)
	short := commit
	short.Seal.Users--
	x.rejects(short, ErrMalformed)
	x.twice(commit)
	x.rejects(late, ErrConflict)
}

func TestInterruptedReplacementCannotCommitAndIsDeleted(t *testing.T) {
	for name, interrupt := range map[string]func(rewritten) Command{
		"another attempt": func(x rewritten) Command { return x.beginning(100, 200) },
		"retention":       func(x rewritten) Command { return Trim{x.topic().ID, 1, x.rng().ID, x.rng().Segments[0].ID} },
		"trim":            func(x rewritten) Command { return RaiseFloors{x.topic().ID, []RangeFloor{{x.rng().ID, Floor{5, 5}}}} },
		"settings":        func(x rewritten) Command { return AlterTopic{x.topic().ID, 1, identity(9), x.topic().Settings} },
	} {
		t.Run(name, func(t *testing.T) {
			x := newRewritten(t)
			commit := x.begin(0, 200)
			apply(t, x.s, interrupt(x))
			x.rejects(commit, ErrConflict)
			apply(t, x.s, AbortReplace{commit.Topic, commit.Range, commit.Segment})
			equal(t, x.s.IsRetired(Retired{commit.Segment, commit.Topic, x.rng().Owner.Store}), true)
		})
	}
	x := newRewritten(t)
	equal(t, len(x.twice(DeleteTopic{Topic: x.begin(0, 200).Topic}).Retired), 4)
}

func TestErasureCoversWhatWasSealedAtItsRequest(t *testing.T) {
	x := newRewritten(t)
	id, r, first := x.topic().ID, x.rng(), x.erasing("ann")
	x.twice(first)
	x.twice(Roll{Topic: id, Range: r.ID, Epoch: r.Epoch, Version: r.Version, Open: r.Open.ID, Seal: Seal{End: 300, Users: 100, LastTime: 1}})
	x.twice(x.erasing("bob"))
	has := func(at ident.Offset, key string) bool { return x.topic().ErasedRecords(2).Has(r.ID, at, []byte(key)) }
	equal(t, [5]bool{has(199, "ann"), has(299, "bob"), has(200, "ann"), has(300, "bob"), has(0, "eve")}, [5]bool{true, true})

	x.twice(NoteSwept{id, r.ID, 1, 100})
	x.rejects(ClearErasures{id, 1, 9}, ErrMalformed)
	x.twice(NoteSwept{id, r.ID, 1, 200})
	x.rejects(FinishErasures{id, 1}, ErrMalformed)
	x.twice(ClearErasures{id, 1, 9})
	x.twice(FinishErasures{id, 1})
	x.rejects(first, ErrConflict)
	equal(t, has(299, "bob") && !has(0, "ann"), true)

	x.twice(NoteSwept{id, r.ID, 2, 300})
	x.twice(ClearErasures{id, 2, 9})
	x.twice(FinishErasures{id, 2})
	equal(t, x.rng().Sweep == nil && x.topic().Erasures == nil, true)
}

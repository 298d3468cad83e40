package catalog

import (
	"errors"
	"slices"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
)

// growingTopic is a catalog with one partitioned topic, which is checked and reloaded after each command.
type growingTopic struct {
	t *testing.T
	s *State
	*Topic
}

func newGrowingTopic(t *testing.T, starts PartitionStarts) *growingTopic {
	g, create := &growingTopic{t: t, s: New()}, createNumbered(1, 0)
	create.Settings.Partitions, create.Settings.RetentionBytes, create.Starts = uint32(len(starts.Offsets)), 600, starts
	g.apply(create)
	return g
}

func (g *growingTopic) apply(c Command) {
	g.t.Helper()
	res, err := g.s.Apply(c)
	if err == nil {
		g.s, err = load(snapshot(g.s))
	}
	if err == nil {
		err = g.s.Check()
	}
	if err != nil {
		g.t.Fatal(err)
	}
	g.Topic, _ = g.s.Topic(res.Topic.ID)
}

// next returns the command that adds a partition after five more records.
func (g *growingTopic) next() Split {
	r := g.NextToSplit()
	at, _ := r.KeyRange.Middle()
	end := Ending{r.ID, r.Epoch, r.Version, r.Open.ID, Seal{End: r.Open.Base + 6, Users: 5, Bytes: 1}}
	return Split{Topic: g.ID, Ending: end, At: at, Partitions: g.Settings.Partitions + 1}
}

// layout returns the first key position and the end offset of each partition.
func (g *growingTopic) layout() (s PartitionStarts) {
	for _, r := range g.Partitions() {
		s.Positions, s.Offsets = append(s.Positions, uint64(r.KeyRange.First)), append(s.Offsets, r.KafkaOffset(r.Open.UserBefore))
	}
	return s
}

func TestSplitAddsPartitionAndContinuesOffsets(t *testing.T) {
	g := newGrowingTopic(t, PartitionStarts{Offsets: []uint64{100, 200}})
	g.apply(NoteCompaction{Topic: g.ID, Range: g.Ranges[0].ID, After: Compaction{Clean: 100}})
	stale := AlterTopic{Topic: g.ID, Version: g.Version, Token: ident.NewIncarnation(), Settings: g.Settings}
	for range 3 {
		split := g.next()
		g.apply(split)
		g.apply(split)
	}
	restored := newGrowingTopic(t, g.layout())
	for _, got := range []PartitionStarts{g.layout(), restored.layout()} {
		if !slices.Equal(got.Positions, []uint64{0, 4 << 61, 2 << 61, 6 << 61, 1 << 61}) || !slices.Equal(got.Offsets, []uint64{110, 205, 0, 0, 0}) {
			t.Errorf("the partitions begin at %x and end at %v", got.Positions, got.Offsets)
		}
	}
	restored.apply(restored.next())
	first := g.Partitions()[0]
	if g.FirstOffset(first) != 100 || first.Compacted().Clean != 100 || g.Ranges[0].Compaction != nil || g.Settings.RetentionBytes != 1500 {
		t.Errorf("got the start %d, the compaction %+v and the limit %d", g.FirstOffset(first), first.Compacted(), g.Settings.RetentionBytes)
	}
	skipping := g.next()
	skipping.Partitions++
	for _, c := range []Command{stale, skipping} {
		if _, err := g.s.Apply(c); !errors.Is(err, ErrConflict) {
			t.Errorf("an outdated %T returned %v", c, err)
		}
	}
	for _, link := range []*PartitionLink{nil, {0, 109}, {1, 0}, {5, 0}} {
		if first.Link = link; g.s.Check() == nil {
			t.Errorf("the link %v passed the check", link)
		}
	}
}

func TestRestoredEndIgnoresLaterGrowth(t *testing.T) {
	g := newGrowingTopic(t, PartitionStarts{Offsets: []uint64{100}})
	g.apply(g.next())
	for _, r := range g.Partitions() {
		r.Epoch += MinRestoreEpochs
		r.Open.Epoch = r.Epoch
	}
	for range 3 {
		if got := g.RestoredEnd(g.Partitions()[0]); got != 105 {
			t.Errorf("with %d partitions: got %d, want 105", g.Settings.Partitions, got)
		}
		g.apply(g.next())
	}
}

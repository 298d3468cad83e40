package catalog

import (
	"errors"
	"slices"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
)

// addSealedPartition creates a topic whose partition has two sealed segments of 100 records, and returns a summary of both.
func addSealedPartition(t *testing.T, s *State) NoteTimes {
	t.Helper()
	create := createOrders(identity(0xdd))
	create.Name.Topic, create.Settings.Partitions, create.Deletions = "timed", 1, s.deletions
	topic := apply(t, s, create).Topic
	note := NoteTimes{Topic: topic.ID}
	for end := ident.Offset(100); end <= 200; end += 100 {
		r := topic.Ranges[0]
		topic = apply(t, s, Roll{
			Topic: topic.ID, Range: r.ID, Epoch: r.Epoch, Version: r.Version, Open: r.Open.ID, Seal: Seal{End: end, Users: 100, Bytes: 5000, LastTime: 1},
		}).Topic
		note.Segments = append(note.Segments, SegmentTimes{r.ID, r.Open.ID, []TimeBlock{{end - 40, NoTime}, {end, 1_700_000_000_000_000}}})
	}
	return note
}

func TestTimeSummariesAreStoredOnceAndNeedVersion11(t *testing.T) {
	s := New()
	note := addSealedPartition(t, s)
	before, _ := s.Topic(note.Topic)
	equal(t, s.minVersion(), 10)
	equal(t, apply(t, s, note).Repeated, false)
	equal(t, apply(t, s, note).Repeated, true)
	equal(t, before.hasTimes(), false) // earlier entries are immutable
	loaded, err := load(snapshot(s))
	if err != nil {
		t.Fatal(err)
	}
	topic, _ := loaded.Topic(note.Topic)
	for i, g := range topic.Ranges[0].Segments {
		equal(t, slices.Equal(g.Times, note.Segments[i].Blocks), true)
	}
	if _, err := load(slices.Collect(s.snapshot(10))); err == nil {
		t.Error("a version 10 snapshot with time summaries was accepted")
	}
	equal(t, loaded.Excerpt([]*Topic{topic}).minVersion(), 10)
	equal(t, topic.hasTimes(), true)
	last := note.Segments[1]
	apply(t, s, Trim{Topic: note.Topic, TopicVersion: 1, Range: last.Range, Through: last.Segment})
	equal(t, apply(t, s, note).Repeated, true)
}

func TestTimeSummaryMustCoverItsSegment(t *testing.T) {
	s := New()
	note := addSealedPartition(t, s)
	var tooMany []TimeBlock
	for end := ident.Offset(101); end <= 200; end++ {
		tooMany = append(tooMany, TimeBlock{End: end})
	}
	for _, blocks := range [][]TimeBlock{nil, {{199, 0}}, {{201, 0}}, {{100, 0}, {200, 0}}, {{150, 0}, {150, 0}, {200, 0}}, tooMany} {
		note.Segments[1].Blocks = blocks
		equal(t, errors.Is(refuse(t, s, note), ErrMalformed), true)
	}
}

func TestLargestNoteTimesFitsInOneCommand(t *testing.T) {
	note := NoteTimes{Topic: identity(1)}
	for range MaxNotedTimeBlocks {
		note.Segments = append(note.Segments, SegmentTimes{counterBound, counterBound, []TimeBlock{{counterBound, NoTime}}})
	}
	encode(t, note)
}

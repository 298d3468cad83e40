package catalog

import (
	"fmt"
	"math"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	pb "github.com/quirelog/quire/internal/metadata/catalog/catalogpb"
)

const (
	// MaxSegmentTimeBlocks limits the blocks in the time summary of one segment.
	MaxSegmentTimeBlocks = 64
	// MaxNotedTimeBlocks limits the blocks in one NoteTimes command, so that it stays within MaxCommand.
	MaxNotedTimeBlocks = 512
)

// The values of TimeBlock.Highest for a block without user records, and for one that may have records of any time.
const (
	NoTime      = ident.Timestamp(math.MinInt64)
	UnknownTime = ident.Timestamp(math.MaxInt64)
)

// TimeBlock describes consecutive batches of a segment. It starts where the previous block ends, or at the segment's base.
type TimeBlock struct {
	End ident.Offset
	// Highest is an upper bound of the producers' times of the block's user records. It remains one if records are trimmed or lost.
	Highest ident.Timestamp
}

// SegmentTimes is the time summary of one sealed segment. Its last block ends with the segment.
type SegmentTimes struct {
	Range   ident.RangeID
	Segment ident.SegmentID
	Blocks  []TimeBlock
}

// NoteTimes stores the time summaries of sealed segments of a partitioned topic. It ignores the segments that have been deleted
// or have a summary, which makes the command idempotent.
type NoteTimes struct {
	Topic    ident.TopicID
	Segments []SegmentTimes
}

func (c NoteTimes) apply(s *State) (Result, error) {
	blocks := 0
	for _, x := range c.Segments {
		blocks += max(len(x.Blocks), 1)
	}
	if blocks > MaxNotedTimeBlocks {
		return Result{}, fmt.Errorf("%w: cannot store %d time blocks in one command, maximum is %d", ErrMalformed, blocks, MaxNotedTimeBlocks)
	}
	t, err := s.find(c.Topic)
	if err != nil {
		return Result{}, err
	}
	if !t.Partitioned() {
		return Result{}, fmt.Errorf("%w: topic %s has no partitions, so it has no time summaries", ErrMalformed, t.Name)
	}
	var changed []*Range
	for _, x := range c.Segments {
		at := slices.IndexFunc(changed, func(r *Range) bool { return r.ID == x.Range })
		r, ok := t.Range(x.Range)
		if !ok {
			continue
		}
		if at >= 0 {
			r = changed[at]
		}
		i, ok := r.FindSegment(x.Segment)
		if !ok || r.Segments[i].Times != nil {
			continue
		}
		if err := r.Segments[i].checkTimes(x.Blocks); err != nil {
			return Result{}, fmt.Errorf("%w: %w", ErrMalformed, err)
		}
		if at < 0 {
			r = new(*r)
			r.Segments = slices.Clone(r.Segments)
			changed = append(changed, r)
		}
		r.Segments[i].Times = slices.Clone(x.Blocks)
	}
	if len(changed) == 0 {
		return Result{Repeated: true, Topic: t}, nil
	}
	t = t.with(changed...)
	s.put(t)
	return Result{Topic: t}, nil
}

// checkTimes returns an error unless the blocks cover exactly the segment.
func (g *SealedSegment) checkTimes(blocks []TimeBlock) error {
	at := g.Base
	for _, b := range blocks {
		if b.End <= at {
			return fmt.Errorf("a time block of segment %v ends at offset %d, but starts at %d", g.ID, b.End, at)
		}
		at = b.End
	}
	if at != g.End || len(blocks) > MaxSegmentTimeBlocks {
		return fmt.Errorf("the time summary of segment %v has %d blocks and ends at offset %d, expected at most %d blocks and offset %d",
			g.ID, len(blocks), at, MaxSegmentTimeBlocks, g.End)
	}
	return nil
}

// hasTimes reports whether any of the topic's segments has a time summary.
func (t *Topic) hasTimes() bool {
	return t.Partitioned() && slices.ContainsFunc(t.Ranges, func(r *Range) bool {
		return slices.ContainsFunc(r.Segments, func(g SealedSegment) bool { return g.Times != nil })
	})
}

// withoutTimes returns the topic without its time summaries.
func (t *Topic) withoutTimes() *Topic {
	if !t.hasTimes() {
		return t
	}
	ranges := make([]*Range, len(t.Ranges))
	for i, r := range t.Ranges {
		r = new(*r)
		r.Segments = slices.Clone(r.Segments)
		for j := range r.Segments {
			r.Segments[j].Times = nil
		}
		ranges[i] = r
	}
	return t.with(ranges...)
}

func timeBlocksToPB(blocks []TimeBlock) (list []*pb.TimeBlock) {
	for _, b := range blocks {
		list = append(list, &pb.TimeBlock{End: uint64(b.End), HighestUs: int64(b.Highest)})
	}
	return list
}

func timeBlocksFromPB(list []*pb.TimeBlock) []TimeBlock {
	if len(list) == 0 {
		return nil
	}
	blocks := make([]TimeBlock, len(list))
	for i, m := range list {
		blocks[i] = TimeBlock{End: ident.Offset(m.GetEnd()), Highest: ident.Timestamp(m.GetHighestUs())}
	}
	return blocks
}

func noteTimesToPB(c NoteTimes) *pb.NoteTimes {
	m := &pb.NoteTimes{Topic: idBytes(c.Topic)}
	for _, x := range c.Segments {
		m.Segments = append(m.Segments, &pb.SegmentTimes{Range: uint64(x.Range), Segment: uint64(x.Segment), Blocks: timeBlocksToPB(x.Blocks)})
	}
	return m
}

func (d *decoder) noteTimes(m *pb.NoteTimes) NoteTimes {
	c := NoteTimes{Topic: d.id(m.GetTopic())}
	for _, x := range m.GetSegments() {
		c.Segments = append(c.Segments, SegmentTimes{ident.RangeID(x.GetRange()), ident.SegmentID(x.GetSegment()), timeBlocksFromPB(x.GetBlocks())})
	}
	return c
}

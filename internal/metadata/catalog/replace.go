package catalog

import (
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

// maxRetiredForReplacing keeps replacements from using up MaxRetired while a node is down, since failovers need it too.
const maxRetiredForReplacing = MaxRetired / 8

// Replacement marks a sealed segment that has taken the place of others. It covers the same offsets, but may lack some of their records,
// and has no producer state. It is immutable.
type Replacement struct {
	// NextChain is the Chain of the next segment, which continues the last of the original segments.
	NextChain uint64
	// Lost is the number of offsets at the segment's end whose records had been lost before.
	Lost uint64
}

// NextChain returns the Chain of the segment that follows g.
func (g *SealedSegment) NextChain() uint64 {
	if g.Replacement != nil {
		return g.Replacement.NextChain
	}
	return g.Digest
}

// ReadableEnd returns the offset from which the catalog knows the segment's records to be lost, or its End.
func (g *SealedSegment) ReadableEnd() ident.Offset {
	end := g.End
	if g.Replacement != nil {
		end -= ident.Offset(g.Replacement.Lost)
	}
	if g.Object.Committed() {
		end = min(end, g.End-ident.Offset(g.Object.Lost.Records))
	}
	return end
}

// ReplaceAttempt is a segment that is being written to replace the sealed segments from its Base up to End. Its first replica writes it.
// No reader sees it. It is immutable.
type ReplaceAttempt struct {
	OpenSegment
	End   ident.Offset
	Token ident.Incarnation
}

// BeginReplace allocates the segment that will replace the sealed segments from Base up to End, which must have one epoch. It retires the
// range's earlier attempt, so only the latest writer can commit. Token is the idempotency token.
type BeginReplace struct {
	Topic ident.TopicID
	Range ident.RangeID
	// Replacements must equal the range's count.
	Replacements uint64
	Base, End    ident.Offset
	Replicas     []ident.StoreID
	Token        ident.Incarnation
}

// CommitReplace puts the range's attempt in the place of its inputs, and retires their replicas and objects. The proposer must know that a
// majority of its replicas is verified and synced. Segment is the idempotency token.
type CommitReplace struct {
	Topic ident.TopicID
	// TopicVersion must still match, so that nothing is removed under outdated settings.
	TopicVersion uint64
	Range        ident.RangeID
	Segment      ident.SegmentID
	// Floor is the range's floor as the writer knew it. A newer one must not lie inside the segment, where the number of user records before
	// an offset may have changed.
	Floor ident.Offset
	Seal  Seal
	Lost  uint64
}

// AbortReplace retires the range's attempt if that is still Segment. The command is idempotent.
type AbortReplace struct {
	Topic   ident.TopicID
	Range   ident.RangeID
	Segment ident.SegmentID
}

func (c BeginReplace) apply(s *State) (Result, error) {
	if checkSlots(c.Replicas) != nil || c.Replicas[0].IsZero() || c.Token.IsZero() {
		return Result{}, fmt.Errorf("%w: a replacement in range %v needs a token and valid replicas, got %v", ErrMalformed, c.Range, c.Replicas)
	}
	t, r, err := s.findRange(c.Topic, c.Range)
	switch {
	case err != nil:
		return Result{}, err
	case t.Type != Log:
		return Result{}, fmt.Errorf("%w: the segments of %v topic %s cannot be replaced", ErrMalformed, t.Type, t.Name)
	case r.Replacing != nil && r.Replacing.Token == c.Token:
		return Result{Repeated: true, Topic: t, Opened: r.Replacing.OpenSegment}, nil
	case r.Replacements != c.Replacements:
		return Result{}, fmt.Errorf("%w: range %v has had %d replacements, expected %d", ErrConflict, r.ID, r.Replacements, c.Replacements)
	case len(s.retired) > maxRetiredForReplacing:
		return Result{}, status.New(status.LimitReached, "%d segment replicas are pending deletion: start or remove the nodes that are down", len(s.retired))
	}
	inputs := r.Inputs(c.Base, c.End)
	if inputs == nil {
		return Result{}, fmt.Errorf("%w: the offsets %d to %d of range %v are not whole sealed segments of one epoch", ErrConflict, c.Base, c.End, r.ID)
	}
	retired, err := s.retireSegments(t.ID, nil, r.Replacing)
	if err != nil {
		return Result{}, err
	}
	opened, next := inputs[0].OpenSegment, *r
	opened.ID, opened.Replicas = s.nextSegment, slices.Clone(c.Replicas)
	s.nextSegment = ownID(s, s.nextSegment+1)
	next.Replacements, next.Replacing = r.Replacements+1, &ReplaceAttempt{opened, c.End, c.Token}
	return Result{Topic: s.putRange(t, &next), Opened: opened, Retired: retired}, nil
}

func (c CommitReplace) apply(s *State) (Result, error) {
	t, r, err := s.findRange(c.Topic, c.Range)
	if err != nil {
		return Result{}, err
	}
	a := r.Replacing
	switch g := r.Segment(c.Segment); {
	case g != nil && g.Replacement != nil && g.Seal == c.Seal:
		return Result{Repeated: true, Topic: t}, nil
	case a == nil || a.ID != c.Segment:
		return Result{}, fmt.Errorf("%w: segment %v is not the replacement in progress in range %v", ErrConflict, c.Segment, r.ID)
	case t.Version != c.TopicVersion:
		return Result{}, fmt.Errorf("%w: topic %s has version %d, expected %d", ErrConflict, t.Name, t.Version, c.TopicVersion)
	case r.Floor.Offset != c.Floor && r.Floor.Offset > a.Base && r.Floor.Offset < a.End:
		return Result{}, fmt.Errorf("%w: range %v was trimmed to offset %d during the replacement", ErrConflict, r.ID, r.Floor.Offset)
	case slices.ContainsFunc(a.Replicas, s.lost):
		return Result{}, fmt.Errorf("%w: a replica of segment %v was lost during the replacement", ErrConflict, a.ID)
	}
	from, to := r.SegmentsBefore(a.Base), r.SegmentsBefore(a.End)
	last := &r.Segments[to-1]
	if c.Seal.End != a.End || a.UserBefore+c.Seal.Users != last.UserBefore+last.Users || c.Seal.LastTime != last.LastTime || c.Lost > uint64(a.End-a.Base) {
		return Result{}, fmt.Errorf("%w: the replacement ends with %+v, but segment %v with %+v", ErrMalformed, c.Seal, last.ID, last.Seal)
	}
	retired, err := s.retireSegments(t.ID, r.Segments[from:to], nil)
	if err != nil {
		return Result{}, err
	}
	next, g := *r, SealedSegment{OpenSegment: a.OpenSegment, Seal: c.Seal, Replacement: &Replacement{last.NextChain(), c.Lost}}
	next.Segments, next.Replacing = slices.Concat(r.Segments[:from], []SealedSegment{g}, r.Segments[to:]), nil
	return Result{Topic: s.putRange(t, &next), Retired: retired}, nil
}

func (c AbortReplace) apply(s *State) (Result, error) {
	t, r, err := s.findRange(c.Topic, c.Range)
	if err != nil {
		return Result{}, err
	}
	if r.Replacing == nil || r.Replacing.ID != c.Segment {
		return Result{Repeated: true, Topic: t}, nil
	}
	retired, err := s.retireSegments(t.ID, nil, r.Replacing)
	if err != nil {
		return Result{}, err
	}
	next := *r
	next.Replacing = nil
	return Result{Topic: s.putRange(t, &next), Retired: retired}, nil
}

// Inputs returns the sealed segments that cover exactly the offsets from base up to end, or nil unless one segment can replace them.
func (r *Range) Inputs(base, end ident.Offset) []SealedSegment {
	from, to := r.SegmentsBefore(base), r.SegmentsBefore(end)
	if from >= to || r.Segments[from].Base != base || r.Segments[to-1].End != end || r.Segments[from].Epoch != r.Segments[to-1].Epoch {
		return nil
	}
	return r.Segments[from:to]
}

// Replaced reports whether an offset lies in a replacement.
func (r *Range) Replaced(at ident.Offset) bool {
	i := r.SegmentsBefore(at)
	return at >= r.Start && i < len(r.Segments) && r.Segments[i].Replacement != nil
}

func (r *Range) checkReplacements() error {
	for i := range r.Segments {
		if g := &r.Segments[i]; g.Replacement != nil && (r.Replacements == 0 || g.Replacement.Lost > uint64(g.End-g.Base)) {
			return fmt.Errorf("replacement %v is not counted in its range, or has lost more records than it covers", g.ID)
		}
	}
	a := r.Replacing
	if a == nil {
		return nil
	}
	inputs := r.Inputs(a.Base, a.End)
	if inputs == nil || r.Replacements == 0 || a.Epoch != inputs[0].Epoch {
		return fmt.Errorf("the unfinished replacement %v does not cover whole sealed segments of its epoch", a.ID)
	}
	if err := a.follows(inputs[0].OpenSegment, false); err != nil {
		return err
	}
	return a.checkReplicas()
}

// withoutAttempts returns the topic without its unfinished replacements.
func (t *Topic) withoutAttempts() *Topic {
	for _, r := range t.Ranges {
		if r.Replacing != nil {
			next := *r
			next.Replacing = nil
			t = t.with(&next)
		}
	}
	return t
}

package catalog

import (
	"cmp"
	"fmt"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

func (c Grant) apply(s *State) (Result, error) {
	if c.Owner.Store.IsZero() || c.Owner.Process.IsZero() {
		return Result{}, fmt.Errorf("%w: the command that grants leadership of range %v has no store ID or process ID for the new leader", ErrMalformed, c.Range)
	}
	t, r, err := s.findOpen(c.Topic, c.Range)
	if err != nil {
		return Result{}, err
	}
	if r.Epoch == c.Epoch+1 && r.Owner == c.Owner {
		return Result{Repeated: true, Topic: t, Opened: *r.Open}, nil
	}
	if err := r.compare(c.Epoch, c.Version, c.Open); err != nil {
		return Result{}, err
	}
	if err := r.checkSeal(c.Seal); err != nil {
		return Result{}, err
	}
	slots, err := slotsFor(c.Owner.Store, c.Replicas, r.Open.Replicas)
	if err != nil {
		return Result{}, err
	}
	var retired []Retired
	if c.Seal.End == r.Open.Base {
		retired = s.appendRetired(nil, t.ID, r.Open)
		if err := s.checkRetiredLimit(len(retired)); err != nil {
			return Result{}, err
		}
	} else if err := r.checkSegmentLimit(MaxSegments + grantReserve); err != nil {
		return Result{}, err
	}
	s.retire(retired)
	next := *r
	next.Epoch, next.Owner = r.Epoch+1, c.Owner
	res := s.rollSegment(t, &next, c.Seal, slots)
	res.Retired = retired
	return res, nil
}

func (c Roll) apply(s *State) (Result, error) {
	t, r, err := s.findOpen(c.Topic, c.Range)
	if err != nil {
		return Result{}, err
	}
	if r.Epoch == c.Epoch {
		if opened, ok := r.openedAfter(c.Open, c.Seal); ok {
			return Result{Repeated: true, Topic: t, Opened: opened}, nil
		}
	}
	if err := r.compare(c.Epoch, c.Version, c.Open); err != nil {
		return Result{}, err
	}
	if err := r.checkSeal(c.Seal); err != nil {
		return Result{}, err
	}
	if c.Seal.End == r.Open.Base {
		return Result{}, fmt.Errorf("%w: cannot roll range %v: segment %v is empty", ErrMalformed, r.ID, r.Open.ID)
	}
	if err := r.checkSegmentLimit(MaxSegments); err != nil {
		return Result{}, err
	}
	slots, err := slotsFor(r.Owner.Store, c.Replicas, r.Open.Replicas)
	if err != nil {
		return Result{}, err
	}
	next := *r
	return s.rollSegment(t, &next, c.Seal, slots), nil
}

// rollSegment seals the open segment of a range, unless it is empty, and opens a new one on the given replicas
// under the range's epoch. It modifies the range in place, so the caller must pass a private copy of one of t's
// ranges.
func (s *State) rollSegment(t *Topic, next *Range, seal Seal, slots []ident.StoreID) Result {
	open := next.Open
	if seal.End != open.Base {
		// Append without copying, although older versions of the range may share the segment slice's backing
		// array. That is safe because their slices end before the new element and are never appended to. It
		// keeps the cost of rolling a segment independent of the number of segments.
		next.Segments = append(next.Segments, SealedSegment{OpenSegment: *open, Seal: seal})
		next.LastTime = seal.LastTime
	}
	next.Version++
	next.Open = &OpenSegment{
		ID: s.nextSegment, Epoch: next.Epoch, Replicas: slots,
		Base: seal.End, UserBefore: open.UserBefore + seal.Users, Chain: seal.Digest,
	}
	s.nextSegment = ownID(s, s.nextSegment+1)
	t = t.with(next)
	s.put(t)
	return Result{Topic: t, Opened: *next.Open}
}

func (c Trim) apply(s *State) (Result, error) {
	t, r, err := s.findRange(c.Topic, c.Range)
	if err != nil {
		return Result{}, err
	}
	i, ok := r.FindSegment(c.Through)
	if !ok {
		if r.Replacements == 0 && c.Through < r.firstKept() {
			return Result{Repeated: true, Topic: t}, nil
		}
		return Result{}, fmt.Errorf("%w: range %v has no sealed segment %v", ErrConflict, r.ID, c.Through)
	}
	if t.Version != c.TopicVersion {
		return Result{}, fmt.Errorf("%w: topic %s has version %d, expected %d",
			ErrConflict, t.Name, t.Version, c.TopicVersion)
	}
	last, next := &r.Segments[i], *r
	var abandoned *ReplaceAttempt
	if r.Replacing != nil && r.Replacing.Base < last.End {
		abandoned, next.Replacing = r.Replacing, nil
	}
	retired, err := s.retireSegments(t.ID, r.Segments[:i+1], abandoned)
	if err != nil {
		return Result{}, err
	}
	next.Start, next.UserBefore = last.End, last.UserBefore+last.Users
	// Copy the slice so that the trimmed segments can be garbage collected.
	next.Segments = append([]SealedSegment(nil), r.Segments[i+1:]...)
	t = t.with(&next)
	s.put(t)
	return Result{Topic: t, Retired: retired}, nil
}

func (c ConfirmRetired) apply(s *State) (Result, error) {
	if len(c.Retired) > MaxConfirm {
		return Result{}, fmt.Errorf("%w: cannot confirm %d segment deletions at once, maximum is %d",
			ErrMalformed, len(c.Retired), MaxConfirm)
	}
	for _, r := range c.Retired {
		topic, isRetired := s.retired[retiredCopy{r.Segment, r.Store}]
		if isRetired && topic != r.Topic {
			return Result{}, fmt.Errorf("%w: retired segment %v belongs to topic %v, not %v", ErrConflict, r.Segment, topic, r.Topic)
		}
		// Reject a deletion confirmation for a segment that has not been marked for deletion yet. If it were
		// accepted as a no-op, a delayed duplicate could arrive after the segment is marked and clear the mark,
		// and the file would never be deleted.
		if t, ok := s.byID[r.Topic]; r.Segment >= s.nextSegment || ok && !isRetired && t.has(r.Segment) {
			return Result{}, fmt.Errorf("%w: segment %v of topic %v is not retired", ErrConflict, r.Segment, r.Topic)
		}
	}
	before := len(s.retired)
	for _, r := range c.Retired {
		delete(s.retired, retiredCopy{r.Segment, r.Store})
	}
	return Result{Repeated: len(s.retired) == before}, nil
}

// findRange returns a range and its topic, or an error if the range is missing.
func (s *State) findRange(topic ident.TopicID, id ident.RangeID) (*Topic, *Range, error) {
	t, err := s.find(topic)
	if err != nil {
		return nil, nil, err
	}
	r, ok := t.Range(id)
	if !ok {
		return nil, nil, fmt.Errorf("%w: topic %s has no range %v", ErrConflict, t.Name, id)
	}
	return t, r, nil
}

// findOpen is like findRange, but also returns an error if the range is sealed.
func (s *State) findOpen(topic ident.TopicID, id ident.RangeID) (*Topic, *Range, error) {
	t, r, err := s.findRange(topic, id)
	if err == nil && r.Sealed() {
		return nil, nil, fmt.Errorf("%w: range %v is sealed", ErrConflict, id)
	}
	return t, r, err
}

// putRange stores and returns a copy of t in which r replaces the range with the same ID.
func (s *State) putRange(t *Topic, r *Range) *Topic {
	t = t.with(r)
	s.put(t)
	return t
}

// compare returns an error wrapping ErrConflict unless the range still has the epoch, version and open segment
// that the proposer read (R4).
func (r *Range) compare(epoch ident.Epoch, version uint64, open ident.SegmentID) error {
	switch {
	case r.Epoch != epoch:
		return fmt.Errorf("%w: range %v has epoch %d, expected %d", ErrConflict, r.ID, r.Epoch, epoch)
	case r.Open.ID != open:
		return fmt.Errorf("%w: the open segment of range %v is %v, expected %v", ErrConflict, r.ID, r.Open.ID, open)
	case r.Version != version:
		return fmt.Errorf("%w: range %v has version %d, expected %d", ErrConflict, r.ID, r.Version, version)
	}
	return nil
}

// checkSeal returns an error wrapping ErrMalformed if seal is not a possible end of the open segment.
func (r *Range) checkSeal(seal Seal) error {
	malformed := func(format string, args ...any) error {
		return fmt.Errorf("%w: seal segment %v: %s", ErrMalformed, r.Open.ID, fmt.Sprintf(format, args...))
	}
	switch {
	case seal.End < r.Open.Base:
		return malformed("end offset %d is before base offset %d", seal.End, r.Open.Base)
	case seal.End > counterBound:
		return malformed("end offset %d exceeds the largest supported offset", seal.End)
	case seal.End == r.Open.Base && seal != EmptySeal(*r.Open):
		return malformed("the segment has no records, but the request to seal it does not describe an empty segment: %+v", seal)
	case seal.Users > uint64(seal.End-r.Open.Base):
		return malformed("user record count %d exceeds total record count %d", seal.Users, seal.End-r.Open.Base)
	case seal.End != r.Open.Base && seal.LastTime < r.LastTime:
		return malformed("append time goes backwards from %s to %s", formatTime(r.LastTime), formatTime(seal.LastTime))
	}
	return nil
}

// openedAfter returns the segment that was opened when the given segment was sealed. It returns false unless
// that segment was sealed with exactly the given Seal (end offset, checksum and counts).
func (r *Range) openedAfter(id ident.SegmentID, seal Seal) (OpenSegment, bool) {
	for i := len(r.Segments) - 1; i >= 0 && r.Segments[i].ID >= id; i-- {
		switch g := &r.Segments[i]; {
		case g.ID != id || g.Seal != seal:
		case i+1 < len(r.Segments):
			return r.Segments[i+1].OpenSegment, true
		default:
			return *r.Open, true
		}
	}
	return OpenSegment{}, false
}

// firstKept returns the ID of the range's oldest segment, or 0 if it has none. Segment IDs increase within a
// range without replacements, so all lower ones have been removed.
func (r *Range) firstKept() ident.SegmentID {
	switch {
	case len(r.Segments) > 0:
		return r.Segments[0].ID
	case r.Open != nil:
		return r.Open.ID
	default:
		return 0
	}
}

func (r *Range) checkSegmentLimit(limit int) error {
	if len(r.Segments) >= limit {
		return status.New(status.LimitReached, "range %v has reached the limit of %d sealed segments",
			r.ID, len(r.Segments))
	}
	return nil
}

func (s *State) checkRetiredLimit(n int) error {
	if len(s.retired)+n > MaxRetired {
		return status.New(status.LimitReached, "%d segment replicas are pending deletion; %d more would exceed the limit of %d",
			len(s.retired), n, MaxRetired)
	}
	return nil
}

// retireSegments marks the replicas and objects of sealed segments for deletion, and the replicas of an abandoned attempt unless that is
// nil. It changes nothing if it returns an error.
func (s *State) retireSegments(topic ident.TopicID, segments []SealedSegment, abandoned *ReplaceAttempt) (retired []Retired, err error) {
	for i := range segments {
		retired = s.appendRetired(retired, topic, &segments[i].OpenSegment)
	}
	if abandoned != nil {
		retired = s.appendRetired(retired, topic, &abandoned.OpenSegment)
	}
	objects := objectsOf(segments)
	if err := cmp.Or(s.checkRetiredLimit(len(retired)), s.checkRetiredObjectLimit(len(objects))); err != nil {
		return nil, err
	}
	s.retire(retired)
	s.retireObjects(objects)
	return retired, nil
}

// appendRetired marks each replica of segment g for deletion by appending a Retired entry to the list. It skips
// lost nodes, which would never confirm the deletion.
func (s *State) appendRetired(list []Retired, topic ident.TopicID, g *OpenSegment) []Retired {
	for _, store := range g.Replicas {
		if store.IsZero() || s.lost(store) {
			continue
		}
		list = append(list, Retired{Segment: g.ID, Topic: topic, Store: store})
	}
	return list
}

func formatTime(t ident.Timestamp) string { return t.Time().Format(time.RFC3339) }

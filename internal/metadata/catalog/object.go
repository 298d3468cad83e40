package catalog

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

// MaxRetiredObjects limits the objects of one vnode that await deletion. They are counted apart from retired
// replicas, so that an unreachable bucket does not block the retention of other topics.
const MaxRetiredObjects = 1 << 20

// maxObjectIndexBytes limits the size of an object's index, which a reader loads whole. Even with the maximum
// segment-bytes setting, an index is smaller than 6 MiB.
const maxObjectIndexBytes = 16 << 20

// ObjectID identifies an object in the bucket. Objects are immutable: each attempt to upload a segment has its own ID,
// and the catalog records which attempt is the segment's current object.
type ObjectID struct {
	// Owner is the Bucket.Owner of the cluster that began the upload.
	Owner   ident.Incarnation
	Segment ident.SegmentID
	// Attempt is chosen at random.
	Attempt ident.Incarnation
}

// Key returns the object's name below the bucket's prefix: OWNER/segments/XX/SEGMENT-ATTEMPT. XX is the first
// byte of the attempt, which spreads requests over the store's partitions.
func (id ObjectID) Key() string {
	return fmt.Sprintf("%v/segments/%02x/%d-%v", id.Owner, id.Attempt[0], uint64(id.Segment), id.Attempt)
}

func (id ObjectID) valid() bool { return !id.Owner.IsZero() && !id.Attempt.IsZero() && id.Segment > 0 }

func (id ObjectID) compare(o ObjectID) int {
	return cmp.Or(cmp.Compare(id.Segment, o.Segment), slices.Compare(id.Attempt[:], o.Attempt[:]),
		slices.Compare(id.Owner[:], o.Owner[:]))
}

// Object is the current attempt to store a sealed segment in the bucket. Like Topic, it is immutable.
type Object struct {
	ObjectID
	// Size is the length of the object, and IndexAt the position of its index. Both are zero until the upload
	// is committed.
	Size, IndexAt uint64
	// Lost is zero if the object has the whole segment.
	Lost LostTail
}

// LostTail describes the end of a segment that was permanently lost before the upload, and that the object therefore
// lacks.
type LostTail struct {
	// Records is the number of missing records, including internal ones.
	Records uint64
	// KeptUsers is the number of user records in the object, and KeptDigest the running hash after its last batch.
	KeptUsers, KeptDigest uint64
}

// ObjectEnd returns the offset, the number of user records and the digest at the end of the object o of this segment.
func (g *SealedSegment) ObjectEnd(o *Object) (end ident.Offset, users, digest uint64) {
	if l := o.Lost; l.Records > 0 {
		return g.End - ident.Offset(l.Records), l.KeptUsers, l.KeptDigest
	}
	return g.End, g.Users, g.Digest
}

// fits reports whether the committed object o can hold the segment, apart from its lost tail.
func (o *Object) fits(g *SealedSegment) bool {
	records, l := uint64(g.End-g.Base), o.Lost
	if l.Records == 0 {
		return l == LostTail{} && o.IndexAt > 0
	}
	return l.Records <= records && l.KeptUsers <= min(g.Users, records-l.Records) && (o.IndexAt == 0) == (l.Records == records)
}

// Committed reports whether the object was uploaded and verified. It returns false for a nil object.
func (o *Object) Committed() bool { return o != nil && o.Size > 0 }

// validSizes reports whether Size and IndexAt are possible for a committed object.
func (o *Object) validSizes() bool {
	return (o.IndexAt > 0 || o.Lost.Records > 0) && o.IndexAt < o.Size && o.Size <= counterBound && o.Size-o.IndexAt <= maxObjectIndexBytes
}

// Released reports whether the segment has no replicas any more, and is stored only in the bucket.
func (s *OpenSegment) Released() bool { return len(s.Replicas) == 0 }

// FindSegment returns the index in r.Segments of the segment with the given ID, and whether it is there.
func (r *Range) FindSegment(id ident.SegmentID) (int, bool) {
	i, found := slices.BinarySearchFunc(r.Segments, id, func(g SealedSegment, id ident.SegmentID) int {
		return cmp.Compare(g.ID, id)
	})
	if found || r.Replacements == 0 || r.Open != nil && r.Open.ID == id {
		return i, found
	}
	for i := range r.Segments { // replacements are out of order
		if r.Segments[i].ID == id {
			return i, true
		}
	}
	return 0, false
}

// Segment returns the sealed segment with the given ID, or nil. The caller must not modify it.
func (r *Range) Segment(id ident.SegmentID) *SealedSegment {
	if i, ok := r.FindSegment(id); ok {
		return &r.Segments[i]
	}
	return nil
}

// Objects iterates over the topic's objects, including uploads that are not committed.
func (t *Topic) Objects() iter.Seq[*Object] {
	return func(yield func(*Object) bool) {
		for _, r := range t.Ranges {
			for i := range r.Segments {
				if o := r.Segments[i].Object; o != nil && !yield(o) {
					return
				}
			}
		}
	}
}

// RetiredObject is an object that no segment refers to any more, and whose deletion is not yet confirmed. It
// may be an unfinished upload, in which case Size is zero.
type RetiredObject struct {
	ObjectID
	Size uint64
	// Since is when the grace period before the deletion started. It is zero until DateObjects sets it.
	Since ident.Timestamp
}

// RetiredObjects returns the vnode's objects that await deletion, sorted by segment.
func (s *State) RetiredObjects() []RetiredObject {
	return slices.SortedFunc(maps.Values(s.retiredObjects), func(a, b RetiredObject) int { return a.compare(b.ObjectID) })
}

// CountRetiredObjects returns the number of the vnode's objects that await deletion.
func (s *State) CountRetiredObjects() int { return len(s.retiredObjects) }

// BeginUpload records the ID of a new object for a sealed segment before the object is written, provided that the
// segment's current upload attempt still equals Before. It retires the object of that earlier attempt. Object.Attempt
// is the idempotency token.
//
// A segment's upload attempt is never reset to zero, so a delayed duplicate of the command cannot revive a retired
// object.
type BeginUpload struct {
	Topic  ident.TopicID
	Range  ident.RangeID
	Object ObjectID
	Before ident.Incarnation
}

// CommitUpload records that an object was uploaded and verified, if it is still the segment's current attempt.
// The command is idempotent.
type CommitUpload struct {
	Topic  ident.TopicID
	Range  ident.RangeID
	Object Object
}

// ReleaseReplicas retires all replicas of a segment, if Object is still its committed object. TopicVersion must
// still match, so that a release decided under outdated settings is rejected. The command is idempotent.
type ReleaseReplicas struct {
	Topic        ident.TopicID
	TopicVersion uint64
	Range        ident.RangeID
	Object       ObjectID
}

// DateObjects starts the grace period of retired objects for which it has not started yet. The commands that retire
// objects carry no timestamp, so the node that deletes objects proposes DateObjects when it first sees them. The
// command is idempotent.
type DateObjects struct {
	Vnode Vnode
	Now   ident.Timestamp
	// Objects has at most MaxConfirm entries.
	Objects []ObjectID
}

// ForgetObjects removes retired objects from the catalog, because they were deleted or because another cluster
// is responsible for them. The command is idempotent.
type ForgetObjects struct {
	Vnode Vnode
	// Objects has at most MaxConfirm entries.
	Objects []ObjectID
}

func (c BeginUpload) apply(s *State) (Result, error) {
	if c.Object.Attempt == c.Before {
		return Result{}, fmt.Errorf("%w: a new upload must have a different ID than the upload that it replaces, got %v for both", ErrMalformed, c.Before)
	}
	t, r, g, err := s.findUploaded(c.Topic, c.Range, c.Object)
	if err != nil {
		return Result{}, err
	}
	var current ident.Incarnation
	if g.Object != nil {
		current = g.Object.Attempt
	}
	switch _, retired := s.retiredObjects[c.Object]; {
	case t.ReadByKey():
		return Result{}, fmt.Errorf("%w: topic %s is indexed by key and cannot be stored in a bucket", ErrMalformed, t.Name)
	case current == c.Object.Attempt:
		return Result{Repeated: true, Topic: t}, nil
	case current != c.Before || retired:
		return Result{}, fmt.Errorf("%w: cannot start an upload of segment %v: its latest upload has ID %v and the request expected %v, or the new object is already pending deletion", ErrConflict, g.ID, current, c.Before)
	case g.Released():
		return Result{}, fmt.Errorf("%w: segment %v has no replicas to upload from", ErrConflict, g.ID)
	}
	replaced := objectsOf([]SealedSegment{g})
	if err := s.checkRetiredObjectLimit(len(replaced)); err != nil {
		return Result{}, err
	}
	s.retireObjects(replaced)
	g.Object = &Object{ObjectID: c.Object}
	return Result{Topic: s.updateSegment(t, r, g)}, nil
}

func (c CommitUpload) apply(s *State) (Result, error) {
	if !c.Object.validSizes() {
		return Result{}, fmt.Errorf("%w: the uploaded object of %d bytes is too large, or its index position %d is not inside it", ErrMalformed, c.Object.Size, c.Object.IndexAt)
	}
	t, r, g, err := s.findUploaded(c.Topic, c.Range, c.Object.ObjectID)
	switch {
	case err != nil:
		return Result{}, err
	case g.Object != nil && *g.Object == c.Object:
		return Result{Repeated: true, Topic: t}, nil
	case g.Object == nil || g.Object.ObjectID != c.Object.ObjectID || g.Object.Committed():
		return Result{}, fmt.Errorf("%w: cannot commit upload %v: it is not the upload in progress for segment %v", ErrConflict, c.Object.Attempt, g.ID)
	case !c.Object.fits(&g):
		return Result{}, fmt.Errorf("%w: the lost tail %+v of the uploaded object does not fit segment %v", ErrMalformed, c.Object.Lost, g.ID)
	}
	g.Object = &c.Object
	return Result{Topic: s.updateSegment(t, r, g)}, nil
}

func (c ReleaseReplicas) apply(s *State) (Result, error) {
	t, r, g, err := s.findUploaded(c.Topic, c.Range, c.Object)
	switch {
	case err != nil:
		return Result{}, err
	case !g.Object.Committed() || g.Object.ObjectID != c.Object:
		return Result{}, fmt.Errorf("%w: cannot delete the local replicas: upload %v is not the committed upload of segment %v", ErrConflict, c.Object.Attempt, g.ID)
	case g.Released():
		return Result{Repeated: true, Topic: t}, nil
	case t.Version != c.TopicVersion:
		return Result{}, fmt.Errorf("%w: topic %s has version %d, expected %d", ErrConflict, t.Name, t.Version, c.TopicVersion)
	}
	retired := s.appendRetired(nil, t.ID, &g.OpenSegment)
	if err := s.checkRetiredLimit(len(retired)); err != nil {
		return Result{}, err
	}
	s.retire(retired)
	g.Replicas = nil
	return Result{Topic: s.updateSegment(t, r, g), Retired: retired}, nil
}

func (c DateObjects) apply(s *State) (Result, error) {
	if c.Vnode != s.vnode || c.Now <= 0 || len(c.Objects) > MaxConfirm {
		return Result{}, fmt.Errorf("%w: the command that starts the deletion grace period of %d objects of vnode %d at time %d has too many objects or no valid time, or is not for this vnode (%d)",
			ErrMalformed, len(c.Objects), c.Vnode, c.Now, s.vnode)
	}
	repeated := true
	for _, id := range c.Objects {
		if o, ok := s.retiredObjects[id]; ok && o.Since == 0 {
			o.Since, repeated = c.Now, false
			s.retiredObjects[id] = o
		}
	}
	return Result{Repeated: repeated}, nil
}

func (c ForgetObjects) apply(s *State) (Result, error) {
	if c.Vnode != s.vnode || len(c.Objects) > MaxConfirm {
		return Result{}, fmt.Errorf("%w: the command that forgets %d deleted objects of vnode %d has too many objects, or is not for this vnode (%d)",
			ErrMalformed, len(c.Objects), c.Vnode, s.vnode)
	}
	before := len(s.retiredObjects)
	for _, id := range c.Objects {
		delete(s.retiredObjects, id)
	}
	return Result{Repeated: len(s.retiredObjects) == before}, nil
}

// findUploaded returns a copy of the sealed segment that an object belongs to, with its topic and range.
func (s *State) findUploaded(topic ident.TopicID, in ident.RangeID, id ObjectID) (*Topic, *Range, SealedSegment, error) {
	if !id.valid() {
		return nil, nil, SealedSegment{}, fmt.Errorf("%w: invalid object ID %s", ErrMalformed, id.Key())
	}
	t, err := s.find(topic)
	if err != nil {
		return nil, nil, SealedSegment{}, err
	}
	if r, ok := t.Range(in); ok {
		if g := r.Segment(id.Segment); g != nil {
			return t, r, *g, nil
		}
	}
	return nil, nil, SealedSegment{}, fmt.Errorf("%w: range %v has no sealed segment %v", ErrConflict, in, id.Segment)
}

// updateSegment stores a copy of t in which g replaces the sealed segment of r that has the same ID.
func (s *State) updateSegment(t *Topic, r *Range, g SealedSegment) *Topic {
	i, _ := r.FindSegment(g.ID)
	next := *r
	next.Segments = slices.Clone(r.Segments)
	next.Segments[i] = g
	t = t.with(&next)
	s.put(t)
	return t
}

func objectsOf(segments []SealedSegment) (list []*Object) {
	for i := range segments {
		if o := segments[i].Object; o != nil {
			list = append(list, o)
		}
	}
	return list
}

func (s *State) retireObjects(list []*Object) {
	for _, o := range list {
		s.retiredObjects[o.ObjectID] = RetiredObject{ObjectID: o.ObjectID, Size: o.Size}
	}
}

func (s *State) checkRetiredObjectLimit(n int) error {
	if len(s.retiredObjects)+n > MaxRetiredObjects {
		return status.New(status.LimitReached, "%d objects are pending deletion from the bucket; %d more would exceed the limit of %d",
			len(s.retiredObjects), n, MaxRetiredObjects)
	}
	return nil
}

// checkStorage verifies that a sealed segment has replicas or a committed object.
func (g *SealedSegment) checkStorage() error {
	if o := g.Object; o != nil {
		pending := *o == Object{ObjectID: o.ObjectID}
		if !o.valid() || o.Segment != g.ID || !pending && (!o.validSizes() || !o.fits(g)) {
			return fmt.Errorf("segment %v refers to bucket object %s, whose ID, size (%d bytes), index position (%d) or lost tail is invalid", g.ID, o.Key(), o.Size, o.IndexAt)
		}
	}
	if g.Released() && g.Object.Committed() {
		return nil
	}
	return g.checkReplicas()
}

// checkObjects verifies that no object is both in use and retired, and that only plain logs have objects.
func (s *State) checkObjects() error {
	if len(s.retiredObjects) > MaxRetiredObjects {
		return fmt.Errorf("%d objects are pending deletion from the bucket, which exceeds the limit of %d", len(s.retiredObjects), MaxRetiredObjects)
	}
	for _, o := range s.RetiredObjects() {
		if !o.valid() || o.Since < 0 || o.Size > counterBound {
			return fmt.Errorf("bucket object %s is pending deletion, but its ID, size (%d bytes) or grace period start (%d) is invalid", o.Key(), o.Size, o.Since)
		}
	}
	for _, t := range s.ordered {
		for o := range t.Objects() {
			if _, retired := s.retiredObjects[o.ObjectID]; retired || t.ReadByKey() {
				return fmt.Errorf("topic %s refers to bucket object %s, but the object is pending deletion, or the topic is indexed by key and cannot use a bucket", t.Name, o.Key())
			}
		}
	}
	return s.checkBucket()
}

// usesBucket reports whether the state contains a bucket record, a retired object or a segment with an object.
func (s *State) usesBucket() bool {
	return s.bucket != nil || len(s.retiredObjects) > 0 || slices.ContainsFunc(s.ordered, (*Topic).HasObjects)
}

// HasObjects reports whether any of the topic's segments has an object.
func (t *Topic) HasObjects() bool {
	for range t.Objects() {
		return true
	}
	return false
}

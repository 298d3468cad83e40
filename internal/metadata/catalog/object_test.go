package catalog

import (
	"errors"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

func tieredSettings() Settings {
	s := DefaultSettings()
	s.LocalAge, s.LocalBytes = time.Hour, 1<<30
	return s
}

func exampleBucket() Bucket {
	return Bucket{
		Location: "s3://logs/quire", Owner: identity(0xb0), Adopted: []ident.Incarnation{identity(0xb1)},
		Heartbeats: []ident.Incarnation{identity(0xb2), identity(0xb3)}, Contested: true, Token: identity(0xb4),
	}
}

func attempt(segment ident.SegmentID, n byte) ObjectID {
	return ObjectID{Owner: identity(0xb0), Segment: segment, Attempt: identity(n)}
}

// addObjects gives s a bucket and releases the first segment of topic 1, after a first attempt that failed.
func addObjects(t *testing.T, s *State) (first, second ObjectID) {
	topic, _ := s.Topic(identity(1))
	r := topic.Ranges[0]
	first, second = attempt(r.Segments[0].ID, 0xa0), attempt(r.Segments[0].ID, 0xa1)
	for _, c := range []Command{
		PutBucket{Bucket: exampleBucket()},
		BeginUpload{Topic: topic.ID, Range: r.ID, Object: first},
		BeginUpload{Topic: topic.ID, Range: r.ID, Object: second, Before: first.Attempt},
		CommitUpload{Topic: topic.ID, Range: r.ID, Object: Object{ObjectID: second, Size: 5000, IndexAt: 4000}},
		ReleaseReplicas{Topic: topic.ID, TopicVersion: topic.Version, Range: r.ID, Object: second},
		DateObjects{Now: 7, Objects: []ObjectID{first}},
	} {
		apply(t, s, c)
		if res, err := s.Apply(c); err != nil || !res.Repeated {
			t.Fatalf("duplicate %T: %+v, %v", c, res, err)
		}
	}
	return first, second
}

// oneSealed returns a state whose only topic has the sealed segment 1.
func oneSealed(t *testing.T) *State {
	s := New()
	apply(t, s, createOrders(identity(1)))
	apply(t, s, Roll{Topic: identity(1), Range: 1, Epoch: 1, Version: 1, Open: 1, Seal: Seal{End: 9, Bytes: 4000, LastTime: 1}})
	return s
}

func TestOnlyCurrentAttemptCommitsAndReleases(t *testing.T) {
	s, topic := oneSealed(t), identity(1)
	first, second := attempt(1, 0xa0), attempt(1, 0xa1)
	conflicts := func(commands ...Command) {
		t.Helper()
		before := snapshot(s)
		for _, c := range commands {
			if _, err := s.Apply(c); !errors.Is(err, ErrConflict) || !slices.EqualFunc(before, snapshot(s), slices.Equal) {
				t.Errorf("%+v: got %v, want a conflict that changes nothing", c, err)
			}
		}
	}
	conflicts(CommitUpload{topic, 1, Object{ObjectID: first, Size: 50, IndexAt: 40}}, ReleaseReplicas{topic, 1, 1, first},
		BeginUpload{Topic: topic, Range: 1, Object: attempt(2, 0xa2)})
	apply(t, s, BeginUpload{Topic: topic, Range: 1, Object: first})
	apply(t, s, BeginUpload{topic, 1, second, first.Attempt})
	conflicts(BeginUpload{Topic: topic, Range: 1, Object: first}, CommitUpload{topic, 1, Object{ObjectID: first, Size: 50, IndexAt: 40}},
		ReleaseReplicas{topic, 1, 1, second})
	apply(t, s, CommitUpload{topic, 1, Object{ObjectID: second, Size: 50, IndexAt: 40}})
	conflicts(ReleaseReplicas{topic, 1, 1, first}, ReleaseReplicas{topic, 2, 1, second}, CommitUpload{topic, 1, Object{ObjectID: second, Size: 51, IndexAt: 40}})
	if res := apply(t, s, ReleaseReplicas{topic, 1, 1, second}); len(res.Retired) != 1 || !res.Topic.Ranges[0].Segments[0].Released() {
		t.Errorf("release returned %+v, want one retired replica", res)
	}
	conflicts(BeginUpload{topic, 1, attempt(1, 0xa2), second.Attempt},
		AssignReplicas{Topic: topic, Range: 1, Segment: 1, After: []ident.StoreID{store2}})
}

func TestTrimAndDeleteRetireObjects(t *testing.T) {
	for _, c := range []Command{Trim{Topic: identity(1), TopicVersion: 1, Range: 1, Through: 1}, DeleteTopic{Topic: identity(1)}} {
		s := oneSealed(t)
		first, second := addObjects(t, s)
		apply(t, s, c)
		apply(t, s, DateObjects{Now: 9, Objects: []ObjectID{first, second}})
		loaded, err := load(snapshot(s))
		if err != nil {
			t.Fatal(err)
		}
		if got, want := loaded.RetiredObjects(), []RetiredObject{{first, 0, 7}, {second, 5000, 9}}; !slices.Equal(got, want) {
			t.Errorf("after %T: retired objects %v, want %v", c, got, want)
		}
		if _, err := load(slices.Collect(s.snapshot(8))); err == nil {
			t.Error("version 8 snapshot with objects was accepted")
		}
		apply(t, s, ForgetObjects{Objects: []ObjectID{first, second}})
		if n := s.CountRetiredObjects(); n != 0 {
			t.Errorf("%d retired objects remain", n)
		}
	}
}

func TestFenceNeedsVersion10AndStaysOutOfExcerpts(t *testing.T) {
	s, b := New(), exampleBucket()
	b.Fence, b.Superseded, b.RecoveryPoint, b.Predecessors = Fence{7, identity(0xb5)}, true, 9, []ident.Incarnation{identity(0xb6)}
	if _, err := marshalCommand(PutBucket{Bucket: b}, 9); err == nil {
		t.Error("a version 9 command has a fence")
	}
	apply(t, s, PutBucket{Bucket: b})
	if loaded, err := load(snapshot(s)); err != nil || !reflect.DeepEqual(loaded.Bucket(), b) {
		t.Errorf("the snapshot does not restore %+v: %v", b, err)
	}
	if _, err := load(slices.Collect(s.snapshot(9))); err == nil {
		t.Error("version 9 snapshot with a fence was accepted")
	}
	if v := s.Excerpt(nil).minVersion(); v != 9 {
		t.Errorf("an excerpt has version %d, which older releases cannot read", v)
	}
}

func TestMovedClusterOwnsNoObjects(t *testing.T) {
	s := oneSealed(t)
	_, object := addObjects(t, s)
	shared, copied := s.MovedWith(process3, func(ident.SegmentID) bool { return true }), s.Moved(process3)
	if err := errors.Join(shared.Check(), copied.Check()); err != nil {
		t.Fatal(err)
	}
	topic, _ := shared.Topic(identity(1))
	if b, g := shared.Bucket(), topic.Ranges[0].Segments[0]; b.Owns(object.Owner) || b.Location == "" || !g.Released() {
		t.Errorf("bucket %+v and segment %+v, want an inherited object", b, g)
	}
	if copied.usesBucket() {
		t.Error("a cluster that was restored with all its data refers to the bucket")
	}
}

func TestTopicsIndexedByKeyCannotBeTiered(t *testing.T) {
	cache, indexed := createOrders(identity(1)), createOrders(identity(1))
	cache.Type, cache.Settings, indexed.Settings = Cache, tieredSettings(), tieredSettings()
	indexed.Settings.KeyIndex = true
	for _, c := range []Command{cache, indexed} {
		if _, err := New().Apply(c); status.CodeOf(err) != status.InvalidArgument {
			t.Errorf("%+v: got %v, want invalid_argument", c, err)
		}
	}
	if needs := tieredSettings().Needs(); needs != feature.Tiering {
		t.Errorf("tiered settings need feature %d, want %d", needs, feature.Tiering)
	}
}

func TestLostTailMustFitSegment(t *testing.T) {
	id := attempt(1, 0xa0)
	for _, c := range []struct {
		indexAt uint64
		lost    LostTail
		valid   bool
	}{
		{40, LostTail{Records: 3, KeptDigest: 7}, true},
		{0, LostTail{Records: 9}, true},
		{40, LostTail{Records: 9}, false},
		{0, LostTail{Records: 3}, false},
		{40, LostTail{Records: 10}, false},
		{40, LostTail{Records: 3, KeptUsers: 1}, false},
		{40, LostTail{KeptDigest: 7}, false},
	} {
		s, o := oneSealed(t), Object{ObjectID: id, Size: 150, IndexAt: c.indexAt, Lost: c.lost}
		apply(t, s, BeginUpload{Topic: identity(1), Range: 1, Object: id})
		if _, err := s.Apply(CommitUpload{identity(1), 1, o}); (err == nil) != c.valid || err != nil && !errors.Is(err, ErrMalformed) {
			t.Errorf("%+v: %v", c, err)
		}
		if got := new(decoder).object(objectToPB(&o)); got != o {
			t.Errorf("%+v was decoded as %+v", o, got)
		}
	}
}

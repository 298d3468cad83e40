package catalog

import (
	"errors"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/status"
)

// identity returns an ID that is easy to recognize in test output.
func identity(n byte) ident.Incarnation {
	return ident.Incarnation{0: n, 15: n}
}

var (
	store1   = identity(0xd1)
	store2   = identity(0xd2)
	process1 = Owner{store1, identity(0x01)}
	process2 = Owner{store1, identity(0x02)}
	process3 = Owner{store2, identity(0x03)}
	orders   = Name{"default", "default", "orders"}
)

func createOrders(id ident.TopicID) CreateTopic {
	return CreateTopic{
		ID: id, Name: orders, Type: Log, Settings: DefaultSettings(), Created: 1_000_000, Owner: process1,
	}
}

// apply applies a command that must succeed, and verifies the invariants.
func apply(t *testing.T, s *State, c Command) Result {
	t.Helper()
	res, err := s.Apply(c)
	if err != nil {
		t.Fatalf("%T: %v", c, err)
	}
	if err := s.Check(); err != nil {
		t.Fatalf("after %T: %v", c, err)
	}
	return res
}

// refuse applies a command that must fail and leave the state unchanged.
func refuse(t *testing.T, s *State, c Command) error {
	t.Helper()
	before := snapshot(s)
	_, err := s.Apply(c)
	if err == nil {
		t.Fatalf("%T was accepted: %+v", c, c)
	}
	if !slices.EqualFunc(before, snapshot(s), slices.Equal) {
		t.Fatalf("%T was rejected (%v) but changed the state", c, err)
	}
	return err
}

func conflict(t *testing.T, s *State, c Command) {
	t.Helper()
	if err := refuse(t, s, c); !errors.Is(err, ErrConflict) {
		t.Errorf("%T: %v, want a conflict", c, err)
	}
}

func malformed(t *testing.T, s *State, c Command) {
	t.Helper()
	if err := refuse(t, s, c); !errors.Is(err, ErrMalformed) {
		t.Errorf("%T: got %v, want ErrMalformed", c, err)
	}
}

func refuseWith(t *testing.T, s *State, code status.Code, c Command) {
	t.Helper()
	if err := refuse(t, s, c); status.CodeOf(err) != code {
		t.Errorf("%T: %v, want code %s", c, err, code)
	}
}

// repeat applies a duplicate command, which must report Repeated and leave the state unchanged.
func repeat(t *testing.T, s *State, c Command) Result {
	t.Helper()
	before := snapshot(s)
	res, err := s.Apply(c)
	if err != nil || !res.Repeated {
		t.Fatalf("%T again: %+v, %v", c, res, err)
	}
	if !slices.EqualFunc(before, snapshot(s), slices.Equal) {
		t.Fatalf("%T again changed the state", c)
	}
	return res
}

func snapshot(s *State) [][]byte { return slices.Collect(s.Snapshot()) }

func TestTopicLifecycle(t *testing.T) {
	s, id := New(), identity(0xa1)

	// A new topic has one granted range over all keys, with an open segment.
	create := createOrders(id)
	res := apply(t, s, create)
	wantTopic := &Topic{
		ID: id, Name: orders, Type: Log, Settings: DefaultSettings(), Version: 1, Created: 1_000_000,
		Ranges: []*Range{{
			ID: 1, KeyRange: keyspace.Full(), Epoch: 1, Owner: process1, Version: 1,
			Open: &OpenSegment{ID: 1, Epoch: 1, Replicas: []ident.StoreID{store1}},
		}},
	}
	equal(t, res, Result{Topic: wantTopic, Opened: OpenSegment{ID: 1, Epoch: 1, Replicas: []ident.StoreID{store1}}})
	equal(t, repeat(t, s, create), Result{Repeated: true, Topic: wantTopic, Opened: res.Opened})

	// After a roll, the new segment starts where the first one ended.
	roll := Roll{
		Topic: id, Range: 1, Epoch: 1, Version: 1, Open: 1,
		Seal: Seal{End: 100, Digest: 0xabc, Users: 90, Bytes: 5000, LastTime: 2_000_000},
	}
	res = apply(t, s, roll)
	second := OpenSegment{ID: 2, Epoch: 1, Base: 100, UserBefore: 90, Chain: 0xabc, Replicas: []ident.StoreID{store1}}
	equal(t, res.Opened, second)
	equal(t, repeat(t, s, roll).Opened, second)

	// The leader restarts. The grant seals the non-empty open segment.
	grant := Grant{
		Topic: id, Range: 1, Epoch: 1, Version: 2, Open: 2, Owner: process2,
		Seal: Seal{End: 120, Digest: 0xdef, Users: 20, Bytes: 900, LastTime: 3_000_000},
	}
	res = apply(t, s, grant)
	third := OpenSegment{ID: 3, Epoch: 2, Base: 120, UserBefore: 110, Chain: 0xdef, Replicas: []ident.StoreID{store1}}
	equal(t, res.Opened, third)
	equal(t, repeat(t, s, grant).Opened, third)
	// Commands from the previous leader now conflict.
	conflict(t, s, Roll{Topic: id, Range: 1, Epoch: 1, Version: 2, Open: 2, Seal: grant.Seal})
	conflict(t, s, roll)

	// The range moves to another store while its open segment is empty.
	res = apply(t, s, Grant{
		Topic: id, Range: 1, Epoch: 2, Version: 3, Open: 3, Owner: process3, Seal: EmptySeal(third),
	})
	fourth := OpenSegment{ID: 4, Epoch: 3, Base: 120, UserBefore: 110, Chain: 0xdef, Replicas: []ident.StoreID{store2}}
	equal(t, res.Opened, fourth)
	equal(t, res.Retired, []Retired{{Segment: 3, Topic: id, Store: store1}})
	equal(t, len(res.Topic.Ranges[0].Segments), 2)

	// Changing the settings invalidates a trim that was decided earlier.
	settings, err := DefaultSettings().With(map[string]string{"retention-bytes": "1"})
	if err != nil {
		t.Fatal(err)
	}
	alter := AlterTopic{Topic: id, Version: 1, Token: identity(0xee), Settings: settings}
	res = apply(t, s, alter)
	equal(t, res.Topic.Settings, settings)
	equal(t, res.Topic.Version, uint64(2))
	repeat(t, s, alter)
	conflict(t, s, AlterTopic{Topic: id, Version: 1, Token: identity(0xef), Settings: DefaultSettings()})
	conflict(t, s, Trim{Topic: id, TopicVersion: 1, Range: 1, Through: 1})

	// Each producer session number is allocated once.
	session := OpenSession{Topic: id}
	equal(t, apply(t, s, session).Topic.Sessions, uint64(1))
	conflict(t, s, session)
	session.Sessions = 1
	equal(t, apply(t, s, session).Topic.Sessions, uint64(2))

	// The first segment is trimmed and stays retired until its store confirms the deletion.
	trim := Trim{Topic: id, TopicVersion: 2, Range: 1, Through: 1}
	res = apply(t, s, trim)
	r := res.Topic.Ranges[0]
	equal(t, [...]uint64{uint64(r.Start), r.UserBefore, uint64(len(r.Segments))}, [...]uint64{100, 90, 1})
	equal(t, res.Retired, []Retired{{Segment: 1, Topic: id, Store: store1}})
	repeat(t, s, trim)
	equal(t, s.RetiredOn(store1), []Retired{{1, id, store1}, {3, id, store1}})
	repeat(t, s, ConfirmRetired{[]Retired{{1, id, store2}}}) // store2 has no retired replica
	conflict(t, s, ConfirmRetired{[]Retired{{1, identity(0xa2), store1}}})
	confirm := ConfirmRetired{s.RetiredOn(store1)}
	apply(t, s, confirm)
	repeat(t, s, confirm)
	equal(t, s.RetiredOn(store1), nil)
	for _, kept := range []ident.SegmentID{2, 4} {
		conflict(t, s, ConfirmRetired{[]Retired{{kept, id, store1}}})
	}

	// The topic is deleted. A new topic with the same name is distinct from it.
	remove := DeleteTopic{Topic: id, Deleted: 9_000_000}
	res = apply(t, s, remove)
	equal(t, res, Result{Retired: []Retired{{2, id, store1}, {4, id, store2}}})
	repeat(t, s, remove)
	tombstone, ok := s.Deleted(id)
	equal(t, tombstone, Tombstone{ID: id, Name: orders, Deleted: 9_000_000})
	equal(t, ok, true)
	conflict(t, s, create)
	next := createOrders(identity(0xa2))
	next.Deletions = s.Deletions()
	res = apply(t, s, next)
	equal(t, res.Topic.Ranges[0].ID, ident.RangeID(2))
	equal(t, res.Opened.ID, ident.SegmentID(5))
	refuseWith(t, s, status.TopicNotFound, alter)
	refuseWith(t, s, status.TopicNotFound, roll)
	refuseWith(t, s, status.TopicNotFound, trim)
	repeat(t, s, remove)
}

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("difference (-want +got):\n%s", diff)
	}
}

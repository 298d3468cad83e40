package multiraft

import (
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
)

// fork forks group 2 from group 1 on h.
func fork(t *testing.T, h *Host) (State, bool) {
	t.Helper()
	h.cfg.Parent = func(id GroupID) GroupID { return id - 1 }
	s, forked, err := h.Fork(2, 100)
	if err != nil {
		t.Fatal(err)
	}
	return s, forked
}

func TestGroupIsForkedOnce(t *testing.T) {
	h := singleVoter(t, Config{})
	if _, forked := fork(t, h); !forked {
		t.Fatal("group was not forked")
	}
	if first := drain(t, h)[0]; !first.Sync || !first.Persist[0].Forked || !h.groups[2].leading() {
		t.Fatalf("the new group is not stored first, or has no leader: %+v", first)
	}
	if _, forked := fork(t, h); forked || !h.groups[2].leading() {
		t.Error("second fork restarted the group")
	}
}

func TestForkAfterJoinKeepsVote(t *testing.T) {
	a, b := pair(t)
	first, _ := fork(t, a)
	for b.groups[2] == nil || b.groups[2].seen.Vote == 0 {
		exchange(t, a, b, 1)
	}
	if s, forked := fork(t, b); !forked || s.Hard.Term != 2 || s.Hard.Vote != uint64(first.Self) {
		t.Errorf("forked %v with %+v", forked, s.Hard)
	}
}

func TestSnapshotIsWithheldUntilForkCommits(t *testing.T) {
	a, b := pair(t)
	fork(t, a)
	offered := func() bool {
		parent := a.groups[1]
		parent.log.wanted, parent.log.snapshot = true, nil // simulate a member that needs a snapshot
		if err := a.OfferSnapshot(1, parent.applied, nil); err != nil {
			t.Fatal(err)
		}
		return parent.log.snapshot != nil
	}
	if offered() {
		t.Error("parent snapshot was offered while only one of two members has the child")
	}
	if exchange(t, a, b, 20); !offered() {
		t.Error("parent snapshot was not offered after both members have the child")
	}
}

func TestGroupSupportsThousandMembers(t *testing.T) {
	h := singleVoter(t, Config{})
	var change Change
	for i := range 999 {
		change.Learners = append(change.Learners, ident.StoreID{2, byte(i), byte(i >> 8)})
	}
	if err := h.ChangeMembers(1, Token{1}, change); err != nil {
		t.Fatal(err)
	}
	drain(t, h)
	meta, err := h.Meta(1, h.groups[1].applied)
	if err == nil {
		meta, err = ScanMeta(&varint.Scanner{Rest: AppendMeta(nil, meta)})
	}
	if err != nil || len(meta.Membership.Members) != 1000 {
		t.Errorf("%d members: %v", len(meta.Membership.Members), err)
	}
}

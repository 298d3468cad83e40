package multiraft

import (
	"math/rand/v2"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

func TestCandidateLearnsCommitFromRemovedVoter(t *testing.T) {
	// The removal of voter 2 is committed, but only voter 2 knows. Its log also has an entry
	// that voter 1, the former leader, lost in a crash.
	cc := raftpb.ConfChangeV2{
		Changes: []raftpb.ConfChangeSingle{{Type: raftpb.ConfChangeRemoveNode, NodeID: 2}},
		Context: encodeAddedMembers(Token{1}, nil),
	}
	data, err := cc.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	log := []raftpb.Entry{{Index: 2, Term: 2, Type: raftpb.EntryConfChangeV2, Data: data}, {Index: 3, Term: 2}}
	stores := []ident.StoreID{{1}, {2}}
	var hosts []*Host
	for i, store := range stores {
		s, err := BootstrapState(store, stores)
		if err != nil {
			t.Fatal(err)
		}
		s.Entries, s.Hard = log[:1+i], raftpb.HardState{Term: 2, Vote: 1, Commit: uint64(1 + i)}
		h, err := New(Config{Store: store, Random: rand.NewPCG(uint64(i), 2)})
		if err != nil {
			t.Fatal(err)
		}
		if err := h.Restore(1, s); err != nil {
			t.Fatal(err)
		}
		hosts = append(hosts, h)
	}
	exchange(t, hosts[0], hosts[1], 200)
	if !hosts[0].groups[1].leading() {
		t.Fatal("the remaining voter was not elected")
	}
}

func TestRemovalThatLeavesNoActiveQuorumIsRejected(t *testing.T) {
	a, b := pair(t)
	silent := ident.StoreID{3}
	if err := a.ChangeMembers(1, Token{2}, Change{Voters: []ident.StoreID{silent}}); err != nil {
		t.Fatal(err)
	}
	for range 3 * a.cfg.ElectionTicks {
		a.Tick()
		for _, way := range [][2]*Host{{a, b}, {b, a}} {
			for _, r := range drain(t, way[0]) {
				for _, m := range r.Messages {
					if m.To != silent {
						if err := way[1].Step(m); err != nil {
							t.Fatal(err)
						}
					}
				}
			}
		}
	}
	if m, err := a.Members(1); err != nil || len(m.Voters()) != 3 || m.Joint() {
		t.Fatalf("members are %+v, %v; want three voters", m, err)
	}
	if err := a.ChangeMembers(1, Token{3}, Change{Remove: []ident.StoreID{{2}}}); status.CodeOf(err) != status.ConditionFailed {
		t.Errorf("removing the only other live voter: %v, want condition_failed", err)
	}
	if err := a.ChangeMembers(1, Token{4}, Change{Remove: []ident.StoreID{silent}}); err != nil {
		t.Errorf("removing the silent voter: %v", err)
	}
}

package multiraft

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/zeebo/xxh3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

// singleVoter returns a host that leads a group with one voter.
func singleVoter(t *testing.T, cfg Config) *Host {
	t.Helper()
	cfg.Store, cfg.Random = ident.StoreID{1}, rand.NewPCG(1, 2)
	h, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := h.Bootstrap(1, []ident.StoreID{cfg.Store}); err != nil {
		t.Fatal(err)
	}
	if err := h.Campaign(1); err != nil {
		t.Fatal(err)
	}
	drain(t, h)
	return h
}

// drain handles a host's Ready values until there are no more, and returns them.
func drain(t *testing.T, h *Host) (all []Ready) {
	t.Helper()
	for h.HasReady() {
		r := h.Ready()
		all = append(all, r)
		if err := h.Stored(r.Batch); err != nil {
			t.Fatal(err)
		}
		for _, c := range r.Committed {
			if err := h.Applied(c.Group, c.Entries[len(c.Entries)-1].Index); err != nil {
				t.Fatal(err)
			}
		}
	}
	return all
}

func TestProposalIsDecidedOnlyAfterStored(t *testing.T) {
	h := singleVoter(t, Config{})
	if err := h.Propose(1, Token{1}, []byte("a")); err != nil {
		t.Fatal(err)
	}
	first := h.Ready()
	if !first.Sync || len(first.Persist) != 1 || len(first.Outcomes) > 0 || h.HasReady() {
		t.Fatalf("before Stored: %+v", first)
	}
	if err := h.Stored(first.Batch); err != nil {
		t.Fatal(err)
	}
	r := h.Ready()
	if len(r.Outcomes) != 1 || r.Outcomes[0].Result != Decided || len(r.Committed) != 1 || string(r.Committed[0].Entries[0].Data) != "a" {
		t.Fatalf("after Stored: %+v", r)
	}
}

// If a crash could lose the commit of a membership change, a former sole voter would restart as the sole voter,
// independently of the members it had added.
func TestMembershipChangeWaitsForDurableCommit(t *testing.T) {
	h := singleVoter(t, Config{})
	if err := h.ChangeMembers(1, Token{1}, Change{Learners: []ident.StoreID{{2}}}); err != nil {
		t.Fatal(err)
	}
	durable, changes := uint64(0), 0
	for h.HasReady() {
		r := h.Ready()
		for _, c := range r.Committed {
			for _, e := range c.Entries {
				if e.Kind == MembersChange {
					changes++
				}
				if e.Kind == MembersChange && e.Index > durable {
					t.Errorf("entry %d was applied, but the durable commit index is %d", e.Index, durable)
				}
			}
		}
		for _, p := range r.Persist {
			if r.Sync {
				durable = max(durable, p.Hard.Commit)
			}
		}
		if err := h.Stored(r.Batch); err != nil {
			t.Fatal(err)
		}
		for _, c := range r.Committed {
			if err := h.Applied(1, c.Entries[len(c.Entries)-1].Index); err != nil {
				t.Fatal(err)
			}
		}
	}
	if changes != 1 {
		t.Errorf("%d changes", changes)
	}
}

func TestTokenInFlightIsProposedOnce(t *testing.T) {
	h := singleVoter(t, Config{})
	for range 3 {
		if err := h.Propose(1, Token{1}, []byte("a")); err != nil {
			t.Fatal(err)
		}
	}
	outcomes, entries := 0, 0
	for _, r := range drain(t, h) {
		outcomes += len(r.Outcomes)
		for _, c := range r.Committed {
			entries += len(c.Entries)
		}
	}
	if outcomes != 1 || entries != 1 {
		t.Fatalf("%d outcomes of %d entries", outcomes, entries)
	}
}

func TestLimitsAreErrors(t *testing.T) {
	h := singleVoter(t, Config{MaxGroups: 2, MaxMembers: 2, MaxProposalBytes: 10, MaxInflight: 2, MaxReads: 1, MaxSnapshotBytes: 5})
	for name, c := range map[string]struct {
		err  error
		code status.Code
	}{
		"proposal bytes": {h.Propose(1, Token{1}, make([]byte, 11)), status.LimitReached},
		"members":        {h.ChangeMembers(1, Token{2}, Change{Voters: []ident.StoreID{{2}, {3}}}), status.LimitReached},
		"last voter":     {h.ChangeMembers(1, Token{2}, Change{Remove: []ident.StoreID{{1}}}), status.InvalidArgument},
		"no change":      {h.ChangeMembers(1, Token{2}, Change{Voters: []ident.StoreID{{1}}}), status.ConditionFailed},
		"snapshot bytes": {h.OfferSnapshot(1, 2, make([]byte, 6)), status.LimitReached},
		"in flight": {errors.Join(
			h.Propose(1, Token{1}, nil), h.Propose(1, Token{2}, nil), h.Propose(1, Token{3}, nil)), status.Overloaded},
		"reads":   {errors.Join(h.ReadIndex(1, 1), h.ReadIndex(1, 2)), status.Overloaded},
		"groups":  {errors.Join(h.Join(2, 5), h.Join(3, 5)), status.LimitReached},
		"founder": {h.Bootstrap(4, []ident.StoreID{{9}}), status.InvalidArgument},
	} {
		if got := status.CodeOf(c.err); got != c.code {
			t.Errorf("%s: %v, want %s", name, c.err, c.code)
		}
	}
}

func TestFollowerReturnsNotLeaderError(t *testing.T) {
	h, err := New(Config{Store: ident.StoreID{1}, Random: rand.NewPCG(1, 2)})
	if err != nil {
		t.Fatal(err)
	}
	if err := h.Bootstrap(1, []ident.StoreID{{1}, {2}, {3}}); err != nil {
		t.Fatal(err)
	}
	var not *NotLeaderError
	if err := h.Propose(1, Token{1}, nil); !errors.As(err, &not) || not.Group != 1 || !not.Leader.IsZero() {
		t.Fatal(err)
	}
}

func TestRemoveEndsProposalsAndReads(t *testing.T) {
	h := singleVoter(t, Config{})
	if err := errors.Join(h.Propose(1, Token{1}, nil), h.ReadIndex(1, 7), h.Remove(1)); err != nil {
		t.Fatal(err)
	}
	r := h.Ready()
	if len(r.Outcomes) != 1 || r.Outcomes[0].Result != Unknown || len(r.Reads) != 1 || r.Reads[0].Err == nil {
		t.Fatalf("%+v", r)
	}
}

// After a restart, a sole voter's commit index may be below writes that it acknowledged.
func TestReadAfterRestartSeesAcknowledgedWrites(t *testing.T) {
	h := singleVoter(t, Config{})
	if err := h.Propose(1, Token{1}, []byte("a")); err != nil {
		t.Fatal(err)
	}
	var s State
	acknowledged := uint64(0)
	for _, r := range drain(t, h) {
		for _, p := range r.Persist {
			s.Entries = append(s.Entries, p.Entries...)
		}
		for _, o := range r.Outcomes {
			acknowledged = o.Index
		}
	}
	full, err := h.Meta(1, acknowledged)
	if err != nil {
		t.Fatal(err)
	}
	s.Self, s.Meta = 1, Meta{Index: acknowledged - 1, Term: full.Term, Membership: full.Membership}
	s.Hard.Term, s.Hard.Commit = full.Term, acknowledged-1 // the commit index was not synced
	again, err := New(Config{Store: ident.StoreID{1}, Random: rand.NewPCG(3, 4)})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(again.Restore(1, s), again.Campaign(1)); err != nil {
		t.Fatal(err)
	}
	for again.ReadIndex(1, 1) != nil { // until it leads, but before its first entry is stored
		r := again.Ready()
		if err := again.Stored(r.Batch); err != nil {
			t.Fatal(err)
		}
	}
	for range 5 {
		for _, r := range drain(t, again) {
			for _, a := range r.Reads {
				if a.Err != nil || a.Index < acknowledged {
					t.Fatalf("%+v, but %d was acknowledged", a, acknowledged)
				}
				return
			}
		}
		again.Tick()
	}
	t.Fatal("read got no response")
}

// A leader's removal commits and leaves one voter. The removed leader keeps leading until the transfer, but the
// remaining voter can elect itself at any time and commit entries that the old leader does not see.
func TestRemovedLeaderServesNoReads(t *testing.T) {
	a, b := pair(t)
	proposeRemoval(t, a.groups[1], ident.StoreID{1})
	for range 20 {
		if m, err := a.Members(1); err != nil || !m.Voter(1) {
			break
		}
		exchange(t, a, b, 1)
	}
	if m, err := a.Members(1); err != nil || m.Voter(1) || !a.groups[1].leading() {
		t.Fatalf("want the removed member to still be leader: %+v, %v", m, err)
	}
	if err := a.ReadIndex(1, 9); err != nil {
		return
	}
	for _, r := range drain(t, a) { // its messages are not delivered
		for _, read := range r.Reads {
			if read.Err == nil {
				t.Errorf("removed leader served a read on its own: %+v", read)
			}
		}
	}
}

// A removed leader cannot be re-elected, and may be the only member that knows of its removal. So it must
// transfer leadership first.
func TestLeaderTransfersBeforeRemoval(t *testing.T) {
	a, b := pair(t)
	leave := Change{Remove: []ident.StoreID{{1}}}
	if err := a.ChangeMembers(1, Token{2}, leave); status.CodeOf(err) != status.ConditionFailed {
		t.Fatalf("leader removing itself = %v, want condition_failed", err)
	}
	exchange(t, a, b, 5)
	if err := b.ChangeMembers(1, Token{3}, leave); err != nil {
		t.Fatal(err)
	}
	exchange(t, a, b, 5)
	if m, err := b.Members(1); err != nil || m.Voter(1) || !m.Voter(2) {
		t.Fatalf("the members are %+v, %v", m, err)
	}
}

func TestLeaderYieldsAtAnyTickOfElectionTimeout(t *testing.T) {
	for phase := range 20 {
		a, b := pair(t)
		exchange(t, a, b, phase)
		a.Tick()
		if err := a.TransferToBestVoter(1); err != nil {
			t.Fatal(err)
		}
		if exchange(t, a, b, 8); !b.groups[1].leading() {
			t.Errorf("the leader did not yield when it was asked after %d ticks", phase)
		}
	}
}

// pair returns the hosts of a group with two voters, led by a.
func pair(t *testing.T) (a, b *Host) {
	t.Helper()
	a = singleVoter(t, Config{})
	b, err := New(Config{Store: ident.StoreID{2}, Random: rand.NewPCG(5, 2)})
	if err != nil {
		t.Fatal(err)
	}
	if err := a.ChangeMembers(1, Token{1}, Change{Voters: []ident.StoreID{{2}}}); err != nil {
		t.Fatal(err)
	}
	exchange(t, a, b, 20)
	return a, b
}

// exchange ticks a and delivers the messages between two hosts, for a number of rounds.
func exchange(t *testing.T, a, b *Host, rounds int) {
	t.Helper()
	for range rounds {
		a.Tick()
		for _, way := range [][2]*Host{{a, b}, {b, a}} {
			for _, r := range drain(t, way[0]) {
				for _, s := range r.UnknownPeers {
					if err := way[0].Join(s.Group, s.Self); err != nil {
						t.Fatal(err)
					}
				}
				for _, m := range r.Messages {
					if err := way[1].Step(m); err != nil {
						t.Fatal(err)
					}
				}
				for _, id := range r.SnapshotsWanted {
					if err := way[0].OfferSnapshot(id, way[0].groups[id].applied, nil); err != nil {
						t.Fatal(err)
					}
				}
			}
		}
	}
}

// proposeRemoval proposes a removal without the checks in ChangeMembers, to simulate an entry left by an
// earlier leader.
func proposeRemoval(t *testing.T, g *group, store ident.StoreID) {
	t.Helper()
	cc, rows, err := g.plan(Change{Remove: []ident.StoreID{store}})
	if err != nil {
		t.Fatal(err)
	}
	cc.Context = encodeAddedMembers(Token{2}, rows)
	data, err := cc.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	if err := g.propose(Token{2}, raftpb.Entry{Type: raftpb.EntryConfChangeV2, Data: data}); err != nil {
		t.Fatal(err)
	}
}

func TestSimulationIsDeterministic(t *testing.T) {
	history := func() string {
		s := newSim(5)
		for range 3000 {
			s.step()
		}
		out := fmt.Sprintf("%+v", s.counts)
		for _, id := range s.groups {
			out += fmt.Sprint(s.oracle.groups[id].sums, s.oracle.groups[id].leaders)
		}
		return out
	}
	if a, b := history(), history(); a != b {
		t.Fatalf("%s\n%s", a, b)
	}
}

func TestAddedMembersRoundTrip(t *testing.T) {
	rows := []Member{{ID: 1, Store: ident.StoreID{1}}, {ID: 1 << 40, Store: ident.StoreID{15: 9}}}
	token, got, err := decodeAddedMembers(encodeAddedMembers(Token{3}, rows))
	if err != nil || token != (Token{3}) || !reflect.DeepEqual(got, rows) {
		t.Fatal(token, got, err)
	}
	for _, bad := range [][]byte{{1}, {2, 16: 0}, append(encodeAddedMembers(Token{}, rows), 0)} {
		if _, _, err := decodeAddedMembers(bad); err == nil {
			t.Errorf("decodeAddedMembers(%v) succeeded, want an error", bad)
		}
	}
}

// follower returns the first of three initial voters, with no pending work.
func follower(t *testing.T, seed uint64) *Host {
	t.Helper()
	h, err := New(Config{Store: ident.StoreID{1}, Random: rand.NewPCG(seed, 2)})
	if err != nil {
		t.Fatal(err)
	}
	if err := h.Bootstrap(1, []ident.StoreID{{1}, {2}, {3}}); err != nil {
		t.Fatal(err)
	}
	drain(t, h)
	return h
}

// Later responses in this term rely on it being durable, without a write of their own.
func TestNewTermIsSynced(t *testing.T) {
	h := follower(t, 1)
	m := Message{From: ident.StoreID{2}, To: ident.StoreID{1}, Heartbeats: []Heartbeat{{Group: 1, From: 2, To: 1, Term: 5}}}
	if err := h.Step(m); err != nil {
		t.Fatal(err)
	}
	if r := h.Ready(); !r.Sync || len(r.Persist) != 1 || r.Persist[0].Hard.Term != 5 {
		t.Fatalf("%+v", r)
	}
}

func TestMessagesForOtherPeerAreDropped(t *testing.T) {
	h, err := New(Config{Store: ident.StoreID{1}, Random: rand.NewPCG(1, 2)})
	if err != nil {
		t.Fatal(err)
	}
	if err := h.Join(1, 5); err != nil {
		t.Fatal(err)
	}
	drain(t, h)
	for to, strangers := range map[PeerID]int{3: 0, 7: 1} {
		m := Message{From: ident.StoreID{2}, To: ident.StoreID{1}, Heartbeats: []Heartbeat{{Group: 1, From: 2, To: to, Term: 5}}}
		if err := h.Step(m); err != nil {
			t.Fatal(err)
		}
		if r := h.Ready(); len(r.Persist) > 0 || len(r.Messages) > 0 || len(r.UnknownPeers) != strangers {
			t.Errorf("for %d: %+v", to, r)
		}
	}
	// A message from one store under another store's peer ID is dropped too.
	f := follower(t, 1)
	m := Message{From: ident.StoreID{3}, To: ident.StoreID{1}, Heartbeats: []Heartbeat{{Group: 1, From: 2, To: 1, Term: 5}}}
	if err := f.Step(m); err != nil || f.HasReady() {
		t.Errorf("%v, %+v", err, f.Ready())
	}
}

// A removed member may still send reads to its last known leader.
func TestFollowerDoesNotForwardReads(t *testing.T) {
	h := follower(t, 3)
	say := func(from byte, m raftpb.Message) []Ready {
		m.From, m.To = uint64(from), 1
		if err := h.Step(Message{From: ident.StoreID{from}, To: ident.StoreID{1}, Raft: []GroupMessage{{1, m}}}); err != nil {
			t.Fatal(err)
		}
		return drain(t, h)
	}
	say(2, raftpb.Message{Type: raftpb.MsgHeartbeat, Term: 5})
	if h.groups[1].seen.Lead != 2 {
		t.Fatal("member does not follow store 2")
	}
	for _, r := range say(3, raftpb.Message{Type: raftpb.MsgReadIndex, Entries: []raftpb.Entry{{Data: []byte("context")}}}) {
		for _, m := range r.Messages {
			t.Errorf("read from store 3 produced message %+v", m)
		}
	}
}

func TestReadContextsAreUnique(t *testing.T) {
	seen := map[string]bool{}
	for life := range uint64(3) {
		h := follower(t, life)
		m := Message{From: ident.StoreID{2}, To: ident.StoreID{1}, Heartbeats: []Heartbeat{{Group: 1, From: 2, To: 1, Term: 5}}}
		if err := h.Step(m); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			if err := h.ReadIndex(1, 1); err != nil {
				t.Fatal(err)
			}
		}
		for _, r := range drain(t, h) {
			for _, m := range r.Messages {
				for _, g := range m.Raft {
					seen[string(g.Message.Entries[0].Data)] = true
				}
			}
		}
	}
	if len(seen) != 9 {
		t.Fatalf("9 reads had %d contexts", len(seen))
	}
}

// Until the snapshot is stored, the log still has an entry of another term at that index.
func TestMetaReflectsUnstoredSnapshot(t *testing.T) {
	h := follower(t, 1)
	app := raftpb.Message{Type: raftpb.MsgApp, From: 2, To: 1, Term: 2, Index: 1, LogTerm: 1, Entries: []raftpb.Entry{
		{Index: 2, Term: 2}, {Index: 3, Term: 2}, {Index: 4, Term: 2},
	}}
	m := Message{From: ident.StoreID{2}, To: ident.StoreID{1}, Raft: []GroupMessage{{Group: 1, Message: app}}}
	if err := h.Step(m); err != nil {
		t.Fatal(err)
	}
	drain(t, h)
	members, err := h.Members(1)
	if err != nil {
		t.Fatal(err)
	}
	want := Meta{Index: 3, Term: 4, Membership: members}
	m = Message{From: ident.StoreID{3}, To: ident.StoreID{1}, Chunks: []Chunk{{Group: 1, From: 3, To: 1, Term: 5, Meta: want}}}
	if err := h.Step(m); err != nil {
		t.Fatal(err)
	}
	// The checksum of empty data is not 0. A snapshot with a wrong checksum is requested again from the start.
	r := h.Ready()
	if len(r.Persist) != 0 || len(r.Messages) != 1 || r.Messages[0].Acks[0].Done || r.Messages[0].Acks[0].Next != 0 {
		t.Fatalf("snapshot with a wrong checksum was not rejected: %+v", r)
	}
	m.Chunks[0].Sum = xxh3.Hash(nil)
	if err := h.Step(m); err != nil {
		t.Fatal(err)
	}
	r = h.Ready()
	if len(r.Persist) != 1 || r.Persist[0].Snapshot == nil {
		t.Fatalf("%+v", r)
	}
	for _, when := range []string{"before", "after"} {
		if got, err := h.Meta(1, 3); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%s Stored: %+v, %v", when, got, err)
		}
		if err := errors.Join(h.Compact(1, 3), h.Stored(r.Batch)); err != nil {
			t.Fatal(err)
		}
	}
	if l := h.groups[1].log; l.base.Index != 3 || l.base.Term != 4 || len(l.entries) > 0 {
		t.Fatalf("%+v", l)
	}
}

// A receiver would discard a snapshot from before it became a member.
func TestSnapshotOlderThanMembershipIsNotSent(t *testing.T) {
	l := &entryLog{minimum: 7, snapshot: &Snapshot{Meta: Meta{Index: 6, Term: 1}}}
	if _, err := l.Snapshot(); err == nil || !l.wanted {
		t.Fatal("want Snapshot to fail and request a new snapshot")
	}
	l.snapshot.Meta.Index = 7
	if s, err := l.Snapshot(); err != nil || s.Metadata.Index != 7 {
		t.Fatal(s, err)
	}
}

package multiraft

import (
	"encoding/binary"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

// Host runs one store's members of many Raft groups.
type Host struct {
	cfg    Config
	groups map[GroupID]*group
	order  []GroupID // keys of groups, in ascending order
	dirty  []*group  // groups that may have output for Ready
	out    outbox
	next   Ready // output collected for the next Ready
	writes []write
	batch  uint64  // number of the last batch returned by Ready
	stored uint64  // the last batch that is durable
	queue  []batch // batches returned by Ready and not stored yet

	transfers int
	nonce     [16]byte // random prefix that makes ReadIndex request contexts unique across restarts
	reads     uint64   // counter that follows the prefix in a ReadIndex request context
}

// batch is the set of writes in one Ready, which one Stored call completes.
type batch struct {
	number uint64
	writes []write
}

// write is one group's part of a batch: the data to persist and the raft responses that wait for it.
type write struct {
	g         *group
	persist   Persist
	responses []raftpb.Message
	sync      bool
}

// New returns a Host without groups.
func New(cfg Config) (*Host, error) {
	if err := cfg.applyDefaults(); err != nil {
		return nil, err
	}
	h := &Host{
		cfg: cfg, groups: map[GroupID]*group{},
		out: outbox{self: cfg.Store, limit: cfg.MaxMessageBytes, open: map[ident.StoreID]*storeOutbox{}},
	}
	binary.BigEndian.PutUint64(h.nonce[:8], cfg.Random.Uint64())
	binary.BigEndian.PutUint64(h.nonce[8:], cfg.Random.Uint64())
	return h, nil
}

// Bootstrap creates a group with the given voters, which must include this store. Every voter must call it with
// the same set. A store that was already a member must use Restore instead, or it would forget its votes.
func (h *Host) Bootstrap(id GroupID, voters []ident.StoreID) error {
	if len(voters) > h.cfg.MaxMembers {
		return status.New(status.LimitReached, "group %s: %d voters exceed the limit of %d", id, len(voters), h.cfg.MaxMembers)
	}
	s, err := BootstrapState(h.cfg.Store, voters)
	if err != nil {
		return err
	}
	g, err := h.add(id, s)
	if err != nil {
		return err
	}
	p := Persist{Group: id, Self: s.Self, Snapshot: &Snapshot{Meta: s.Meta}, Hard: s.Hard}
	h.write(write{g: g, persist: p, sync: true})
	return nil
}

// BootstrapState returns a store's initial State in a new group. A driver can persist it together with the
// initial state machine and pass it to Restore, instead of calling Bootstrap.
func BootstrapState(store ident.StoreID, voters []ident.StoreID) (State, error) {
	if len(voters) == 0 {
		return State{}, status.New(status.InvalidArgument, "a new group must have at least one voter")
	}
	m := initialMembership(voters)
	for i := 1; i < len(m.Members); i++ {
		if m.Members[i].Store == m.Members[i-1].Store {
			return State{}, status.New(status.InvalidArgument, "a new group lists store %s twice", m.Members[i].Store)
		}
	}
	self, ok := m.Find(store)
	if !ok {
		return State{}, status.New(status.InvalidArgument, "store %s must be a voter in the group that it creates", store)
	}
	// Start the log at a nonzero index, as if it had been compacted. A member that joins later then cannot
	// catch up from the log alone and must receive a snapshot, from which it learns the membership.
	return State{
		Self: self, Meta: Meta{Index: initialIndex, Term: 1, Membership: m}, Hard: raftpb.HardState{Term: 1, Commit: initialIndex},
	}, nil
}

// ForceSingleMember rewrites s so that store is the only member, to recover from the permanent loss of a
// majority. All entries in its log are treated as committed. The store gets a new peer ID and no ID is reused,
// so an old member that returns is not recognized.
func ForceSingleMember(s State, store ident.StoreID) State {
	self := max(s.Meta.Membership.Next, s.Self+1)
	s.Entries = slices.Clone(s.Entries)
	last, term := s.Meta.Index, max(s.Hard.Term, s.Meta.Term)
	for i := range s.Entries {
		e := &s.Entries[i]
		if last, term = e.Index, max(term, e.Term); e.Type != raftpb.EntryNormal {
			e.Type, e.Data = raftpb.EntryNormal, nil // drop membership changes, which could bring lost members back
		}
	}
	s.Self = self
	s.Meta.Membership = Membership{
		State: raftpb.ConfState{Voters: []uint64{uint64(self)}}, Members: []Member{{ID: self, Store: store}}, Next: self + 1,
	}
	s.Hard = raftpb.HardState{Term: term + 1, Commit: last}
	return s
}

// CommandOf returns the command in a raw log entry, or false if the entry has none.
func CommandOf(e *raftpb.Entry) (data []byte, ok bool) {
	if e.Type != raftpb.EntryNormal || len(e.Data) == 0 {
		return nil, false
	}
	_, data, err := decodeEntry(e.Data)
	return data, err == nil
}

// Join creates the local member of a group whose leader has added this store as peer self; see UnknownPeer. The
// member receives the group's state as a snapshot.
func (h *Host) Join(id GroupID, self PeerID) error {
	g, err := h.add(id, State{Self: self})
	if err != nil {
		return err
	}
	h.write(write{g: g, persist: Persist{Group: id, Self: self}, sync: true})
	return nil
}

// State is the persistent state of a group, which the driver stores.
type State struct {
	Self PeerID
	// Meta is the position of the last snapshot, whether it was taken locally or received in a Persist.
	Meta Meta
	Hard raftpb.HardState
	// Entries start at Meta.Index+1. They are delivered again once they are known to be committed.
	Entries []raftpb.Entry
	// Forked is set if the group was split off from a parent group and has no state of its own on disk yet.
	Forked bool
}

// Restore starts a group from its persistent state.
func (h *Host) Restore(id GroupID, s State) error {
	last := s.Meta.Index
	for i := range s.Entries {
		if last++; s.Entries[i].Index != last {
			return status.New(status.DataCorrupt, "group %s: the stored raft log has entry %d where entry %d was expected", id, s.Entries[i].Index, last)
		}
	}
	if s.Hard.Commit > last {
		return status.New(status.DataCorrupt, "group %s: committed up to %d, but the log ends at %d", id, s.Hard.Commit, last)
	}
	// The commit index in the hard state may not have been synced.
	s.Hard.Commit = max(s.Hard.Commit, s.Meta.Index)
	s.Hard.Term = max(s.Hard.Term, s.Meta.Term)
	_, err := h.add(id, s)
	return err
}

func (h *Host) add(id GroupID, s State) (*group, error) {
	switch {
	case id == 0 || s.Self == 0:
		return nil, status.New(status.InvalidArgument, "group ID and peer ID must be nonzero, got group %s and peer %d", id, s.Self)
	case h.groups[id] != nil:
		return nil, status.New(status.ConditionFailed, "group %s already exists on this store", id)
	case len(h.groups) >= h.cfg.MaxGroups:
		return nil, status.New(status.LimitReached, "this store has reached the limit of %d raft groups", len(h.groups))
	}
	g := &group{h: h, id: id, self: s.Self, tokens: map[Token]bool{}, unwritten: s.Forked, unstored: s.Forked}
	g.log = &entryLog{hard: s.Hard, state: s.Meta.Membership.State}
	g.log.restore(s.Meta)
	g.log.append(s.Entries)
	g.history = []configAt{{s.Meta.Index, s.Meta.Membership}}
	g.lastSnapshot = s.Meta
	g.lastHardState = s.Hard
	g.delivered, g.applied = s.Meta.Index, s.Meta.Index
	rn, err := raft.NewRawNode(&raft.Config{
		ID: uint64(s.Self), ElectionTick: h.cfg.ElectionTicks, HeartbeatTick: h.cfg.HeartbeatTicks,
		Storage: g.log, Applied: s.Meta.Index, AsyncStorageWrites: true,
		MaxSizePerMsg: uint64(h.cfg.MaxMessageBytes) / 4, MaxInflightMsgs: 64,
		MaxUncommittedEntriesSize: uint64(h.cfg.MaxInflightBytes) * 2, // so that the host's own limit is reached first
		CheckQuorum:               true, PreVote: true, ReadOnlyOption: raft.ReadOnlySafe,
		Logger: discardLogger{}, DisableProposalForwarding: true,
		// A removed leader transfers leadership instead; see transferIfRemoved.
		StepDownOnRemoval: false,
	})
	if err != nil {
		return nil, fmt.Errorf("multiraft: group %s: %w", id, err)
	}
	g.rn = rn
	g.seen = rn.BasicStatus()
	g.resetElectionTimer()
	h.groups[id] = g
	i, _ := slices.BinarySearch(h.order, id)
	h.order = slices.Insert(h.order, i, id)
	h.markDirty(g)
	return g, nil
}

// Remove deletes the local member of a group. Its proposals complete as Unknown and its reads fail. The driver
// calls it, and deletes the data on disk, once a leader confirms that this store is no longer a member.
// Removing it earlier is equivalent to losing a disk: the others may still count its vote, and the store may
// return only as a new peer.
func (h *Host) Remove(id GroupID) error {
	g, err := h.find(id)
	if err != nil {
		return err
	}
	g.clearLeaderState()
	g.failReads()
	g.gone = true
	delete(h.groups, id)
	h.order = slices.DeleteFunc(h.order, func(o GroupID) bool { return o == id })
	return nil
}

// Groups returns the group IDs in ascending order.
func (h *Host) Groups() []GroupID { return slices.Clone(h.order) }

func (h *Host) find(id GroupID) (*group, error) {
	if g := h.groups[id]; g != nil {
		return g, nil
	}
	return nil, status.New(status.Unavailable, "group %s is not hosted on this store", id)
}

// Tick advances the clock of every group by one tick.
func (h *Host) Tick() {
	for _, id := range h.order {
		h.groups[id].tick()
	}
}

// Step processes a Message from another store. Any Raft messages in it that match no local member are dropped,
// which Raft tolerates like any message loss. It returns an error if the Message as a whole is misaddressed.
func (h *Host) Step(m Message) error {
	if m.To != h.cfg.Store || m.From == m.To || m.From.IsZero() {
		return status.New(status.ProtocolViolation, "misaddressed message (from store %s, to %s) received by store %s", m.From, m.To, h.cfg.Store)
	}
	for _, b := range m.Heartbeats {
		h.deliver(m.From, b.Group, b.message())
	}
	for _, r := range m.Raft {
		h.deliver(m.From, r.Group, r.Message)
	}
	for _, c := range m.Chunks {
		if g := h.receiver(m.From, c.Group, c.From, c.To); g != nil {
			g.chunk(c)
		}
	}
	for _, a := range m.Acks {
		if g := h.receiver(m.From, a.Group, a.From, a.To); g != nil {
			g.chunkAck(a)
		}
	}
	return nil
}

func (h *Host) deliver(from ident.StoreID, id GroupID, m raftpb.Message) {
	if g := h.receiver(from, id, PeerID(m.From), PeerID(m.To)); g != nil {
		g.step(m)
	}
}

// receiver returns the group that should handle a message, or nil to drop it. It reports messages for unknown
// local peers in Ready, and drops those whose sending peer belongs to a different store.
func (h *Host) receiver(store ident.StoreID, id GroupID, from, to PeerID) *group {
	g := h.groups[id]
	if g == nil || g.self < to {
		s := UnknownPeer{Group: id, From: store, Self: to}
		if len(h.next.UnknownPeers) < maxUnknownPeers && !slices.Contains(h.next.UnknownPeers, s) {
			h.next.UnknownPeers = append(h.next.UnknownPeers, s)
		}
		return nil
	}
	if g.self != to || from == 0 || from == to || !g.checkSender(from, store) {
		return nil
	}
	return g
}

// Stored reports that all batches up to and including this one are written, and are on stable storage if any of
// them had Ready.Sync set.
func (h *Host) Stored(batch uint64) error {
	if batch > h.batch {
		return fmt.Errorf("multiraft: batch %d was reported as stored, but the last batch issued is %d", batch, h.batch)
	}
	h.stored = max(h.stored, batch)
	for len(h.queue) > 0 && h.queue[0].number <= batch {
		for _, w := range h.queue[0].writes {
			if !w.g.gone {
				w.g.stored(w)
			}
		}
		h.queue = h.queue[1:]
	}
	return nil
}

// Applied reports that a group's state machine has applied the entries up to index.
func (h *Host) Applied(id GroupID, index uint64) error {
	g, err := h.find(id)
	if err != nil {
		return err
	}
	if index > g.delivered {
		return fmt.Errorf("multiraft: group %s: applied index %d exceeds delivered index %d", id, index, g.delivered)
	}
	g.appliedTo(index)
	return nil
}

// HasReady reports whether Ready has work to return.
func (h *Host) HasReady() bool {
	n := &h.next
	if len(h.writes)+len(h.out.open)+len(n.Committed)+len(n.Reads)+len(n.Outcomes)+len(n.Roles)+
		len(n.SnapshotsWanted)+len(n.UnknownPeers) > 0 {
		return true
	}
	return slices.ContainsFunc(h.dirty, func(g *group) bool { return !g.gone && (g.rn.HasReady() || g.roleChanged || g.needsSnapshotRequest()) })
}

// Ready returns the pending work of all groups. It may be called again before Stored and Applied; a driver
// applies backpressure by not calling it.
func (h *Host) Ready() Ready {
	slices.SortFunc(h.dirty, func(a, b *group) int { return compareGroups(a.id, b.id) })
	for _, g := range h.dirty {
		g.dirty = false
	}
	groups := h.dirty
	h.dirty = nil
	for _, g := range groups {
		if !g.gone {
			g.drainReady()
		}
	}
	r := h.next
	h.next = Ready{}
	r.Messages = h.out.take()
	slices.SortStableFunc(h.writes, func(a, b write) int { return compareGroups(a.g.id, b.g.id) })
	for _, w := range h.writes {
		r.Persist = append(r.Persist, w.persist)
		r.Sync = r.Sync || w.sync
	}
	if len(h.writes) > 0 {
		h.batch++
		r.Batch = h.batch
		h.queue = append(h.queue, batch{h.batch, h.writes})
		h.writes = nil
	}
	return r
}

func (h *Host) write(w write) { h.writes = append(h.writes, w) }

// markDirty makes the next Ready check g for output.
func (h *Host) markDirty(g *group) {
	if !g.dirty {
		g.dirty = true
		h.dirty = append(h.dirty, g)
	}
}

package multiraft

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/quirelog/quire/internal/base/ident"
)

// Member maps a peer ID to its store.
type Member struct {
	ID    PeerID
	Store ident.StoreID
}

// Membership is the configuration of a group at one log index. It is immutable.
type Membership struct {
	// State is raft's record of the voters and learners.
	State raftpb.ConfState
	// Members lists every peer in State, in ascending ID order.
	Members []Member
	// Next is the ID for the next new member. It only increases, so no ID is reused.
	Next PeerID
}

// Meta is the log position of a state machine or snapshot, with the membership at that position. The zero Meta
// describes a member that has no state yet.
type Meta struct {
	Index, Term uint64
	Membership  Membership
}

// initialMembership returns the membership of a new group. Peer IDs are assigned in store ID order, so all
// voters compute the same result.
func initialMembership(voters []ident.StoreID) (m Membership) {
	sorted := slices.SortedFunc(slices.Values(voters), func(a, b ident.StoreID) int { return slices.Compare(a[:], b[:]) })
	for i, s := range sorted {
		m.Members = append(m.Members, Member{ID: PeerID(i + 1), Store: s})
		m.State.Voters = append(m.State.Voters, uint64(i+1))
	}
	m.Next = PeerID(len(sorted) + 1)
	return m
}

// Find returns the peer ID of a store.
func (m Membership) Find(s ident.StoreID) (PeerID, bool) {
	i := slices.IndexFunc(m.Members, func(r Member) bool { return r.Store == s })
	if i < 0 {
		return 0, false
	}
	return m.Members[i].ID, true
}

// StoreOf returns the store of a peer.
func (m Membership) StoreOf(id PeerID) (ident.StoreID, bool) {
	i := slices.IndexFunc(m.Members, func(r Member) bool { return r.ID == id })
	if i < 0 {
		return ident.StoreID{}, false
	}
	return m.Members[i].Store, true
}

// Voter reports whether a peer is a voter. In a joint configuration, only the incoming voters count.
func (m Membership) Voter(id PeerID) bool { return slices.Contains(m.State.Voters, uint64(id)) }

// Voters returns the stores of the peers for which Voter is true.
func (m Membership) Voters() (stores []ident.StoreID) {
	for _, r := range m.Members {
		if m.Voter(r.ID) {
			stores = append(stores, r.Store)
		}
	}
	return stores
}

// Learner reports whether a peer is a learner, or becomes one when the joint configuration ends.
func (m Membership) Learner(id PeerID) bool {
	return slices.Contains(m.State.Learners, uint64(id)) || slices.Contains(m.State.LearnersNext, uint64(id))
}

// Joint reports whether the group is in a joint configuration, in which decisions need two majorities.
func (m Membership) Joint() bool { return len(m.State.VotersOutgoing) > 0 }

// after returns the membership after a committed change. state is raft's new configuration, and added lists the
// new members.
func (m Membership) after(state raftpb.ConfState, added []Member) Membership {
	next := Membership{State: state, Next: m.Next}
	for _, r := range slices.Concat(m.Members, added) {
		id := uint64(r.ID)
		if slices.Contains(state.Voters, id) || slices.Contains(state.Learners, id) ||
			slices.Contains(state.VotersOutgoing, id) || slices.Contains(state.LearnersNext, id) {
			next.Members = append(next.Members, r)
		}
		next.Next = max(next.Next, r.ID+1)
	}
	slices.SortFunc(next.Members, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	next.Members = slices.CompactFunc(next.Members, func(a, b Member) bool { return a.ID == b.ID })
	return next
}

const (
	// entryVersion is the first byte of every log entry payload that this package writes.
	entryVersion = 1
	memberBytes  = 8 + 16
)

var errEntry = errors.New("multiraft: malformed entry or unsupported entry version")

// encodeEntry returns an entry's payload: version (1 byte), token (16 bytes) and data.
func encodeEntry(t Token, data []byte) []byte {
	b := make([]byte, 0, 17+len(data))
	b = append(b, entryVersion)
	b = append(b, t[:]...)
	return append(b, data...)
}

func decodeEntry(b []byte) (t Token, data []byte, err error) {
	if len(b) < 17 || b[0] != entryVersion {
		return t, nil, errEntry
	}
	copy(t[:], b[1:])
	return t, b[17:], nil
}

// encodeAddedMembers returns the context of a membership change: version (1 byte) and token (16 bytes), then
// for each new member its peer ID (8 bytes, big-endian) and store ID (16 bytes).
func encodeAddedMembers(t Token, rows []Member) []byte {
	b := encodeEntry(t, nil)
	for _, r := range rows {
		b = binary.BigEndian.AppendUint64(b, uint64(r.ID))
		b = append(b, r.Store[:]...)
	}
	return b
}

func decodeAddedMembers(b []byte) (t Token, rows []Member, err error) {
	if len(b) == 0 { // raft's own entry that leaves the joint configuration
		return t, nil, nil
	}
	t, b, err = decodeEntry(b)
	if err != nil || len(b)%memberBytes != 0 {
		return t, nil, errEntry
	}
	for ; len(b) > 0; b = b[memberBytes:] {
		rows = append(rows, Member{ID: PeerID(binary.BigEndian.Uint64(b)), Store: ident.StoreID(b[8:memberBytes])})
	}
	return t, rows, nil
}

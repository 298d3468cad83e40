package multiraft

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/quirelog/quire/internal/base/ident"
)

// Ready is the work that has accumulated in all groups since the last Ready. Its slices are ordered by group,
// and Messages by store. The driver must not modify them.
type Ready struct {
	// Batch identifies the writes in Persist, and is passed to Stored. It is zero if Persist is empty.
	Batch uint64
	// Sync is set if the batch must be on stable storage before Stored is called. Otherwise it holds only
	// commit indexes, and need only be written in order.
	Sync    bool
	Persist []Persist
	// Messages may be sent at once.
	Messages []Message
	// Committed holds the entries to apply, after the snapshots in Persist are installed.
	Committed []Committed
	Reads     []Read
	Outcomes  []Outcome
	// Roles lists the groups whose leader or term has changed.
	Roles []Role
	// SnapshotsWanted lists the groups for which the driver should call OfferSnapshot, at their applied index.
	SnapshotsWanted []GroupID
	// UnknownPeers lists messages addressed to peers that this host does not run.
	UnknownPeers []UnknownPeer
}

// Persist is the data that one group must write before Stored. The fields must be written in order.
type Persist struct {
	Group GroupID
	// Self is this store's peer ID in the group.
	Self PeerID
	// Forked is set on the first write of a group that was split off from a parent group. The driver must then
	// write the group's state machine, which still holds its initial state, as the group's first snapshot.
	Forked bool
	// Snapshot, unless nil, replaces the state machine and the whole log.
	Snapshot *Snapshot
	// Entries replace any stored entries at or after the first one's index.
	Entries []raftpb.Entry
	// Hard replaces the stored hard state, unless it is empty.
	Hard raftpb.HardState
}

// Snapshot is a serialized state machine at a log position. Data is opaque to the host, and the driver is
// responsible for verifying it on disk.
type Snapshot struct {
	Meta Meta
	Data []byte
}

// Committed holds committed entries of one group, which directly follow those delivered before.
type Committed struct {
	Group   GroupID
	Entries []Entry
}

// Kind is the type of an Entry.
type Kind uint8

// The kinds of entries.
const (
	// Command is a proposal whose Data must be applied.
	Command Kind = iota
	// Noop is an empty entry from raft. It only advances the applied index.
	Noop
	// MembersChange is a membership change, which the host applies. The state machine only advances its applied
	// index.
	MembersChange
)

// Entry is a committed entry.
type Entry struct {
	Index, Term uint64
	Kind        Kind
	Token       Token
	Data        []byte
}

// Read is the result of ReadIndex. If Err is nil, a state machine that has applied the entries of this and all
// earlier Ready values reflects every write that was acknowledged before the request.
type Read struct {
	Group GroupID
	ID    uint64
	Index uint64
	// Err, if not nil, has code status.Unavailable. Retry on this host or on the leader.
	Err error
}

// Result is the final state of a proposal.
type Result uint8

// The possible outcomes of a proposal.
const (
	// Decided means that the proposal is committed at Outcome.Index.
	Decided Result = iota
	// Rejected means that the proposal had no effect and never will.
	Rejected
	// Unknown means that this host lost leadership, or the group was removed, before the result was known. The
	// proposal may have been committed, or may be later.
	Unknown
)

// Outcome reports the result of an accepted proposal.
type Outcome struct {
	Group  GroupID
	Token  Token
	Result Result
	Index  uint64
	// Leader is the current leader's store, or zero if it is unknown.
	Leader ident.StoreID
}

// Role is this host's view of a group's leadership.
type Role struct {
	Group   GroupID
	Term    uint64
	Leader  PeerID
	Store   ident.StoreID
	Leading bool
}

// UnknownPeer reports a message addressed to a Raft peer ID that this host does not run. If the control plane
// confirms that the store belongs to the group, the driver calls Join with that peer ID. If the host still runs
// the group under an older peer ID, that member has been removed from the group, and the driver must call
// Remove first.
type UnknownPeer struct {
	Group GroupID
	From  ident.StoreID
	Self  PeerID
}

// maxUnknownPeers limits Ready.UnknownPeers. Further ones are dropped like lost messages.
const maxUnknownPeers = 1024

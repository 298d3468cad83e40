package catalog

import (
	"errors"

	"github.com/quirelog/quire/internal/base/ident"
)

// ErrConflict means that the state has changed since the proposer read it. The command had no effect; the
// proposer should reread the state and decide again. The wrapping error describes the difference.
var ErrConflict = errors.New("the catalog has changed")

// ErrMalformed means that a command is invalid regardless of the state. It indicates a bug in the proposer.
var ErrMalformed = errors.New("malformed catalog command")

// Command is a change to a State. Commands are plain structs, passed by value, and each is a compare-and-set
// against the state that its proposer read.
//
// Each command has an idempotency token, named in its documentation, by which a duplicate is detected. A
// duplicate changes nothing: it returns a Result with Repeated set, or ErrConflict if the state has changed
// further in the meantime.
type Command interface {
	// apply must finish all validation before it modifies s.
	apply(s *State) (Result, error)
}

// Result is the outcome of a successful command.
type Result struct {
	// Repeated is set if the command was a duplicate and changed nothing.
	Repeated bool
	// Topic is the topic after the command, or nil if the command deleted it.
	Topic *Topic
	// Opened is the segment that a CreateTopic, Grant or Roll opened. For a duplicate CreateTopic it is the
	// current open segment of the topic's first range, and for a duplicate Grant the current open segment of
	// the granted range.
	Opened OpenSegment
	// Retired lists the segment replicas that the command marked for deletion.
	Retired []Retired
	// Child is the state of the vnode that a SplitVnode created.
	Child *State
}

// CreateTopic creates a topic with one range that covers the whole keyspace and is granted to Owner, and opens
// its first segment. ID is the idempotency token.
type CreateTopic struct {
	ID       ident.TopicID
	Name     Name
	Type     TopicType
	Settings Settings
	Created  ident.Timestamp
	Owner    Owner
	// Deletions is the catalog's count of deleted topics (State.Deletions) when the proposer saw that the name
	// was free. If tombstones of later deletions have already been dropped, the command fails with a conflict:
	// it might be a delayed duplicate whose topic was created and deleted in the meantime.
	Deletions uint64
	// Replicas lists the replica slots of the new segment and must include the owner's store. Here and in other
	// commands, an empty list means the owner's store only. Replicas is not part of the idempotency token: a
	// duplicate with different slots returns the original ones.
	Replicas []ident.StoreID
	// OwnEpochs makes the topic use epochs that no other topic, live or deleted, has used, so that a key
	// version from another topic is not valid in this one. Otherwise epochs start at 1.
	OwnEpochs bool
	// AnyNamespace allows a tenant and namespace other than the defaults. The catalog does not track tenants,
	// so the proposer must check that the tenant exists.
	AnyNamespace bool
}

// AlterTopic replaces all settings of a topic if its version is still Version. Token, chosen at random by the
// proposer, is the idempotency token.
type AlterTopic struct {
	Topic    ident.TopicID
	Version  uint64
	Token    ident.Incarnation
	Settings Settings
}

// DeleteTopic deletes a topic and retires its segments. The topic ID is the idempotency token.
type DeleteTopic struct {
	Topic   ident.TopicID
	Deleted ident.Timestamp
}

// Grant makes Owner the leader of a range under the next epoch, if the range's epoch, version and open segment
// still match Epoch, Version and Open. It seals the open segment, or marks it for deletion if it is empty (see
// EmptySeal), and opens a new one. The idempotency token is (Epoch, Owner), since only one grant can follow
// each epoch.
type Grant struct {
	Topic   ident.TopicID
	Range   ident.RangeID
	Epoch   ident.Epoch
	Version uint64
	Open    ident.SegmentID
	Seal    Seal
	Owner   Owner
	// Replicas lists the replica slots of the new segment; see CreateTopic.
	Replicas []ident.StoreID
}

// Roll seals a range's open segment and opens a new one under the same leader and epoch, if the range's epoch,
// version and open segment still match Epoch, Version and Open. Open is the idempotency token, since a segment
// is sealed only once. An empty segment cannot be rolled (R5).
type Roll struct {
	Topic   ident.TopicID
	Range   ident.RangeID
	Epoch   ident.Epoch
	Version uint64
	Open    ident.SegmentID
	Seal    Seal
	// Replicas lists the replica slots of the new segment; see CreateTopic.
	Replicas []ident.StoreID
}

// Ending is the part of a Split or Merge that permanently seals one range, if the range's epoch, version and
// open segment still match Epoch, Version and Open. The open segment is sealed, or marked for deletion if it is
// empty (see EmptySeal).
type Ending struct {
	Range   ident.RangeID
	Epoch   ident.Epoch
	Version uint64
	Open    ident.SegmentID
	Seal    Seal
}

// Split seals a range and creates two child ranges with the same owner and the next epoch: one for the
// positions below At and one for the rest. Ending is the idempotency token, since a range is sealed only once.
type Split struct {
	Topic  ident.TopicID
	Ending Ending
	At     ident.Position
	// Below and Above list the replica slots of the children's first segments; see CreateTopic.
	Below, Above []ident.StoreID
	// ByLoad marks an automatic split caused by write load; see Range.ByLoad.
	ByLoad bool
}

// Merge seals two adjacent ranges with the same owner and creates one child range, whose epoch is one above the
// higher of theirs. The two Endings are the idempotency token.
type Merge struct {
	Topic       ident.TopicID
	Left, Right Ending
	// Replicas lists the replica slots of the new segment; see CreateTopic.
	Replicas []ident.StoreID
}

// OpenSession allocates the next producer session number of a topic, if the topic's counter still equals
// Sessions. The new number is Result.Topic.Sessions. A duplicate is a conflict, so no number is allocated
// twice.
type OpenSession struct {
	Topic    ident.TopicID
	Sessions uint64
}

// AssignReplicas changes the replica set of a sealed segment from Before to After. It can add replicas, replace
// lost ones, or remove live ones. Before removing a live replica, the proposer must verify that the remaining
// ones are complete. After is the idempotency token.
type AssignReplicas struct {
	Topic         ident.TopicID
	Range         ident.RangeID
	Segment       ident.SegmentID
	Before, After []ident.StoreID
}

// RemoveNode marks a node as permanently lost, if Process is still its registered process. Store is the
// idempotency token.
type RemoveNode struct {
	Store   ident.StoreID
	Process ident.Incarnation
	// AcceptLoss lets ranges that have no majority without the node continue with their surviving replicas,
	// which may lose acknowledged records (R13).
	AcceptLoss bool
}

// DrainNode starts or stops draining a node. A draining node gives up its leaderships and replicas in
// preparation for removal. The command is idempotent.
type DrainNode struct {
	Store ident.StoreID
	Drain bool
}

// Rebalance requests that sealed segments with IDs below Before move to the stores that placement would choose
// today. Zero ends the rebalance. The command is idempotent.
type Rebalance struct {
	Before ident.SegmentID
}

// NoteWritten records the write progress of stores, so that a data directory that was rolled back to an older
// copy can be detected. The highest value wins, which makes the command idempotent.
type NoteWritten struct {
	Stores []Written
}

// Written is the number of group commits that a store's journal has completed.
type Written struct {
	Store  ident.StoreID
	Rounds uint64
}

// Trim retires the sealed segments of a range up to and including Through. TopicVersion must still match, so
// that a trim decided under outdated retention settings is rejected. The command is idempotent.
type Trim struct {
	Topic        ident.TopicID
	TopicVersion uint64
	Range        ident.RangeID
	Through      ident.SegmentID
}

// ConfirmRetired reports that stores have deleted retired segments, and removes their entries. Entries that are
// already removed are ignored, which makes the command idempotent. Confirming a segment that a topic still uses
// is a conflict.
type ConfirmRetired struct {
	// Retired lists the segment replicas that have been deleted, as returned by RetiredOn. It holds at most
	// MaxConfirm entries.
	Retired []Retired
}

// FoundCluster sets the cluster ID, which can be set only once. ID is the idempotency token.
type FoundCluster struct {
	ID ident.Incarnation
}

// PutNode registers a new process for a node. Before must be the process currently registered for the store, or
// zero for a new node. Node.Process is the idempotency token.
type PutNode struct {
	// Node must not be marked lost. An existing node keeps its Joined, Draining and Written values.
	Node   Node
	Before ident.Incarnation
	// Replaces is the store of a permanently failed node whose name this node takes over. That node is marked
	// lost.
	Replaces ident.StoreID
}

// AddVnodes adds vnodes to the root vnode's list of catalog shards, which schedules the splits that will create
// them. Each must be the vnode that its parent's next split would create. The command is idempotent.
type AddVnodes struct {
	Vnodes []Vnode
}

// SplitVnode moves half of a vnode's name space to Child, which must be in the vnode table and must be the
// vnode's next child. Child is the idempotency token.
type SplitVnode struct {
	Child Vnode
}

// NoteLoss informs a vnode of a node that the root has marked lost. Before must equal the number of losses that
// the vnode already knows, and is the idempotency token.
type NoteLoss struct {
	Vnode  Vnode
	Before uint32
	Loss   Loss
}

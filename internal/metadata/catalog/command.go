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
	// Opened is the segment that a CreateTopic, Grant or Roll command opened. If the command was a duplicate
	// CreateTopic or Grant, it is instead the segment that is open now, in the topic's first range or in the
	// granted range respectively.
	Opened OpenSegment
	// Retired lists the segment replicas that the command marked for deletion.
	Retired []Retired
	// Child is the state of the vnode that a SplitVnode created.
	Child *State
}

// CreateTopic creates a topic with one range that covers the whole keyspace and is granted to Owner, and opens
// its first segment. A partitioned topic gets one range for each partition instead. ID is the idempotency token.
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
	// Replicas lists the stores that hold the new segment and must include the owner's store. Here and in other
	// commands, an empty list means the owner's store only. The list is ignored when detecting duplicates: a
	// duplicate command with a different list returns the original one.
	Replicas []ident.StoreID
	// OwnEpochs makes the topic use epochs that no other topic, live or deleted, has used, so that a key
	// version from another topic is not valid in this one. Otherwise epochs start at 1.
	OwnEpochs bool
	// SkippedEpochs is added to the first epoch of a topic that is restored from a backup; see EpochJump.
	SkippedEpochs ident.Epoch
	// AnyNamespace allows a tenant and namespace other than the defaults. The catalog does not track tenants,
	// so the proposer must check that the tenant exists.
	AnyNamespace bool
	// Layout places the partitions. If it is empty, all of them have Owner and Replicas.
	Layout Layout
	// Starts lets the partitions of a restored topic continue those of its original.
	Starts PartitionStarts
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
	// TombstoneSeconds, if not zero, is the age from which the tombstones of earlier deletions are dropped.
	TombstoneSeconds uint32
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
	// Replicas lists the stores that hold the new segment. An empty list means only the leader's store.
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
	// Replicas lists the stores that hold the new segment. An empty list means only the leader's store.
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

// Split seals a range and creates two child ranges with the same leader and the next epoch. One child covers
// the key positions below the At field, and the other covers the rest. A duplicate is recognized by its Ending
// field, since a range is sealed only once.
type Split struct {
	Topic  ident.TopicID
	Ending Ending
	At     ident.Position
	// Below and Above list the stores that hold the first segment of the lower and the upper child range. An
	// empty list means only the leader's store.
	Below, Above []ident.StoreID
	// ByLoad marks an automatic split caused by write load; see Range.ByLoad.
	ByLoad bool
	// Partitions is not 0 if the split adds a partition, after which the topic has that many.
	Partitions uint32
}

// Merge seals two adjacent ranges with the same leader and creates one child range, whose epoch is one above
// the higher of their epochs. A duplicate is recognized because both ranges are already sealed as the command
// describes.
type Merge struct {
	Topic       ident.TopicID
	Left, Right Ending
	// Replicas lists the stores that hold the merged range's first segment. An empty list means only the
	// leader's store.
	Replicas []ident.StoreID
}

// OpenSession allocates the next producer session number of a topic, if the topic's counter still equals
// Sessions. The new number is Result.Topic.Sessions. A duplicate is a conflict, so no number is allocated
// twice.
type OpenSession struct {
	Topic    ident.TopicID
	Sessions uint64
}

// AssignReplicas changes the replica set of a sealed segment, if the current set still equals the Before field.
// It can add replicas, replace lost ones, or remove live ones. To remove a live replica, the proposer must
// first verify that the remaining ones are complete. The command is a duplicate if the set already equals the
// After field.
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

// Rebalance requests that existing sealed segments move to the stores that would be chosen for them given the
// current nodes. It covers the segments whose IDs are below the Before field, and a zero value ends the
// rebalance. The command is idempotent.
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

// Trim removes the oldest sealed segments of a range, up to and including the segment named in Through, and
// marks their replicas for deletion. TopicVersion must still match, so that a trim decided under outdated
// retention settings is rejected. The command is idempotent.
type Trim struct {
	Topic        ident.TopicID
	TopicVersion uint64
	Range        ident.RangeID
	Through      ident.SegmentID
}

// ConfirmRetired reports that stores have deleted segment replicas that were marked for deletion, and removes
// the marks. Marks that are already removed are ignored, which makes the command idempotent. Confirming a
// segment that a topic still uses is a conflict.
type ConfirmRetired struct {
	// Retired lists the segment replicas that have been deleted, as returned by RetiredOn. It holds at most
	// MaxConfirm entries.
	Retired []Retired
}

// FoundCluster sets the cluster ID, which can be set only once. ID is the idempotency token.
type FoundCluster struct {
	ID ident.Incarnation
}

// PutNode registers a node when it first starts or restarts. Each start has a new random process ID,
// Node.Process, by which a duplicate command is recognized. The Before field must hold the process ID that is
// currently registered for the node, or zero for a new node.
type PutNode struct {
	// Node is the node to register, and must not be marked lost. If the node is already in the catalog, its
	// stored Joined, Draining and Written fields are kept.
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

// SplitVnode splits a catalog shard (vnode), moving half of its topic names to a new shard, Child. That shard
// must already have been scheduled with AddVnodes, and must be the one that the parent's next split creates. A
// duplicate is recognized by Child.
type SplitVnode struct {
	Child Vnode
}

// NoteLoss tells a non-root catalog shard (vnode) that the root shard has marked a node as permanently lost.
// The Before field must equal the number of lost nodes that the shard has already recorded, which also
// identifies a duplicate.
type NoteLoss struct {
	Vnode  Vnode
	Before uint32
	Loss   Loss
}

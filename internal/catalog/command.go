package catalog

import (
	"errors"

	"github.com/quirelog/quire/internal/ident"
)

// ErrConflict: the state is not what the command's proposer read, so that the
// command is refused and has changed nothing. It is wrapped with what differs.
// The proposer reads the state and decides again.
var ErrConflict = errors.New("the catalog has changed")

// ErrMalformed: the command contradicts itself or the rules, whatever the
// state. It is a fault of its proposer.
var ErrMalformed = errors.New("malformed catalog command")

// Command is one change of a State: one of the types of this file, by value.
// They are plain data, and each compares what its proposer read. A command that
// has been applied and comes again is recognized, each by its own token: it
// changes nothing, and its Result says Repeated, or it is a conflict when the
// state has moved on since.
type Command interface {
	// apply checks everything before it changes anything.
	apply(s *State) (Result, error)
}

// Result is what a command did.
type Result struct {
	// Repeated: the command had been applied before and changed nothing now.
	Repeated bool
	// Topic is the topic after the command, nil when that deleted it.
	Topic *Topic
	// Opened is the segment that a CreateTopic, Grant or Roll opened; of a
	// repeated CreateTopic or Grant, the one that is open now in its first
	// range or its range.
	Opened OpenSegment
	// Retired are the segments that the command retired.
	Retired []Retired
	// Child is the state of the vnode that a SplitVnode has made.
	Child *State
}

// CreateTopic creates a topic with one range over the whole keyspace, granted
// to Owner, and its first segment. Its token is ID: one incarnation
// is created once.
type CreateTopic struct {
	ID       ident.TopicID
	Name     Name
	Type     TopicType
	Settings Settings
	Created  ident.Timestamp
	Owner    Owner
	// Deletions is State.Deletions when the proposer saw that the name was
	// free. A command from before the memory of deleted topics begins is a
	// conflict: its topic may have been created and deleted since.
	Deletions uint64
	// Replicas are the slots of the segment that it opens, the owner's store
	// among them. None stands for that store alone, here and in the commands
	// below. They are no part of a token: a command that is repeated with other
	// slots is answered with those of the first one.
	Replicas []ident.StoreID
	// OwnEpochs: no other topic has its epochs, deleted ones included, so that what
	// somebody keeps of another topic, a version of a key, means nothing in this one.
	// Otherwise they begin with 1.
	OwnEpochs bool
	// AnyNamespace: the name may have any tenant and namespace, not only the default ones. The
	// catalog does not know tenants: the proposer checks that this one exists.
	AnyNamespace bool
}

// AlterTopic gives a topic other settings, all of them. It compares Version.
// Its token is Token, drawn at random by the proposer.
type AlterTopic struct {
	Topic    ident.TopicID
	Version  uint64
	Token    ident.Incarnation
	Settings Settings
}

// DeleteTopic deletes one incarnation of a topic, which is its token, and
// retires its segments.
type DeleteTopic struct {
	Topic   ident.TopicID
	Deleted ident.Timestamp
}

// Grant gives a range to a new owner under the next epoch. It compares Epoch,
// Version and Open, which the proposer read, seals the open segment and opens
// the next one. An open segment without records (its EmptySeal) is replaced
// under a new id instead, and retired. Its token is (Epoch, Owner): of the
// grants that follow an epoch one is applied.
type Grant struct {
	Topic   ident.TopicID
	Range   ident.RangeID
	Epoch   ident.Epoch
	Version uint64
	Open    ident.SegmentID
	Seal    Seal
	Owner   Owner
	// Replicas are the slots of the segment that it opens, see CreateTopic.
	Replicas []ident.StoreID
}

// Roll seals the open segment and opens the next one under the same grant. It
// compares Epoch, Version and Open, which is its token: a segment is sealed
// once. A segment without records is not rolled (R5).
type Roll struct {
	Topic   ident.TopicID
	Range   ident.RangeID
	Epoch   ident.Epoch
	Version uint64
	Open    ident.SegmentID
	Seal    Seal
	// Replicas are the slots of the segment that it opens, see CreateTopic.
	Replicas []ident.StoreID
}

// Ending seals a range for ever. It compares Epoch, Version and Open, and seals
// the open segment; one without records (its EmptySeal) is retired instead.
type Ending struct {
	Range   ident.RangeID
	Epoch   ident.Epoch
	Version uint64
	Open    ident.SegmentID
	Seal    Seal
}

// Split ends a range and has two others, under the same owner and the next
// epoch, continue it: one below the position At and one from At on. Its token
// is the Ending: a range ends once.
type Split struct {
	Topic  ident.TopicID
	Ending Ending
	At     ident.Position
	// Below and Above are the slots of the segments that it opens, see
	// CreateTopic.
	Below, Above []ident.StoreID
	// ByLoad: a broker splits it because much is written there, see Range.ByLoad.
	ByLoad bool
}

// Merge ends two neighbours under one owner and has one range, under the epoch
// after the higher of theirs, continue both. Its token is the two Endings.
type Merge struct {
	Topic       ident.TopicID
	Left, Right Ending
	// Replicas are the slots of the segment that it opens, see CreateTopic.
	Replicas []ident.StoreID
}

// OpenSession gives out the next session of a topic's producers: the Sessions of
// the topic after it. It compares Sessions, which is its token: a session is
// given out once.
type OpenSession struct {
	Topic    ident.TopicID
	Sessions uint64
}

// AssignReplicas has other stores hold a sealed segment, in the place of lost ones or beside those that
// have it; or takes some of them away, which is for those who know that the others have all of it. It compares Before. Its token is After.
type AssignReplicas struct {
	Topic         ident.TopicID
	Range         ident.RangeID
	Segment       ident.SegmentID
	Before, After []ident.StoreID
}

// RemoveNode gives up a node that will not come back. It compares Process; its token is Store.
type RemoveNode struct {
	Store   ident.StoreID
	Process ident.Incarnation
	// AcceptLoss: ranges that have no majority without it go on with what is left (R13).
	AcceptLoss bool
}

// DrainNode has a node give away what it leads and holds, before it is removed, or ends that. It is its own
// token.
type DrainNode struct {
	Store ident.StoreID
	Drain bool
}

// Rebalance has the sealed segments below one moved to where new ones would be, or with 0 ends that. It is its
// own token.
type Rebalance struct {
	Before ident.SegmentID
}

// NoteWritten notes how far stores have written, so that a directory which is older is recognised. The highest
// counts. It is its own token.
type NoteWritten struct {
	Stores []Written
}

// Written is how many rounds the journal of a store has had.
type Written struct {
	Store  ident.StoreID
	Rounds uint64
}

// Trim retires the sealed segments of a range up to Through, and Through. It
// compares TopicVersion, since the settings decide what may go: a trim that
// was decided under shorter retention is refused. It is its own token.
type Trim struct {
	Topic        ident.TopicID
	TopicVersion uint64
	Range        ident.RangeID
	Through      ident.SegmentID
}

// ConfirmRetired says that stores have deleted retired segments, so that they
// can be forgotten. It is its own token: those that have been forgotten are
// passed over. A segment that a topic still has cannot have been deleted, and
// a command that says so is a conflict.
type ConfirmRetired struct {
	// Retired are at most MaxConfirm, as RetiredOn gave them.
	Retired []Retired
}

// FoundCluster gives the cluster its identity, which is its token: the first
// one stays.
type FoundCluster struct {
	ID ident.Incarnation
}

// PutNode registers a process of a node. It compares Before, the process that
// is registered for the store, zero for a new node. Its token is Node.Process: a
// process is registered once.
type PutNode struct {
	// Node is not lost. Of a node that is known, Joined stays as it was.
	Node   Node
	Before ident.Incarnation
	// Replaces is the store of a node that is gone for ever and whose name this
	// one takes over. That node becomes lost.
	Replaces ident.StoreID
}

// AddVnodes enters vnodes into the root's table: their parents are to be split. It compares that each comes
// of the next split of its parent. It is its own token.
type AddVnodes struct {
	Vnodes []Vnode
}

// SplitVnode has a vnode give half of its names to a child that the table has. It compares that this is its
// next child, which is its token.
type SplitVnode struct {
	Child Vnode
}

// NoteLoss tells a vnode of a node that the root has given up. It compares Before, the number of losses that the
// vnode knows of, which is its token.
type NoteLoss struct {
	Vnode  Vnode
	Before uint32
	Loss   Loss
}

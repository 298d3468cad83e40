package controlplane

import (
	"iter"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/multiraft"
)

// Machine is the state machine of a Raft group. It must be deterministic: the same commands in the same order
// must produce the same state on every member. The driver calls it from one goroutine.
type Machine interface {
	// Apply applies a command and returns the result for its proposer, which may be a rejection. It must not
	// retain command. An error means that this build cannot apply a committed command, and stops the driver.
	Apply(command []byte) (answer any, err error)
	// Snapshot captures the state at the time of the call. Another goroutine may consume the sequence later,
	// while further commands are applied. The consumer owns each chunk.
	Snapshot() iter.Seq[[]byte]
	// Restore replaces the state with a snapshot. It must not retain the chunks, and must leave the state
	// unchanged on error.
	Restore(chunks iter.Seq[[]byte]) error
}

// forker is implemented by results of Machine.Apply that may split off part of the state into a new group.
type forker interface {
	// fork returns the new group, or 0 if there is none.
	fork() multiraft.GroupID
}

// Transport sends frames to other stores. It may drop, duplicate or reorder frames, but must not corrupt them.
type Transport interface {
	// Send queues a frame without blocking, and takes ownership of it.
	Send(to ident.StoreID, frame []byte)
}

// Root is the Raft group of the root vnode.
const Root multiraft.GroupID = 1

// GroupOf returns the Raft group of a vnode.
func GroupOf(v catalog.Vnode) multiraft.GroupID { return Root + multiraft.GroupID(v) }

// VnodeOf returns the vnode that a Raft group replicates.
func VnodeOf(id multiraft.GroupID) catalog.Vnode { return catalog.Vnode(id - Root) }

// parentGroup returns the group that id is split from, or 0 for Root. It is the value for
// multiraft.Config.Parent.
func parentGroup(id multiraft.GroupID) multiraft.GroupID {
	if id == Root {
		return 0
	}
	return GroupOf(VnodeOf(id).Parent())
}

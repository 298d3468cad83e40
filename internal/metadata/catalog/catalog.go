// Package catalog holds the cluster's metadata: topics with their settings, ranges, segments and leaders, and
// the nodes. It is a pure, deterministic state machine: the same commands in the same order produce a
// byte-identical State on every node. It uses no clock, randomness, goroutines or files; timestamps and random
// IDs are carried in the commands.
//
// The catalog is sharded by topic name. A shard is called a Vnode, a State holds one shard, and a Catalog holds
// all of them.
//
// Replicated state changes only through Apply. Every Command is a compare-and-set against the state that its
// proposer read, so a late or duplicate command is harmless (C2, I18), and a rejected command changes nothing.
// A file is never deleted merely because the catalog does not list it (I17). Instead, removing a segment leaves
// a Retired entry for each store that holds it, until that store confirms the deletion (D7).
//
// A State is not safe for concurrent use. The values that it returns (Topic, Range, Node and their contents)
// are immutable: a change creates a new Topic and leaves the old one intact, so readers may keep pointers
// indefinitely without a lock.
//
// FORMAT.md specifies the encoding of commands and snapshots.
package catalog

// MaxTopics limits the number of topics across all vnodes. The proposer of a CreateTopic enforces it.
const MaxTopics = 1_000_000

// Limits of one State.
const (
	// MaxVnodeTopics is the topic count at which a vnode (catalog shard) rejects CreateTopic. A State built by
	// Excerpt may exceed it, because it combines the topics of several vnodes.
	MaxVnodeTopics = 100_000
	// MaxTombstones limits the number of remembered deleted topics. The oldest are dropped first.
	MaxTombstones = 10_000
	// MaxRetired limits the number of segment replicas whose deletion is not yet confirmed. Commands that would
	// exceed it are rejected.
	MaxRetired = 1 << 20
	// MaxSegments limits the sealed segments of a range. At the limit the range stops rolling and its open
	// segment keeps growing.
	MaxSegments = 65_536
	// grantReserve is the number of extra sealed segments, beyond MaxSegments, that a range may gain through
	// leader changes, splits and merges. It lets a range at its limit still fail over.
	grantReserve = 8_192
	// MaxRanges is the upper limit of the max-ranges setting, which caps the active ranges of a topic.
	MaxRanges = 65_536
	// MaxStubs is the number of sealed ranges that a topic remembers after their records have been removed.
	MaxStubs = 4_096
	// MaxConfirm limits the number of segment deletions that one ConfirmRetired command may confirm.
	MaxConfirm = 1_000
	// MaxNodes limits the number of nodes, including lost ones that have not been forgotten; see ForgetNode.
	MaxNodes = 1_000
	// MaxAttributes limits the number of attributes of a node.
	MaxAttributes = 16
)

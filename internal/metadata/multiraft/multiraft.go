// Package multiraft runs many Raft groups on one store (multi-Raft), each around a RawNode of go.etcd.io/raft.
// It is a deterministic state machine: inputs are method calls and the output is a [Ready]. It uses no
// goroutines, clocks, files or sockets. Time enters through Tick and randomness through Config.Random, and the
// output never depends on map order.
//
// A driver owns the disk, the network and the state machines. It supplies messages and ticks, calls Ready, and
// then:
//
//  1. Writes Ready.Persist, with one sync for all groups, and calls Stored.
//  2. Sends Ready.Messages. It need not wait for the write, because messages
//     that depend on it are held back until Stored.
//  3. Installs the snapshots in Ready.Persist, applies Ready.Committed, and
//     calls Applied.
//
// The host guarantees that:
//
//   - A vote or an acknowledgement of entries is sent only after Stored has
//     reported it durable.
//   - Committed entries are delivered once per process, in order, without gaps,
//     and only when they are locally durable.
//   - A membership change is delivered only when a commit index that covers it
//     is durable too.
//   - Every accepted proposal gets exactly one Outcome.
//
// The durable part of each group's log is kept in memory from the last Compact on. The on-disk copy belongs to
// the driver, and the host sees it only through Restore.
//
// Election timeouts must be reproducible in simulations (C5). etcd's raft draws them from a source that cannot
// be seeded, but uses them only when it ticks a follower or candidate. The host never calls that tick. It
// counts election ticks itself, draws the timeout from Config.Random and campaigns explicitly. Leaders use
// raft's own tick, which involves no randomness.
//
// A Host is not safe for concurrent use.
package multiraft

import (
	"fmt"

	"github.com/quirelog/quire/internal/base/ident"
)

// GroupID permanently identifies a Raft group. Zero is not a valid ID.
type GroupID uint64

func (g GroupID) String() string { return fmt.Sprintf("g%d", uint64(g)) }

// PeerID is a member's Raft node ID within its group. It belongs to one store forever (C1). A store that leaves
// and rejoins gets a new PeerID, because it has forgotten what it acknowledged before. Zero is not a valid ID.
type PeerID uint64

// Token is the idempotency key of a proposal (C2). The proposer generates it. The state machine receives it
// with the data and rejects tokens that it has already applied.
type Token [16]byte

// Random is the source of all randomness in a Host, for example a seeded *rand.PCG from math/rand/v2.
type Random interface{ Uint64() uint64 }

// Config configures a Host. A zero value selects the default.
type Config struct {
	// Store identifies this host. Required.
	Store ident.StoreID
	// Random supplies election timeouts and the IDs that match ReadIndex responses to their requests. Required.
	// Those IDs must never repeat, so a store must use a different seed after each restart.
	Random Random
	// Parent returns the Raft group that the given group is split off from (see Host.Fork), or 0 if there is
	// none. By default no group has a parent.
	Parent func(GroupID) GroupID

	// HeartbeatTicks is the number of ticks between a leader's heartbeats. Default 1.
	HeartbeatTicks int
	// ElectionTicks is the minimum election timeout; the maximum is twice as long. A read also times out after
	// twice this many ticks. It must exceed HeartbeatTicks. Default 10.
	ElectionTicks int

	// MaxGroups limits the groups on this host. Default 16384.
	MaxGroups int
	// MaxMembers limits the voters and learners of a group. The default and maximum is 1024.
	MaxMembers int
	// MaxProposalBytes limits the data of one proposal. Default 1 MiB.
	MaxProposalBytes int
	// MaxInflight limits a group's proposals that have no outcome yet. Default 1024.
	MaxInflight int
	// MaxInflightBytes limits the total size of a group's proposals in flight. Default 8 MiB.
	MaxInflightBytes int
	// MaxReads limits a group's pending reads. Default 4096.
	MaxReads int
	// MaxLogBytes limits a group's in-memory log. Beyond it, proposals are rejected until Compact is called.
	// Default 64 MiB.
	MaxLogBytes int
	// MaxMessageBytes is the target size of a Message. A single entry or chunk may exceed it. Default 4 MiB.
	MaxMessageBytes int
	// MaxChunkBytes limits the data of a Chunk. Default 256 KiB.
	MaxChunkBytes int
	// MaxSnapshotBytes limits a snapshot, which is held in memory during its transfer. Default 256 MiB.
	MaxSnapshotBytes int
	// MaxTransfers limits the snapshots that this host sends concurrently. Further ones are retried later.
	// Default 8.
	MaxTransfers int
}

// DefaultMaxSnapshotBytes is the default of Config.MaxSnapshotBytes.
const DefaultMaxSnapshotBytes = 256 << 20

func (c *Config) applyDefaults() error {
	for _, d := range []struct {
		name  string
		value *int
		std   int
	}{
		{"heartbeat ticks", &c.HeartbeatTicks, 1},
		{"election ticks", &c.ElectionTicks, 10},
		{"groups", &c.MaxGroups, 16384},
		{"members", &c.MaxMembers, maxScannedMembers},
		{"proposal bytes", &c.MaxProposalBytes, 1 << 20},
		{"proposals in flight", &c.MaxInflight, 1024},
		{"proposal bytes in flight", &c.MaxInflightBytes, 8 << 20},
		{"reads", &c.MaxReads, 4096},
		{"log bytes", &c.MaxLogBytes, 64 << 20},
		{"message bytes", &c.MaxMessageBytes, 4 << 20},
		{"chunk bytes", &c.MaxChunkBytes, 256 << 10},
		{"snapshot bytes", &c.MaxSnapshotBytes, DefaultMaxSnapshotBytes},
		{"transfers", &c.MaxTransfers, 8},
	} {
		if *d.value == 0 {
			*d.value = d.std
		}
		if *d.value < 0 {
			return fmt.Errorf("multiraft: %s must be at least 1, got %d", d.name, *d.value)
		}
	}
	if c.Parent == nil {
		c.Parent = func(GroupID) GroupID { return 0 }
	}
	if c.Store.IsZero() || c.Random == nil {
		return fmt.Errorf("multiraft: a host requires a store ID and a random source")
	}
	if c.ElectionTicks <= c.HeartbeatTicks {
		return fmt.Errorf("multiraft: election ticks (%d) must be greater than heartbeat ticks (%d)", c.ElectionTicks, c.HeartbeatTicks)
	}
	const slack = 1 << 20 // allowance for headers, members and read contexts
	if n := c.MaxMessageBytes + max(c.MaxProposalBytes, c.MaxChunkBytes) + slack; n > MaxFrame {
		return fmt.Errorf("multiraft: maximum message size of %d bytes exceeds the frame limit of %d", n, MaxFrame)
	}
	return nil
}

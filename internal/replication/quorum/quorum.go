// Package quorum implements the replication protocol of one range. Each store that takes part runs a [Range], a
// deterministic state machine in the style of etcd's RawNode: inputs are method calls that carry the current
// time, and the output is a [Ready]. The package uses no goroutines, clocks, files or sockets.
//
// # Replication
//
// A range's log is a sequence of segments, of which only the last is open. The catalog, a separate
// Raft-replicated service, records the leader, its epoch, the replicas of each segment and the end of each
// sealed segment. The data itself does not go through Raft.
//
// The leader stamps each batch with its offset and a running checksum of the log (the chain), and sends it to
// all stores of the open segment. A store accepts only batches that continue its tail, and acknowledges them
// once they are durable. A batch is committed when a majority of the segment's slots have it. Every Range is a
// follower at all times; the leader replicates to its own store with the same messages, bypassing the network.
// Slow stores are caught up from memory, or else from disk.
//
// A segment has one writer and a fixed replica set. Any change (a roll, a leadership transfer, a split or a
// merge) follows the same steps: the leader freezes the range, proposes a catalog command that seals the
// segment at the commit offset, and stays frozen until it knows the outcome. A timeout is not an outcome,
// because the command may still be applied later.
//
// # Failover and reads
//
// A new leader fences the old one on a majority of the stores, repairs the end of the open segment and seals
// it; see [Range.AcquireLeadership]. A linearizable read relies either on time-based [Leases] or on a round
// trip to a majority ([Range.ReadQuorum]).
//
// # The driver
//
// The driver owns the disk, the network and the catalog client. For each Ready it must:
//
//   - perform Writes in order, and report each with Stored
//   - send Messages
//   - read Loads, and deliver the batches with Loaded
//   - submit Proposal to the catalog, and report the result with Outcome
//   - if ReadCatalog is set, make a linearizable read and call OnCatalogRead
//
// # Invariants
//
// The numbers refer to docs/internals/rules.md.
//
//   - An append is reported as Committed only after a majority of all slots of
//     the segment have it on stable storage (I1, I13, R3).
//   - From proposing a seal until learning its outcome, a leader does not
//     append, commit or serve leased reads (R4).
//   - A store responds to a fence only after the promise, and every batch that
//     it accepted earlier, is durable (R6).
//   - A new leader does not append until it knows that the seal of the
//     recovered segment is committed (R7).
//
// # Concurrency
//
// A Range is not safe for concurrent use. The Leases that it shares with the other ranges of the process have
// their own mutex, which is acquired inside the caller's lock and is never held across a call to other code.
package quorum

import (
	"fmt"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Instant is a reading of a process's monotonic clock. The clock must keep running while the machine is
// suspended. Instants of different processes are not comparable.
type Instant int64

// Add returns the instant d after i.
func (i Instant) Add(d time.Duration) Instant { return i + Instant(d) }

// Config configures a Range. A zero value selects the default.
type Config struct {
	Range ident.RangeID
	// Self identifies the local store and process.
	Self catalog.Owner
	// Leases is the lease state of the process. If it is nil, the range does not use leases.
	Leases *Leases

	// Heartbeat is how long the leader waits for another append before it sends the commit offset in an empty
	// message. Default 50 ms.
	Heartbeat time.Duration
	// Retry is how long to wait for a response before resending a request. Default 200 ms.
	Retry time.Duration

	// MaxUncommittedBytes limits the appended but uncommitted batches. From then on, Append returns ErrOverloaded.
	// The last batch may exceed it. Default 32 MiB.
	MaxUncommittedBytes int
	// MaxInflightBytes limits the unacknowledged bytes sent to one store. The last message may exceed it.
	// Default 8 MiB.
	MaxInflightBytes int
	// MaxRetainedBytes limits the committed batches kept in memory for slow stores. Older batches are read from
	// disk. Default 8 MiB.
	MaxRetainedBytes int
	// MaxMessageBytes is the target size of a message. A single batch may exceed it. Default 1 MiB.
	MaxMessageBytes int
	// MaxWriteBytes limits the bytes that this store has accepted but not yet made durable. Beyond it, the
	// store rejects Append messages and the leader resends them. Default 32 MiB.
	MaxWriteBytes int
	// MaxOpenReplicas limits the locally unsealed segments. Beyond it, the oldest is left to background repair.
	// Default 64.
	MaxOpenReplicas int
	// MaxFinishing limits the sealed segments that the leader keeps replicating to slow stores. Beyond it, the
	// oldest is left to background repair. Default 4.
	MaxFinishing int
	// MaxLoads limits the disk reads in flight on behalf of other stores. Default 16.
	MaxLoads int
	// MaxReads limits the pending quorum reads. Default 1024.
	MaxReads int

	// broken is a rule that a test has disabled, to check that its script detects the violation.
	broken rule
}

func (c *Config) applyDefaults() error {
	for _, d := range []struct {
		name  string
		value *int
		std   int
	}{
		{"uncommitted bytes", &c.MaxUncommittedBytes, 32 << 20},
		{"bytes in flight", &c.MaxInflightBytes, 8 << 20},
		{"retained bytes", &c.MaxRetainedBytes, 8 << 20},
		{"message bytes", &c.MaxMessageBytes, 1 << 20},
		{"write bytes", &c.MaxWriteBytes, 32 << 20},
		{"copies", &c.MaxOpenReplicas, 64},
		{"finishing segments", &c.MaxFinishing, 4},
		{"loads", &c.MaxLoads, 16},
		{"reads", &c.MaxReads, 1024},
	} {
		if *d.value == 0 {
			*d.value = d.std
		}
		if *d.value < 0 {
			return fmt.Errorf("quorum: limit on %s must be at least 1, got %d", d.name, *d.value)
		}
	}
	if c.Heartbeat == 0 {
		c.Heartbeat = 50 * time.Millisecond
	}
	if c.Retry == 0 {
		c.Retry = 200 * time.Millisecond
	}
	switch {
	case c.Heartbeat < 0 || c.Retry < c.Heartbeat:
		return fmt.Errorf("quorum: heartbeat interval must be between 0 and the retry interval %v, got %v", c.Retry, c.Heartbeat)
	case c.Range == 0 || c.Self.Store.IsZero() || c.Self.Process.IsZero():
		return fmt.Errorf("quorum: range, store and process IDs are required")
	}
	return nil
}

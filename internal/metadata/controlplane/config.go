package controlplane

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/storage"
)

// Config configures a Driver.
type Config struct {
	// Clock supplies the append times of log records. Required.
	Clock func() time.Time
	// Machine creates the state machine of a group. Required.
	Machine func(multiraft.GroupID) Machine
	// Groups are bootstrapped, with Voters as their members, if the store has no log yet. If Voters is empty,
	// the store instead waits to be added to existing groups.
	Groups []multiraft.GroupID
	Voters []ident.StoreID
	// FoundLater postpones bootstrapping: if the store has no catalog at all, Voters is ignored, and the caller
	// decides later whether to create a new cluster by calling Control.Found.
	FoundLater bool
	// Alone forces this store to become the only member of its groups, dropping all other members.
	Alone bool
	// Admit reports whether this store should join a group whose messages address it as a member. If Admit is
	// nil, the store never joins.
	Admit func(multiraft.UnknownPeer) bool
	// Transport sends frames to other stores. If it is nil, frames are dropped.
	Transport Transport
	// Forward sends a command to the leader of a vnode, which passes it to Vnode.Forwarded, and returns that
	// call's error. It may return a code that implies no effect, such as status.Unavailable, only if the
	// command certainly had none. It must return promptly once ctx is done and must not modify command. If
	// Forward is nil, commands wait until this store is the leader.
	Forward func(ctx context.Context, leader ident.StoreID, v catalog.Vnode, token multiraft.Token, command []byte) error
	// Changed, if not nil, is called in order for each command that changed the local catalog, after View
	// reflects the change and before the proposer gets its result. It runs on the driver goroutine and blocks
	// it, and may be called before Open returns.
	Changed func(Change)
	// Timeout limits operations that wait for other members when their context has no deadline. Default 10 s.
	Timeout time.Duration
	// Tick is the Raft tick interval. Default 50 ms. With Host's default timeouts, followers detect a failed
	// leader in 0.5 to 1 s, and a leader steps down after losing contact with the majority for as long. A store
	// that is the only member of all its groups does not tick.
	//
	// Tick affects only availability, not correctness: a leader that stalls for more than half a second may be
	// replaced unnecessarily.
	Tick time.Duration
	// RollBytes is the number of bytes appended to the on-disk Raft log before it is replaced by a new log that
	// starts with fresh snapshots. If the current log's snapshots are larger than this, their size is the
	// threshold instead. Default 16 MiB.
	RollBytes int64
	// KeepBytes is how much of a group's log stays in memory for followers that lag slightly. The log is
	// compacted when it reaches twice this size. If a follower still needs the entries, compaction is postponed
	// until 32 times this size, so that one that was offline or is loading a snapshot can catch up. A follower
	// that needs compacted entries gets a snapshot. Default 128 KiB.
	KeepBytes int
	// Host holds the Raft limits and timeouts. The driver sets its Store, and its Random if that is nil.
	// MaxProposalBytes must not exceed 4 MiB, so that a proposal fits in a log record.
	Host multiraft.Config
	// Log receives log messages. By default they are discarded.
	Log *slog.Logger

	// adopt loads a legacy log, from before the catalog used Raft, into the state machines of the groups being
	// bootstrapped.
	adopt func(*storage.Store, storage.Info) error
}

// maxProposalBytes is the size of the largest entry that fits in one log record.
const maxProposalBytes = 4 << 20

func (c *Config) fill(store *storage.Store) error {
	if c.Host.MaxProposalBytes > maxProposalBytes {
		return fmt.Errorf("controlplane: proposal size limit of %d bytes exceeds the maximum of %d", c.Host.MaxProposalBytes, maxProposalBytes)
	}
	if c.Tick == 0 {
		c.Tick = 50 * time.Millisecond
	}
	if c.Timeout == 0 {
		c.Timeout = 10 * time.Second
	}
	if c.RollBytes == 0 {
		c.RollBytes = 16 << 20
	}
	if c.KeepBytes == 0 {
		c.KeepBytes = 128 << 10
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	c.Host.Store = store.Identity()
	if c.Host.Random == nil {
		seed := ident.NewIncarnation()
		c.Host.Random = rand.NewPCG(binary.LittleEndian.Uint64(seed[:8]), binary.LittleEndian.Uint64(seed[8:]))
	}
	return nil
}

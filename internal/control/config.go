package control

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/consensus"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/segment"
)

// Config says what a Driver drives.
type Config struct {
	// Clock gives the append times of the log's records. Required.
	Clock func() time.Time
	// Machine makes the state machine of a group. Required.
	Machine func(consensus.GroupID) Machine
	// Groups are founded, with Voters as their members, when the store has no log
	// yet. Without Voters nothing is: the store waits to be added to groups.
	Groups []consensus.GroupID
	Voters []ident.StoreID
	// FoundLater ignores Voters if the store has no catalog at all. The caller decides later whether to call
	// Control.Found.
	FoundLater bool
	// Alone has the store go on as the only member of its groups, whoever else was one.
	Alone bool
	// Admit says whether the store becomes the member of a group that another
	// store takes it for. Nil is never.
	Admit func(consensus.Stranger) bool
	// Transport carries frames to other stores. Nil drops them.
	Transport Transport
	// Forward carries a command to the leader of a vnode, which gives it to
	// Control.Forwarded, and gives back what that said. An error of a code that says
	// that nothing happened, such as status.Unavailable, must be true. It returns
	// soon after ctx has ended, and does not change the command. Nil: a command waits
	// until this store leads.
	Forward func(ctx context.Context, leader ident.StoreID, v catalog.Vnode, token consensus.Token, command []byte) error
	// Changed is told of each command that changed the catalog here, in order, after
	// View has it, and before its proposer is answered. It is called from the driver's
	// goroutine, which waits for it, and also before Open returns. Nil tells nobody.
	Changed func(Change)
	// Patience bounds what waits for other members and has a context without a
	// deadline. Default 10 s.
	Patience time.Duration
	// Tick is the time between two ticks of the groups. Default 50 ms: with the
	// default times of Host the others need 0.5 to 1 s to notice that a leader is
	// gone, and a leader that hears no majority for as long steps down. A store that
	// is alone has no ticks.
	//
	// What rests on it is how soon things go on, and not that they are right: a store
	// that stands still for longer than half a second loses its leadership for no
	// reason, and another one takes over.
	Tick time.Duration
	// RollBytes is how much is written to a log before the next one is begun; a
	// log grows at least to the size of the snapshots that it began with. Default
	// 16 MiB.
	RollBytes int64
	// KeepBytes is how much of a group's log stays in memory for members that are a
	// little behind; at twice as much it is cut. While a member needs what would go,
	// that waits until there are 32 times as much, so that a member that was away, or
	// is just loading a snapshot, can go on from where it is. Who needs what is gone
	// gets a snapshot. Default 128 KiB.
	KeepBytes int
	// Host has the limits and the times of the groups. Its Store is filled in, and
	// its Random if there is none. A proposal has at most 4 MiB, so that the log
	// can hold it.
	Host consensus.Config
	// Log gets the story. Default: dropped.
	Log *slog.Logger

	// adopt reads a log of before Raft into the machines of the groups that are
	// founded.
	adopt func(*segment.Store, segment.Info) error
}

// maxProposalBytes is what the record of one entry has room for.
const maxProposalBytes = 4 << 20

func (c *Config) fill(store *segment.Store) error {
	if c.Host.MaxProposalBytes > maxProposalBytes {
		return fmt.Errorf("control: proposals of %d bytes, at most %d", c.Host.MaxProposalBytes, maxProposalBytes)
	}
	if c.Tick == 0 {
		c.Tick = 50 * time.Millisecond
	}
	if c.Patience == 0 {
		c.Patience = 10 * time.Second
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

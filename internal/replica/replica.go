// Package replica runs the ranges of one store: it drives the part that the store
// has in each, a quorum.Range, over the disk, the clock and the other stores. It
// decides nothing itself.
//
// A Range has a lock. Whoever calls it takes the lock first, and Unlock does what
// has become due: writes are handed to the disk, messages to the network, outcomes
// to the Primary. So a call, and all that follows from it, is one step, as it is in
// the simulation. What waits (the disk, the catalog) has goroutines of its own, which
// come back through the lock. An idle range has no goroutine and no timer.
//
// internal/node may call it.
package replica

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/quorum"
	"github.com/quirelog/quire/internal/segment"
	"github.com/quirelog/quire/internal/tasks"
)

// Config says what a Host runs on. Only Alone and Log have defaults.
type Config struct {
	Store *segment.Store
	// Self is this store and this process.
	Self catalog.Owner
	// Clock tells the time of day, for the records of the host's own log.
	Clock func() time.Time
	// Send hands a message to another store. It does not wait, and may lose it. The
	// message is the host's again when it returns, its batches stay as they are.
	Send func(*quorum.Message)
	// Catalog is what the ranges need of the control plane.
	Catalog Catalog
	// Alone says that there is no other store: nobody is promised anything.
	Alone bool
	// Log gets the story. Default: dropped.
	Log *slog.Logger
}

// Catalog is the control plane as a range sees it.
type Catalog interface {
	// View gives a range as this node knows it, and its topic's durability. It does
	// not wait, and is called with the range's lock. False: there is no such range.
	View(ident.RangeID) (quorum.View, segment.Durability, bool)
	// Look gives a range as a linearizable read has it. False: it could not be read.
	Look(context.Context, ident.RangeID) (quorum.View, bool)
	// Propose makes the command of a proposal that is none for the end of the range,
	// and says what became of it.
	Propose(context.Context, ident.RangeID, quorum.Proposal) quorum.Outcome
}

// Host has the ranges of one store. It is safe for concurrent use.
type Host struct {
	cfg       Config
	leases    *quorum.Leases
	promises  *promises
	stopwatch *Stopwatch

	// unsealed are the segments of the store that were open when it started, by
	// range, until the range is looked at.
	mu       sync.Mutex
	ranges   map[ident.RangeID]*Range
	unsealed map[ident.RangeID][]segment.Info

	// busy are the ranges for which time counts.
	busyMu sync.Mutex
	busy   map[*Range]struct{}
	wake   chan struct{}

	gathering gathering

	ctx   context.Context
	stop  context.CancelFunc
	tasks tasks.Group
}

// Open reads what the store has promised, and runs its ranges.
func Open(cfg Config) (*Host, error) {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	h := &Host{
		cfg: cfg, stopwatch: NewStopwatch(), ranges: map[ident.RangeID]*Range{}, unsealed: map[ident.RangeID][]segment.Info{},
		busy: map[*Range]struct{}{}, wake: make(chan struct{}, 1),
	}
	var err error
	if h.leases, err = quorum.NewLeases(h.now(), quorum.LeaseConfig{Self: cfg.Self}); err != nil {
		return nil, err
	}
	if h.promises, err = openPromises(cfg.Store, cfg.Clock); err != nil {
		return nil, fmt.Errorf("read the promises of the store: %w", err)
	}
	for _, info := range cfg.Store.Segments() {
		if !info.Sealed && info.Range != 0 {
			h.unsealed[info.Range] = append(h.unsealed[info.Range], info)
		}
	}
	h.ctx, h.stop = context.WithCancel(context.Background())
	h.tasks.Go(h.tick)
	return h, nil
}

// Close ends the goroutines. What was handed to the disk is answered before, so
// the store must still be open, or have failed.
func (h *Host) Close() {
	h.stop()
	h.tasks.Stop()
}

// now is the clock of leases and patience.
func (h *Host) now() quorum.Instant { return quorum.Instant(h.stopwatch.Elapsed()) }

// Leases are those of the process, for whoever carries them to other stores.
func (h *Host) Leases() *quorum.Leases { return h.leases }

// Now is the clock that the leases go by.
func (h *Host) Now() quorum.Instant { return h.now() }

// Range gives the part of the store in a range. It is made at the first call.
func (h *Host) Range(id ident.RangeID) *Range {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := h.ranges[id]
	if r == nil {
		r = h.load(id, h.unsealed[id])
		h.ranges[id] = r
		delete(h.unsealed, id)
	}
	return r
}

// Receive takes a message of another store.
func (h *Host) Receive(m *quorum.Message) {
	if m.Range != 0 {
		h.Range(m.Range).receive(m)
	}
}

// Connected says that a store can be reached again.
func (h *Host) Connected(store ident.StoreID) {
	for _, r := range h.all() {
		r.Lock()
		r.core.Connected(h.now(), store)
		r.Unlock()
	}
}

// Drop lets go of a range that is no more.
func (h *Host) Drop(id ident.RangeID) {
	h.mu.Lock()
	r := h.ranges[id]
	delete(h.ranges, id)
	delete(h.unsealed, id)
	h.mu.Unlock()
	if r != nil {
		h.watch(r, false)
	}
	h.promises.forget(id)
}

func (h *Host) all() []*Range {
	h.mu.Lock()
	defer h.mu.Unlock()
	list := make([]*Range, 0, len(h.ranges))
	for _, r := range h.ranges {
		list = append(list, r)
	}
	return list
}

// tickEvery is how often a range is told the time while something is due in it.
const tickEvery = 25 * time.Millisecond

// tick tells the busy ranges the time. While there are none it has no timer.
func (h *Host) tick() {
	timer := time.NewTimer(tickEvery)
	defer timer.Stop()
	for {
		select {
		case <-h.ctx.Done():
			return
		case <-h.wake:
		}
		for h.tickBusy() {
			timer.Reset(tickEvery)
			select {
			case <-h.ctx.Done():
				return
			case <-timer.C:
			}
		}
	}
}

// tickBusy says whether there was any.
func (h *Host) tickBusy() bool {
	h.busyMu.Lock()
	due := slices.Collect(maps.Keys(h.busy))
	h.busyMu.Unlock()
	for _, r := range due {
		r.Lock()
		r.core.Tick(h.now())
		r.Unlock()
	}
	return len(due) > 0
}

// watch has a range told the time from now on, or no more.
func (h *Host) watch(r *Range, busy bool) {
	h.busyMu.Lock()
	defer h.busyMu.Unlock()
	if !busy {
		delete(h.busy, r)
		return
	}
	h.busy[r] = struct{}{}
	select {
	case h.wake <- struct{}{}:
	default:
	}
}

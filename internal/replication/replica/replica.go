// Package replica connects the replication state machines of one store to the disk, the network, the clock and
// the catalog. A [Host] has one [Driver] per range, which wraps a quorum.Range. All protocol decisions are made
// in package quorum.
//
// A caller locks the Driver, calls it, and then calls FlushAndUnlock, which submits the resulting writes to the
// disk, sends the messages and delivers results to the [Primary]. A call and its effects are thus one atomic
// step. Blocking disk and catalog operations run in their own goroutines and
// take the lock to report back. An idle range has no goroutine and no timer.
package replica

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/storage"
)

// Config configures a Host. All fields except SingleNode and Log are required.
type Config struct {
	Store *storage.Store
	// Self identifies the local store and process.
	Self catalog.Owner
	// Clock returns the wall-clock time. It timestamps the records in which the store persists promised leader
	// epochs.
	Clock func() time.Time
	// Send sends a message to another store. It must not block and may drop the message. It must not retain the
	// Message, but may retain the batches, which are immutable.
	Send func(*quorum.Message)
	// Catalog provides access to the control plane.
	Catalog Catalog
	// SingleNode is set if there are no other stores. The epochs promised to candidates are then not persisted.
	SingleNode bool
	// BacklogBytes is the quorum.Config.MaxUncommittedBytes of every range.
	BacklogBytes int
	// Log is the logger. By default, output is discarded.
	Log *slog.Logger
}

// Catalog is the part of the control plane that a Driver uses.
type Catalog interface {
	// View returns the locally cached catalog entry of a range and its topic's durability, or false if the
	// range is unknown. It is called with the range's lock held and must not block.
	View(ident.RangeID) (quorum.View, storage.Durability, bool)
	// Look returns a range's catalog entry from a linearizable read, or false if the read failed.
	Look(context.Context, ident.RangeID) (quorum.View, bool)
	// Propose submits a command that changes a range's leader or rolls its segment to the catalog, and returns
	// the outcome.
	Propose(context.Context, ident.RangeID, quorum.Proposal) quorum.Outcome
}

// Host holds the Drivers of all ranges of one store. It is safe for concurrent use.
type Host struct {
	cfg       Config
	leases    *quorum.Leases
	promises  *promises
	stopwatch *Stopwatch

	// ranges maps an ident.RangeID to its *Driver. It changes only with mu held, and messages and reads look it up without a lock.
	ranges sync.Map
	// mu also guards unsealed, which holds the segments that were open at startup, until their range is first used.
	mu       sync.Mutex
	unsealed map[ident.RangeID][]storage.Info

	// busy and backedOff hold the ranges that need ticks. A quiescent range leaves at its next tick.
	busy, backedOff *tickSet

	flushBatch flushBatch

	ctx   context.Context
	stop  context.CancelFunc
	tasks tasks.Group
}

// Open loads the leader epochs that the store has promised to candidates, and starts a Host.
func Open(cfg Config) (*Host, error) {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	h := &Host{
		cfg: cfg, stopwatch: NewStopwatch(), unsealed: map[ident.RangeID][]storage.Info{},
		busy: newTickSet(tickInterval), backedOff: newTickSet(quorum.MaxRetryInterval),
	}
	var err error
	if h.leases, err = quorum.NewLeases(h.now(), quorum.LeaseConfig{Self: cfg.Self}); err != nil {
		return nil, err
	}
	if h.promises, err = openPromises(cfg.Store, cfg.Clock); err != nil {
		return nil, fmt.Errorf("read election promises: %w", err)
	}
	for _, info := range cfg.Store.Segments() {
		if !info.Sealed && info.Range != 0 {
			h.unsealed[info.Range] = append(h.unsealed[info.Range], info)
		}
	}
	h.ctx, h.stop = context.WithCancel(context.Background())
	h.tasks.Go(func() { h.busy.run(h.ctx) })
	h.tasks.Go(func() { h.backedOff.run(h.ctx) })
	return h, nil
}

// Close stops the Host's goroutines. It waits for their disk writes to complete, so the store must still be
// open, or have failed.
func (h *Host) Close() {
	h.stop()
	h.tasks.Stop()
}

// now returns the monotonic time used for leases and timeouts.
func (h *Host) now() quorum.Instant { return quorum.Instant(h.stopwatch.Elapsed()) }

// Leases returns the lease state of the process. The caller exchanges renewals with other stores.
func (h *Host) Leases() *quorum.Leases { return h.leases }

// Now returns the current time on the lease clock.
func (h *Host) Now() quorum.Instant { return h.now() }

// Range returns the Driver of a range, creating it on first use.
func (h *Host) Range(id ident.RangeID) *Driver {
	if r := h.loaded(id); r != nil {
		return r
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	r := h.loaded(id)
	if r == nil {
		r = h.load(id, h.unsealed[id])
		h.ranges.Store(id, r)
		delete(h.unsealed, id)
	}
	return r
}

// loaded returns the Driver of a range, or nil if it has none.
func (h *Host) loaded(id ident.RangeID) *Driver {
	v, _ := h.ranges.Load(id)
	r, _ := v.(*Driver)
	return r
}

// awaitLoaded is like loaded, but waits for a Driver that is being created. That Driver may have read the catalog or the store just
// before a change, so a caller that reports the change must not miss it.
func (h *Host) awaitLoaded(id ident.RangeID) *Driver {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.loaded(id)
}

// Receive processes a message from another store.
func (h *Host) Receive(m *quorum.Message) {
	if m.Range != 0 {
		h.Range(m.Range).receive(m)
	}
}

// Connected notifies all ranges that a store is reachable again.
func (h *Host) Connected(store ident.StoreID) {
	for _, r := range h.all() {
		r.Lock()
		r.core.Connected(h.now(), store)
		r.FlushAndUnlock()
	}
}

// Drop releases the Driver of a deleted range.
func (h *Host) Drop(id ident.RangeID) {
	h.mu.Lock()
	r := h.loaded(id)
	h.ranges.Delete(id)
	delete(h.unsealed, id)
	h.mu.Unlock()
	if r != nil {
		h.busy.remove(r)
		h.backedOff.remove(r)
	}
	h.promises.forget(id)
}

func (h *Host) all() []*Driver {
	h.mu.Lock()
	defer h.mu.Unlock()
	var list []*Driver
	for _, r := range h.ranges.Range {
		list = append(list, r.(*Driver))
	}
	return list
}

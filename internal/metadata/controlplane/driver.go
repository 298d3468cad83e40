package controlplane

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/stage"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/storage"
)

// Driver runs one store's members of all Raft groups.
//
// A single goroutine owns all mutable fields except inbox, board and failed. Other goroutines post closures to
// the inbox: proposals, incoming frames and disk completions. Each iteration of the loop runs those closures
// and then drains the host. For each Ready it submits the new entries and hard states to the log, sends the
// messages and applies the committed entries.
//
// The loop does not wait for these writes. The host holds back anything that depends on a write until the
// driver reports that write as stored. Slow work, such as encoding snapshots and rolling the log, runs in
// background goroutines that post their results to the inbox.
type Driver struct {
	cfg   Config
	store *storage.Store
	inbox inbox
	board statusBoard

	host        *multiraft.Host
	replicas    map[multiraft.GroupID]*replica
	order       []multiraft.GroupID // keys of replicas, in ascending order
	watches     map[multiraft.GroupID]watches
	readBatches uint64 // number of read batches started

	log *segmentLog
	// adopted is set if the catalog was loaded from a log that predates Raft.
	adopted bool
	// outstanding is the number of submitted log records that have not completed.
	outstanding int
	// lazy holds each group's Raft hard state that need not be durable yet, because only its commit index
	// changed. These states are written with the next log record.
	lazy map[multiraft.GroupID]lazyHard
	// lazyFor is how long Raft hard states in which only the commit index changed have been waiting to be
	// written.
	lazyFor time.Duration
	// syncs holds the waiting calls of SyncApplied.
	syncs []appliedSync
	// waitingBatch is the number of the latest Raft Ready that had nothing to write. It is reported as stored
	// once all earlier writes have completed.
	waitingBatch uint64
	// rejected is the error with which a full disk rejected a log record. It stays set until restartHost runs.
	rejected error
	// err is the error that stopped the driver. failed publishes it to other goroutines.
	err    error
	failed atomic.Pointer[error]

	rolling *roll
	// rollAt is the size at which the on-disk Raft log is next replaced by a new one.
	rollAt int64

	ticker  *time.Ticker
	ticking bool
	opening bool
	opened  chan error
	closing bool
	// transferTimeLeft is how much longer a closing driver waits for its leadership transfers.
	transferTimeLeft time.Duration
	ended            chan struct{}
	tasks            sync.WaitGroup
}

// OpenDriver replays the store's log, or bootstraps the configured groups, and starts the driver. It waits
// until every group whose only member is this store has applied all acknowledged entries.
func OpenDriver(store *storage.Store, cfg Config) (*Driver, error) {
	if err := cfg.fill(store); err != nil {
		return nil, err
	}
	d := &Driver{
		cfg: cfg, store: store, inbox: newInbox(), board: newStatusBoard(),
		replicas: map[multiraft.GroupID]*replica{}, watches: map[multiraft.GroupID]watches{},
		lazy: map[multiraft.GroupID]lazyHard{}, opening: true,
		opened: make(chan error, 1), ended: make(chan struct{}),
	}
	var err error
	if d.host, err = multiraft.New(cfg.Host); err != nil {
		return nil, err
	}
	if err := d.load(); err != nil {
		return nil, err
	}
	go d.run()
	if err := <-d.opened; err != nil {
		d.Close()
		return nil, fmt.Errorf("acquire leadership: %w", err)
	}
	return d, nil
}

// Close stops the driver once its submitted writes have completed. It first transfers the leadership of its
// groups, which takes up to a second, so the transport must keep working until Close returns. Proposals still
// in flight fail with status.Unknown. Close is idempotent and does not close the store.
func (d *Driver) Close() {
	d.inbox.post(func() {
		if !d.closing {
			d.closing, d.transferTimeLeft = true, transferTimeout
		}
	})
	<-d.ended
	d.tasks.Wait()
}

// run is the driver's event loop.
func (d *Driver) run() {
	stage.ControlPlane.Enter()
	defer close(d.ended)
	d.ticker = time.NewTicker(d.cfg.Tick)
	defer d.ticker.Stop()
	d.ticking = true
	var spare []func()
	for {
		work := d.inbox.take(spare)
		for _, f := range work {
			f()
		}
		clear(work)
		spare = work
		if d.closing {
			d.transferLeaderships()
		}
		d.process()
		d.updateTicker()
		if d.canStop() && d.inbox.close() {
			d.failAll(errClosed)
			return
		}
		select {
		case <-d.inbox.wake:
		case <-d.ticker.C:
			d.tick()
		}
	}
}

// canStop reports whether the driver is closing and has no write, log rotation or leadership transfer in
// progress.
func (d *Driver) canStop() bool {
	return d.closing && d.outstanding == 0 && d.rolling == nil && !d.transferPending()
}

// tick advances the Raft clock and retries the ReadIndex requests in flight.
func (d *Driver) tick() {
	d.transferTimeLeft -= d.cfg.Tick
	if d.err != nil {
		return
	}
	d.host.Tick()
	d.flushLazy()
	for _, id := range d.order {
		d.sendReadIndex(d.replicas[id])
	}
}

// updateTicker runs the ticker only while it is needed. A store that is the leader and only member of all its
// groups has no timeouts to track.
func (d *Driver) updateTicker() {
	needed := false
	for _, p := range d.replicas {
		needed = needed || !p.alone() || !p.leading || p.read != nil
	}
	if d.err != nil {
		needed = false
	}
	switch {
	case needed && !d.ticking:
		d.ticker.Reset(d.cfg.Tick)
	case !needed && d.ticking:
		d.ticker.Stop()
	}
	d.ticking = needed
}

// process submits queued proposals and handles Raft's pending output until there is none left or writes are
// paused. It then compacts or rotates the logs if they have grown too large.
func (d *Driver) process() {
	for d.err == nil && d.rejected == nil && !d.writesPaused() {
		for _, id := range d.order {
			d.submitQueued(d.replicas[id])
		}
		d.advanceSyncs()
		if !d.host.HasReady() {
			break
		}
		r := d.host.Ready()
		d.persist(&r)
		d.send(r.Messages)
		d.deliver(&r)
	}
	d.trim()
	d.maybeRoll()
	d.checkOpened()
}

// checkOpened unblocks OpenDriver once all single-member groups have applied their logs and the others what they
// know to be committed, or the driver has failed.
func (d *Driver) checkOpened() {
	if !d.opening {
		return
	}
	for _, p := range d.replicas {
		if p.until > 0 && p.alone() && (!p.leading || p.meta.Index < p.until) && d.err == nil {
			return
		}
		// Entries that include a membership change are applied only after a write. A full disk must not prevent the start.
		if p.meta.Index < p.storedCommit && d.outstanding > 0 && d.err == nil {
			return
		}
	}
	d.opening = false
	d.opened <- d.err
}

// fail stops the driver permanently and fails all waiting callers.
func (d *Driver) fail(err error) {
	if d.err != nil {
		return
	}
	d.err = err
	d.failed.Store(&err)
	d.cfg.Log.Error("control plane stopped", "err", err)
	d.failAll(err)
	d.checkOpened()
}

// Err returns the error that stopped the driver, or nil while it is running.
func (d *Driver) Err() error {
	if err := d.failed.Load(); err != nil {
		return *err
	}
	return nil
}

// failAll fails every caller that is waiting for a proposal, for a command to be applied, or for a linearizable
// read.
func (d *Driver) failAll(err error) {
	for _, id := range d.order {
		taken := err
		if d.err == nil {
			taken = errUnknown(id)
		}
		d.replicas[id].endAll(taken, err)
	}
	for _, ws := range d.watches {
		ws.endAll(err)
	}
	d.failReads(err)
	d.failSyncs(err)
}

// Status is a store's view of one of its Raft groups.
type Status struct {
	Leading bool
	// Leader is zero if none is known.
	Leader  ident.StoreID
	Term    uint64
	Applied uint64
	Members multiraft.Membership
}

// Status returns the status of a group. ok is false if the store is not a member or the driver is closed.
func (d *Driver) Status(id multiraft.GroupID) (s Status, ok bool) {
	done := make(chan struct{})
	if !d.inbox.post(func() {
		defer close(done)
		var p *replica
		if p, ok = d.replicas[id], d.replicas[id] != nil; ok {
			s = Status{p.leading, p.leader, p.term, p.meta.Index, p.meta.Membership}
		}
	}) {
		return s, false
	}
	<-done
	return s, ok
}

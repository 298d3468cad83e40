package replica

import (
	"context"
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
)

// Primary is the interface through which a Driver reports append results and state changes to the range's
// leader logic. Its methods are called with the Driver's lock held. They may call the Driver, but must not lock
// it.
type Primary interface {
	// OnAppendResult delivers the outcome of an append, in append order.
	OnAppendResult(quorum.Result)
	// OnStateChange reports a change of the leadership state.
	OnStateChange(quorum.State, quorum.StepDownReason)
	// OnEndProposal delivers the proposal that seals the range for a split or merge, after a call of
	// Driver.End.
	OnEndProposal(quorum.Proposal)
	// Confirmed delivers the result of Driver.Confirm, which asks a quorum whether this process is still the
	// leader.
	Confirmed(quorum.Read)
	// OnHigherPromise reports that a store has promised a higher epoch. OnQuorumLost reports that no quorum has
	// responded for a long time.
	OnHigherPromise()
	OnQuorumLost()
	// Release is called just before Driver.FlushAndUnlock releases the range's lock. It returns a function to
	// run after unlocking, or nil.
	Release() func()
}

// Driver runs one quorum.Range against the real disk, network, clock and catalog. The caller must hold its lock
// for every method except Lock.
type Driver struct {
	h  *Host
	id ident.RangeID

	mu      sync.Mutex
	core    *quorum.Range
	disk    disk
	primary Primary
	ticks   *tickSet // the set that the range is in, or nil
	// quiescent is set if the range needed no ticks at its last flush.
	quiescent bool
	// flushDeferred is set if the range's pending writes and messages will be sent when a running Host.Coalesce
	// call ends.
	flushDeferred bool
}

// Lock acquires the range's lock.
func (r *Driver) Lock() { r.mu.Lock() }

// FlushAndUnlock starts the disk writes, messages and proposals that the replication state machine has
// produced, notifies the Primary, and releases the lock. It then runs the Primary's deferred callbacks. It does
// not wait for any I/O. Use it after every call that may have changed the range.
func (r *Driver) FlushAndUnlock() {
	r.processReady()
	r.scheduleTicks()
	var after func()
	if r.primary != nil {
		after = r.primary.Release()
	}
	r.mu.Unlock()
	if after != nil {
		after()
	}
}

// Shrink releases memory that an idle range does not need.
func (r *Driver) Shrink() { r.core.Shrink() }

// Unlock releases the lock without flushing. Use it only if the range has not changed, or if a later flush is
// certain; otherwise use FlushAndUnlock.
func (r *Driver) Unlock() { r.mu.Unlock() }

// processReady performs the work that the replication state machine requests, until there is none left.
func (r *Driver) processReady() {
	for {
		rd := r.core.Ready()
		if rd.Empty() {
			return
		}
		for i := range rd.Writes {
			r.disk.write(rd.Writes[i])
		}
		for i := range rd.Messages {
			r.h.cfg.Send(&rd.Messages[i])
		}
		for _, l := range rd.Loads {
			r.h.tasks.Go(func() { r.load(l) })
		}
		if rd.Proposal.Serial != 0 {
			r.propose(rd.Proposal)
		}
		if rd.ReadCatalog {
			r.h.tasks.Go(r.readCatalog)
		}
		for _, id := range rd.Faults {
			r.h.cfg.Log.Error("local segment replica is damaged", "range", r.id, "segment", id)
		}
		if r.primary != nil {
			r.notifyPrimary(&rd)
		}
	}
}

// notifyPrimary delivers the append results and events from the replication state machine to the range's leader
// logic.
func (r *Driver) notifyPrimary(rd *quorum.Ready) {
	for _, res := range rd.Results {
		r.primary.OnAppendResult(res)
	}
	for _, read := range rd.Reads {
		r.primary.Confirmed(read)
	}
	if rd.Changed {
		r.primary.OnStateChange(rd.State, rd.Reason)
	}
	if rd.Challenged {
		r.primary.OnHigherPromise()
	}
	if rd.QuorumLost {
		r.primary.OnQuorumLost()
	}
}

func (r *Driver) receive(m *quorum.Message) {
	r.Lock()
	defer r.FlushAndUnlock()
	r.core.Step(r.h.now(), m)
}

// propose submits a proposal to the catalog in the background. A proposal that seals the range for a split or
// merge is passed to the range's leader logic (the Primary) instead.
func (r *Driver) propose(p quorum.Proposal) {
	if p.Kind == quorum.ProposeEnd && r.primary != nil {
		r.primary.OnEndProposal(p)
		return
	}
	r.h.tasks.Go(func() {
		o := r.h.cfg.Catalog.Propose(r.h.ctx, r.id, p)
		r.Lock()
		defer r.FlushAndUnlock()
		r.core.Outcome(r.h.now(), o)
	})
}

// readCatalog makes a linearizable catalog read for the replication state machine, which asks again later if
// the read fails.
func (r *Driver) readCatalog() {
	v, ok := r.h.cfg.Catalog.Look(r.h.ctx, r.id)
	if !ok {
		return
	}
	r.Lock()
	defer r.FlushAndUnlock()
	r.core.OnCatalogRead(r.h.now(), v)
}

// SetPrimary registers the Primary that appends to the range and receives its events.
func (r *Driver) SetPrimary(p Primary) { r.primary = p }

// State returns the leadership state.
func (r *Driver) State() quorum.State { return r.core.State() }

// Failure returns the error with which the store stopped, or nil.
func (r *Driver) Failure() error { return r.disk.failure }

// LastRejection returns the error of the last write that failed for lack of disk space or file descriptors.
func (r *Driver) LastRejection() error { return r.disk.rejection }

// Epoch returns the epoch in which this process leads.
func (r *Driver) Epoch() ident.Epoch { return r.core.Epoch() }

// Tail returns the end of the log, including uncommitted batches.
func (r *Driver) Tail() quorum.Tail { return r.core.Tail() }

// Committed returns the open segment and its committed tail, or false if this process is not the leader.
func (r *Driver) Committed() (catalog.OpenSegment, quorum.Tail, bool) { return r.core.Committed() }

// LocalEnd returns the durable end offset of the local replica of the open segment.
func (r *Driver) LocalEnd() ident.Offset { return r.core.LocalEnd() }

// Readable returns the offset up to which the local replica of a segment may be read.
func (r *Driver) Readable(id ident.SegmentID) (ident.Offset, bool) { return r.core.Readable(id) }

// Append adds a batch to the log; see [quorum.Range.Append].
func (r *Driver) Append(at ident.Timestamp, token uint64, b []byte) error {
	return r.core.Append(r.h.now(), at, token, b)
}

// AppendWithPriority adds a batch that may use a full disk's reserve; see [quorum.Range.AppendWithPriority].
func (r *Driver) AppendWithPriority(at ident.Timestamp, token uint64, b []byte, p batch.Priority) error {
	return r.core.AppendWithPriority(r.h.now(), at, token, b, p)
}

// Overloaded reports whether the backlog has no room; see [quorum.Range.Overloaded].
func (r *Driver) Overloaded(ahead int) bool { return r.core.Overloaded(ahead) }

// AcquireLeadership starts an election; see [quorum.Range.AcquireLeadership].
func (r *Driver) AcquireLeadership(v quorum.View) error {
	return r.core.AcquireLeadership(r.h.now(), v)
}

// Roll seals the open segment and continues in a new one.
func (r *Driver) Roll() error { return r.core.Roll(r.h.now()) }

// Regrant seals the open segment and continues in a new one with a higher leader epoch.
func (r *Driver) Regrant() error { return r.core.Regrant(r.h.now()) }

// TransferLeadership makes another process the leader.
func (r *Driver) TransferLeadership(to catalog.Owner) error {
	return r.core.TransferLeadership(r.h.now(), to)
}

// End freezes the range for a split or merge. Primary.OnEndProposal receives the proposal.
func (r *Driver) End() error { return r.core.End(r.h.now()) }

// Cancel resumes the range after an End whose split or merge was abandoned.
func (r *Driver) Cancel() { r.core.Cancel(r.h.now()) }

// Resign gives up leadership.
func (r *Driver) Resign() { r.core.Resign(r.h.now()) }

// Outcome reports whether the catalog applied the split or merge for which End froze the range.
func (r *Driver) Outcome(o quorum.Outcome) { r.core.Outcome(r.h.now(), o) }

// Leased reports whether the leader's lease is valid, which makes a lookup done before the call linearizable.
func (r *Driver) Leased() bool { return r.core.Leased(r.h.now()) }

// Confirm asks a quorum whether this process is still the leader. Primary.Confirmed receives the result.
func (r *Driver) Confirm(id uint64) error { return r.core.ReadQuorum(r.h.now(), id) }

// Observe tells the replication state machine that the catalog has sealed a segment, and at which end offset.
func (r *Driver) Observe(id ident.SegmentID, seal catalog.Seal) { r.core.Observe(r.h.now(), id, seal) }

// Context returns a context that is canceled when the Host closes.
func (r *Driver) Context() context.Context { return r.h.ctx }

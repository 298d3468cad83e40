package replica

import (
	"context"
	"sync"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/quorum"
)

// Primary is told what becomes of a range and of what was appended to it. Its
// methods are called with the range's lock, and may call the range, but not lock it.
type Primary interface {
	// Settled has the fate of an append. They come in the order of the appends.
	Settled(quorum.Result)
	// Changed says that the range has become something else as a leader.
	Changed(quorum.State, quorum.Why)
	// Ending has the proposal that an End wants made.
	Ending(quorum.Proposal)
	// Confirmed answers a ReadQuorum.
	Confirmed(quorum.Read)
	// Challenged says that a store has promised another epoch, CutOff that no quorum
	// has answered for long.
	Challenged()
	CutOff()
	// Release gives what is to be done when the lock is free, or nil.
	Release() func()
}

// Range is the part of the store in one range. Its methods are called with its
// lock, but for Lock itself.
type Range struct {
	h  *Host
	id ident.RangeID

	mu      sync.Mutex
	core    *quorum.Range
	disk    disk
	primary Primary
	busy    bool
	// gathered: a call of Gather is going to unlock it.
	gathered bool
}

// Lock takes the range's lock.
func (r *Range) Lock() { r.mu.Lock() }

// Unlock does what has become due and gives the lock back.
func (r *Range) Unlock() {
	r.process()
	if busy := !r.core.Resting(); busy != r.busy {
		r.busy = busy
		r.h.watch(r, busy)
	}
	var after func()
	if r.primary != nil {
		after = r.primary.Release()
	}
	r.mu.Unlock()
	if after != nil {
		after()
	}
}

// Shrink gives back memory that an idle range does not need. The caller has the lock.
func (r *Range) Shrink() { r.core.Shrink() }

// Leave gives the lock back after a look that has changed nothing.
func (r *Range) Leave() { r.mu.Unlock() }

// process does what the core says, until it says nothing more.
func (r *Range) process() {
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
		if rd.Look {
			r.h.tasks.Go(r.look)
		}
		for _, id := range rd.Faults {
			r.h.cfg.Log.Error("this store cannot vouch for its copy of a segment", "range", r.id, "segment", id)
		}
		if r.primary != nil {
			r.tell(&rd)
		}
	}
}

// tell gives the leader what is its.
func (r *Range) tell(rd *quorum.Ready) {
	for _, res := range rd.Results {
		r.primary.Settled(res)
	}
	for _, read := range rd.Reads {
		r.primary.Confirmed(read)
	}
	if rd.Changed {
		r.primary.Changed(rd.State, rd.Why)
	}
	if rd.Challenged {
		r.primary.Challenged()
	}
	if rd.CutOff {
		r.primary.CutOff()
	}
}

func (r *Range) receive(m *quorum.Message) {
	r.Lock()
	defer r.Unlock()
	r.core.Step(r.h.now(), m)
}

// propose has a command made that seals the open segment.
func (r *Range) propose(p quorum.Proposal) {
	if p.Kind == quorum.ProposeEnd && r.primary != nil {
		r.primary.Ending(p)
		return
	}
	r.h.tasks.Go(func() {
		o := r.h.cfg.Catalog.Propose(r.h.ctx, r.id, p)
		r.Lock()
		defer r.Unlock()
		r.core.Outcome(r.h.now(), o)
	})
}

// look reads the range in the catalog. Without an answer the core asks again.
func (r *Range) look() {
	v, ok := r.h.cfg.Catalog.Look(r.h.ctx, r.id)
	if !ok {
		return
	}
	r.Lock()
	defer r.Unlock()
	r.core.Looked(r.h.now(), v)
}

// Serve makes p the one who is told, and who appends.
func (r *Range) Serve(p Primary) { r.primary = p }

// State is that of the range as a leader.
func (r *Range) State() quorum.State { return r.core.State() }

// Failure is why the store has stopped, once the range has.
func (r *Range) Failure() error { return r.disk.failure }

// Refusal is why the store had no room for what it refused last: no space, or no more files.
func (r *Range) Refusal() error { return r.disk.refusal }

// Epoch is that in whose name it appends.
func (r *Range) Epoch() ident.Epoch { return r.core.Epoch() }

// Tail is where the next batch goes, and Size how many bytes the open segment has.
func (r *Range) Tail() quorum.Tail { return r.core.Tail() }

// Committed is the open segment and the end of what a quorum has of it, while this is
// the leader.
func (r *Range) Committed() (catalog.OpenSegment, quorum.Tail, bool) { return r.core.Committed() }

// Own is the end of what this store has of the open segment, whoever else has it.
func (r *Range) Own() ident.Offset { return r.core.Own() }

// Readable is how far this store may show its copy of a segment to readers.
func (r *Range) Readable(id ident.SegmentID) (ident.Offset, bool) { return r.core.Readable(id) }

// Append hands in a batch; see quorum.Range.
func (r *Range) Append(at ident.Timestamp, token uint64, b []byte) error {
	return r.core.Append(r.h.now(), at, token, b)
}

// Claim wants the range, as the view has it.
func (r *Range) Claim(v quorum.View) error { return r.core.Claim(r.h.now(), v) }

// Roll, Regrant, End, Cancel and Resign are those of quorum.Range.
func (r *Range) Roll() error { return r.core.Roll(r.h.now()) }

// Regrant rolls under a new epoch.
func (r *Range) Regrant() error { return r.core.Regrant(r.h.now()) }

// HandOver has another process lead the range.
func (r *Range) HandOver(to catalog.Owner) error { return r.core.HandOver(r.h.now(), to) }

// End freezes the range; the Primary's Ending gets the proposal.
func (r *Range) End() error { return r.core.End(r.h.now()) }

// Cancel goes on after an End that is not to be.
func (r *Range) Cancel() { r.core.Cancel(r.h.now()) }

// Resign gives the range up.
func (r *Range) Resign() { r.core.Resign(r.h.now()) }

// Outcome answers the proposal of an Ending.
func (r *Range) Outcome(o quorum.Outcome) { r.core.Outcome(r.h.now(), o) }

// Leased says whether a read that looked up before is current.
func (r *Range) Leased() bool { return r.core.Leased(r.h.now()) }

// Confirm asks a quorum whether this is the leader still; the Primary's Confirmed
// gets the answer.
func (r *Range) Confirm(id uint64) error { return r.core.ReadQuorum(r.h.now(), id) }

// Observe tells how the catalog sealed a segment.
func (r *Range) Observe(id ident.SegmentID, seal catalog.Seal) { r.core.Observe(r.h.now(), id, seal) }

// Context ends when the host closes.
func (r *Range) Context() context.Context { return r.h.ctx }

package quorum

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Range is one store's replication state machine for one range. See the package comment.
type Range struct {
	cfg Config
	now Instant

	// Follower state. This store rejects requests from epochs below the one that it has promised to a
	// candidate: promise is the highest such epoch, and promising is the highest submitted to the disk. The
	// replicas slice holds the segments that are not sealed locally, in the order of their IDs.
	// A segment is sealed locally if its ID is in the closed list or is at most closedThrough.
	promise, promising ident.Epoch
	replicas           []*replica
	closed             []ident.SegmentID
	closedThrough      ident.SegmentID
	// sealRetryAt is when sealing resumes after the disk rejected a seal, or 0 if it is not suspended.
	sealRetryAt Instant
	fences      []pendingFence

	// Disk state. Each write has a serial number. The serial field is the number of the last write issued, and
	// the stored field is the number of the last one completed. The pending field holds the writes in flight,
	// and the writing field is their total size in bytes.
	serial, stored uint64
	pending        fifo[pendingWrite]
	writing        int
	loads          []pendingLoad
	loadID         uint64

	// Leader state. epoch is the epoch of this leader or candidate, view is the catalog state that it is based
	// on, and servedEpoch is the last epoch in which this process served.
	state       State
	epoch       ident.Epoch
	servedEpoch ident.Epoch
	view        View
	election    election
	active      *stream // the segment being replicated as leader or candidate
	proposal    pendingProposal
	proposals   uint64
	// finishing holds the sealed segments that the leader is still replicating to slow stores.
	finishing      []*stream
	orphans        orphans
	regrant        bool          // the next roll starts a new epoch
	transferTarget catalog.Owner // the next leader; see TransferLeadership
	quorumAt       Instant
	quorumLostAt   Instant // when QuorumLost was last reported
	reads          []pendingRead
	confirm        uint64 // sequence number of the latest leadership check for a read

	local    fifo[Message] // messages addressed to this store
	dirty    bool
	next     Ready
	previous *Ready // the last Ready, kept to reuse its slices; nil in an idle range
}

// Disk is the persistent state of a range that a store loads at startup.
type Disk struct {
	Promise  ident.Epoch
	Replicas []StoredReplica
	// Closed lists the locally sealed segments.
	Closed []ident.SegmentID
}

// New returns an idle Range restored from d.
func New(now Instant, cfg Config, d Disk) (*Range, error) {
	if err := cfg.applyDefaults(); err != nil {
		return nil, err
	}
	r := &Range{cfg: cfg, now: now, promise: d.Promise, promising: d.Promise}
	for _, c := range d.Replicas {
		k := &replica{seg: c.Segment, written: c.Tail, durable: c.Tail, created: true, damaged: c.Damaged, commit: c.Segment.Base}
		k.mark(c.Tail)
		r.addReplica(k)
		if c.Damaged {
			r.next.Faults = append(r.next.Faults, c.Segment.ID)
		}
	}
	for _, id := range slices.Sorted(slices.Values(d.Closed)) {
		r.markClosed(id)
	}
	return r, nil
}

// State returns the leadership state.
func (r *Range) State() State { return r.state }

// Epoch returns the epoch in which this process leads, or last tried to lead.
func (r *Range) Epoch() ident.Epoch { return r.epoch }

func (r *Range) advanceClock(now Instant) {
	r.now = max(r.now, now)
	r.dirty = true
}

// Tick advances the clock and handles timeouts. The driver must call it at least once per heartbeat interval
// unless the range is Quiescent or BackedOff.
func (r *Range) Tick(now Instant) {
	r.advanceClock(now)
	if r.state == Stopped {
		return
	}
	r.respondToFences()
	r.retryPending()
	r.retrySeals()
	r.checkQuorumLoss()
	r.expireReads()
	r.expireOrphans()
	r.dropFinished()
}

// Quiescent reports whether the range needs no Tick: nothing is pending, and all stores have every batch and
// know that it is committed. An idle range therefore costs no timer.
func (r *Range) Quiescent() bool { return r.waitsOnlyFor(func(*peer) bool { return false }) }

// BackedOff reports whether the range has pending work, and all of it is for followers whose retry interval has reached
// MaxRetryInterval. One Tick per MaxRetryInterval is then enough, which keeps idle ranges cheap while a node is down.
func (r *Range) BackedOff() bool {
	return r.waitsOnlyFor(func(p *peer) bool { return r.retryInterval(p) == MaxRetryInterval }) && !r.Quiescent()
}

// waitsOnlyFor reports whether nothing is pending except the replication of committed batches to peers that match.
func (r *Range) waitsOnlyFor(match func(*peer) bool) bool {
	if r.state != Idle && r.state != Serving && r.state != Ended && r.state != Stopped {
		return false
	}
	if len(r.fences)+len(r.reads)+len(r.orphans.entries) > 0 || r.sealRetryAt != 0 {
		return false
	}
	for _, s := range r.finishing {
		if s.finished(false) || s.anyPeer(func(p *peer) bool { return !p.sealed && !match(p) }) {
			return false
		}
	}
	if r.state != Serving {
		return true
	}
	s := r.active
	return s.uncommitted() == 0 && !s.anyPeer(func(p *peer) bool { return (p.commit < s.tail.End || !p.known) && !match(p) })
}

// Shrink releases memory that an idle range does not need. The caller must be done with the last Ready.
func (r *Range) Shrink() {
	r.previous = nil
	if r.next.Empty() {
		r.next = Ready{}
	}
	r.pending.shrink()
	r.local.shrink()
	if r.active != nil {
		if r.state == Serving {
			r.active.shrink(0) // a follower that is down gets these batches from the disk
		}
		r.active.entries.shrink()
	}
	for _, s := range r.finishing {
		s.shrink(0)
	}
}

// Connected tells the range that a store is reachable again, so that the leader contacts it. The store may have
// restarted and forgotten the commit offset, which it would otherwise not learn until the next append.
func (r *Range) Connected(now Instant, store ident.StoreID) {
	r.advanceClock(now)
	if r.active != nil {
		r.active.reconnect(r.now, store)
	}
	for _, s := range r.finishing {
		s.reconnect(r.now, store)
	}
}

// Step processes a message from another store. A message for a different range or store is dropped, which the
// protocol tolerates like any message loss.
func (r *Range) Step(now Instant, m *Message) {
	r.advanceClock(now)
	if r.state == Stopped || m.Range != r.cfg.Range || m.To != r.cfg.Self.Store {
		return
	}
	r.step(m)
}

func (r *Range) step(m *Message) {
	switch m.Kind {
	case Append:
		r.handleAppend(m)
	case Appended:
		r.handleAppended(m)
	case Fence:
		r.handleFence(m)
	case Fenced:
		r.handleFenced(m)
	case Fetch:
		r.handleFetch(m)
	case Fetched:
		r.handleFetched(m)
	case Seal:
		r.handleSeal(m)
	case Sealed:
		r.handleSealed(m)
	}
}

func (r *Range) send(m Message) {
	m.By = r.cfg.Self.Process
	if m.To == r.cfg.Self.Store {
		r.local.push(m)
		return
	}
	r.next.Messages = append(r.next.Messages, m)
}

// Ready returns the work that the driver must do. It first processes the messages addressed to the local store.
func (r *Range) Ready() Ready {
	for r.dirty && r.state != Stopped {
		r.dirty = false
		if r.active != nil && r.state != Fencing {
			r.replicate(r.active)
		}
		for _, s := range r.finishing {
			r.replicate(s)
		}
		r.sendAcks()
		for !r.local.empty() {
			m := r.local.pop()
			r.step(&m)
			r.dirty = true
		}
	}
	// A range that goes idle must not keep its last batches. The slowest store acknowledges them after they commit.
	if r.state == Serving {
		r.active.shrink(r.cfg.MaxRetainedBytes)
	}
	if p := r.previous; p != nil {
		clear(p.Writes)
		clear(p.Messages)
		p.Writes, p.Messages = p.Writes[:0], p.Messages[:0]
	}
	if r.next.Empty() {
		return Ready{}
	}
	if r.previous == nil {
		r.previous = new(Ready)
	}
	out, p := r.next, r.previous
	r.next = Ready{
		Writes: p.Writes[:0], Messages: p.Messages[:0], Loads: p.Loads[:0], Results: p.Results[:0],
		Reads: p.Reads[:0], Incomplete: p.Incomplete[:0], Faults: p.Faults[:0],
	}
	*p = out
	return out
}

package quorum

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// quorumLossTimeout is how long a leader waits for a quorum before it reports QuorumLost.
const quorumLossTimeout = 5 * time.Second

// serve starts accepting appends to the open segment. The catalog must name this process as the leader, and the
// process must not have appended to the segment before.
func (r *Range) serve(e event) {
	r.changeState(e, NoReason)
	r.epoch, r.servedEpoch = r.view.Range.Epoch, r.view.Range.Epoch
	r.cfg.Leases.startServing(r.cfg.Range, r.epoch)
	seg := r.view.open()
	r.active = newStream(r.now, seg, seg.start(), r.cfg.Self.Store)
	r.active.markPeersEmpty()
	r.election, r.proposal, r.regrant, r.transferTarget = election{}, pendingProposal{}, false, catalog.Owner{}
	r.quorumAt = r.now
}

// Append adds a validated batch to the log and takes ownership of it. It stamps the batch with its offset and
// the given append time, which it raises if necessary so that append times never decrease. A later Ready
// delivers the append's Result, identified by the given token.
func (r *Range) Append(now Instant, at ident.Timestamp, token uint64, b []byte) error {
	return r.AppendWithPriority(now, at, token, b, batch.Ordinary)
}

// AppendWithPriority is like Append, but asks the replicas to store the batch with the given priority.
func (r *Range) AppendWithPriority(now Instant, at ident.Timestamp, token uint64, b []byte, p batch.Priority) error {
	r.advanceClock(now)
	switch {
	case r.state == Stopped:
		return ErrFailed
	case r.state == Frozen:
		return ErrFrozen
	case r.state != Serving:
		return ErrNotLeader
	case r.soleReplicaFull():
		return ErrDiskFull
	case r.Overloaded(0):
		return ErrOverloaded
	}
	s := r.active
	if s.uncommitted() == 0 {
		// An idle range is not ticked, so start the wait for a quorum here. Otherwise the idle time would count
		// as a loss of the quorum, and a healthy leader would give the range away.
		r.quorumAt = r.now
	}
	stamp := batch.Stamp{
		Epoch: s.seg.Epoch, Base: s.tail.End, UserBefore: s.seg.UserBefore + s.tail.Users, Chain: s.tail.Chain,
		AppendTime: max(at, s.tail.LastTime),
	}
	stamp.Apply(b)
	h, err := batch.ParseHeader(b)
	if err != nil {
		return err
	}
	s.push(&h, b, token, p)
	if r.cfg.breaks(ruleQuorumAck) {
		r.next.Results = append(r.next.Results, Result{token, Committed, h.Base})
	}
	return nil
}

// Overloaded reports whether Append would return ErrOverloaded once the given bytes have been appended. Any batch is admitted
// while the backlog is below its limit, so that small batches cannot starve a large one.
func (r *Range) Overloaded(ahead int) bool {
	s := r.active
	return s != nil && s.uncommitted() > 0 && s.uncommitted()+ahead >= r.cfg.MaxUncommittedBytes+s.snapshotCredit()
}

// Tail returns the end of the log, including uncommitted batches. It is zero unless this process is the leader
// or a candidate.
func (r *Range) Tail() Tail {
	if r.active == nil {
		return Tail{}
	}
	return r.active.tail
}

// Committed returns the open segment and the end of its committed batches. It returns false unless the range is
// in the Serving or Frozen state. These batches stay in the log no matter which leader seals the segment.
func (r *Range) Committed() (catalog.OpenSegment, Tail, bool) {
	if r.state != Serving && r.state != Frozen || r.active == nil {
		return catalog.OpenSegment{}, Tail{}, false
	}
	return r.active.seg.OpenSegment, r.active.commit, true
}

// LocalEnd returns the durable end offset of the local replica of the open segment.
func (r *Range) LocalEnd() ident.Offset {
	if r.active == nil || r.replica(r.active.seg.ID) == nil {
		return 0
	}
	return r.replica(r.active.seg.ID).durable.End
}

// onPeerProgress is called when a follower has stored more of a segment. A leader then advances the commit
// offset, and a candidate checks whether a quorum has all of the old leader's batches. Replication of a sealed
// segment stops once all stores have it.
func (r *Range) onPeerProgress(s *stream) {
	switch {
	case s != r.active:
		s.shrink(r.cfg.MaxRetainedBytes)
		r.dropFinished()
	case r.state == Repairing:
		r.checkRepaired()
	case r.state == Serving, r.state == Frozen && r.cfg.breaks(ruleFreeze):
		r.advanceCommit(s)
	}
}

// quorum returns the number of stores that must have a batch to commit it (R3).
func (r *Range) quorum(s *stream) int {
	if !r.cfg.breaks(ruleFixedCount) {
		return s.seg.Quorum()
	}
	alive := 0
	for i := range s.peers {
		if p := &s.peers[i]; p.known && r.now < p.respondedAt.Add(4*r.cfg.Retry) {
			alive++
		}
	}
	return alive/2 + 1
}

// advanceCommit moves the commit offset to the highest offset that is durable on a quorum, and completes the
// appends and reads that were waiting.
func (r *Range) advanceCommit(s *stream) {
	q := r.quorum(s)
	end := min(s.quorumEnd(q), s.tail.End)
	r.noteQuorum(s, q)
	r.checkReads(s, q)
	if end <= s.commit.End {
		return
	}
	t, ok := s.tailAt(end)
	if !ok {
		return
	}
	s.commit = t
	r.commitLocally(s)
	for s.completed < s.entries.len() && s.entries.at(s.completed).tail.End <= end {
		e := s.entries.at(s.completed)
		r.emitResult(e, Committed, s.before(s.completed).End)
		s.completed++
	}
	s.shrink(r.cfg.MaxRetainedBytes)
}

// commitLocally passes the commit offset to the leader's own replica. Otherwise that would take a heartbeat, and even a range
// without followers would need ticks after each append.
func (r *Range) commitLocally(s *stream) {
	if c, p := r.replica(s.seg.ID), s.peer(r.cfg.Self.Store); c != nil && p != nil && !p.excluded && p.durable.End >= s.commit.End {
		c.commit, p.commit = max(c.commit, s.commit.End), s.commit.End
	}
}

func (r *Range) emitResult(e *entry, f AppendOutcome, base ident.Offset) {
	if r.cfg.breaks(ruleQuorumAck) && f == Committed {
		return
	}
	r.next.Results = append(r.next.Results, Result{e.token, f, base})
}

// noteQuorum updates the time at which a quorum last responded.
func (r *Range) noteQuorum(s *stream, q int) {
	since := r.now.Add(-2 * r.cfg.Retry)
	n := 0
	for i := range s.peers {
		if p := &s.peers[i]; p.known && !p.excluded && p.respondedAt >= since {
			n++
		}
	}
	if n >= q || s.uncommitted() == 0 {
		r.quorumAt = r.now
	}
}

// checkQuorumLoss sets Ready.QuorumLost if appends have been outstanding without a responsive quorum for too
// long (R1).
func (r *Range) checkQuorumLoss() {
	if r.state != Serving {
		return
	}
	if r.active.uncommitted() == 0 {
		r.quorumAt = r.now
	}
	// Report the loss of quorum repeatedly, because a partitioned leader may not reach any node that could take
	// over at the first attempt.
	if r.now >= max(r.quorumAt, r.quorumLostAt).Add(quorumLossTimeout) {
		r.quorumLostAt, r.next.QuorumLost = r.now, true
	}
}

// handleHigherPromise handles a store that rejects this leader because it has promised a higher epoch to a
// candidate. That candidate may never have become leader. This process therefore keeps leading as long as the
// other stores form a quorum, and the store accepts it again once it obtains a new epoch.
//
// It gives way if its own store has promised the next epoch too. A candidate must wait out the lease, so a leader that renewed
// its epoch every time could block a merge for as long as it gets requests.
func (r *Range) handleHigherPromise(s *stream, p *peer, promise ident.Epoch) {
	if promise <= r.epoch {
		return
	}
	switch {
	case s != r.active:
		p.excluded = true
		r.dropFinished()
	case r.state == Repairing, r.state == Serving && r.promise == r.epoch+1:
		r.stepDown(Deposed)
	default:
		p.excluded = true
		r.next.Challenged = true
		r.stepDownIfNoQuorum(s)
	}
}

// stepDownIfNoQuorum makes the leader step down if so many stores have permanently rejected a segment that no
// quorum is possible. For a segment that is already sealed, the leader stays, and only stops tracking the
// sealed segments that have nothing left to replicate.
func (r *Range) stepDownIfNoQuorum(s *stream) {
	if s != r.active {
		r.dropFinished()
		return
	}
	able := 0
	for i := range s.peers {
		if p := &s.peers[i]; !p.excluded && !p.store.IsZero() {
			able++
		}
	}
	if able < s.seg.Quorum() && (r.state == Serving || r.state == Fencing || r.state == Repairing) {
		r.stepDown(Deposed)
	}
}

func (r *Range) dropFinished() {
	kept := r.finishing[:0]
	for _, s := range r.finishing {
		if s.finished(false) {
			r.reportIncomplete(s)
		} else {
			kept = append(kept, s)
		}
	}
	clear(r.finishing[len(kept):])
	r.finishing = kept
}

// Resign gives up leadership. Uncommitted appends complete as Lost, unless the catalog shows in time how the
// segment was sealed.
func (r *Range) Resign(now Instant) {
	r.advanceClock(now)
	if r.state != Stopped && r.state != Ended {
		r.stepDown(Resigned)
	}
}

// stepDown stops leading or campaigning and returns to Idle.
func (r *Range) stepDown(why StepDownReason) {
	if r.state == Idle || r.state == Stopped || r.state == Ended {
		return
	}
	if s := r.active; s != nil {
		r.orphan(s)
	}
	r.changeState(deposed, why)
	r.clearLeaderState()
}

// clearLeaderState fails pending reads and discards the state that only a leader needs.
func (r *Range) clearLeaderState() {
	r.cfg.Leases.stopServing(r.cfg.Range)
	r.failReads()
	for _, s := range r.finishing {
		r.reportIncomplete(s)
	}
	r.active, r.finishing = nil, nil
	r.election, r.proposal, r.regrant, r.transferTarget = election{}, pendingProposal{}, false, catalog.Owner{}
}

package quorum

import (
	"fmt"

	"github.com/quirelog/quire/internal/base/ident"
)

// election is the state of an attempt to become the leader. It holds the responses of the stores that were
// asked to fence the old leader, and the progress of copying the longest replica to a quorum afterwards.
type election struct {
	responses []Message // one per replica; Kind is zero until that store responds
	sentAt    Instant
	// durableSum and progressAt detect when a candidate has stalled in copying the longest replica to the other
	// stores. durableSum is the sum of the replicas' durable end offsets, and progressAt is when that sum last
	// grew.
	durableSum ident.Offset
	progressAt Instant
}

// maxStalledRetries is the number of retry intervals without progress after which a candidate stops copying the
// longest replica to the others, and abandons the election. The store with that replica may be down or may have
// lost data. This is safe, because batches that no other store has were never committed. The next election
// fences all stores again.
const maxStalledRetries = 20

// AcquireLeadership starts to make this process the leader of the range, based on the catalog view v. If v
// already grants the range to this process, and the process has not yet served in that epoch, it starts serving
// at once. Otherwise it runs a failover:
//
//  1. Fencing. It asks the stores of the open segment to promise the next
//     epoch. A store responds with its tail once the promise is durable and
//     any lease that it gave the old leader has expired. After a quorum has
//     promised, the old leader can neither commit nor serve a leased read.
//  2. Repairing. It picks the longest tail among that quorum, which includes
//     every committed batch because any two quorums overlap, and replicates
//     it until a quorum has it.
//  3. Frozen. It proposes one catalog command that seals the segment at that
//     tail, grants the new epoch to this process and opens the next segment.
//     Because this is one command, a grant never exists without a segment to
//     append to.
//  4. Serving. It accepts appends once it knows that the command was applied.
//
// Several processes may try at the same time. The command is a compare-and-set, so the catalog picks one
// winner. Unlike in Raft, a new leader never continues its predecessor's segment: each segment has one writer,
// so its replicas are always prefixes of each other. The price is one catalog command per failover.
func (r *Range) AcquireLeadership(now Instant, v View) error {
	r.advanceClock(now)
	switch {
	case r.state == Stopped:
		return ErrFailed
	case r.state != Idle:
		return fmt.Errorf("quorum: cannot acquire leadership of range %v in state %v", r.cfg.Range, r.state)
	case v.Range.ID != r.cfg.Range || v.Range.Open == nil:
		return fmt.Errorf("quorum: cannot acquire leadership of range %v: the catalog entry (of range %v) is for another range or has no open segment", r.cfg.Range, v.Range.ID)
	}
	r.resolveOrphans(&v)
	r.view = v
	if r.hasUnusedGrant(&v) {
		r.serve(granted)
		return nil
	}
	r.changeState(claimed, NoReason)
	r.epoch = v.Range.Epoch + 1
	seg := v.open()
	r.active = newStream(r.now, seg, seg.start(), r.cfg.Self.Store)
	r.election = election{responses: make([]Message, len(seg.Replicas)), sentAt: r.now}
	r.sendFences()
	return nil
}

// hasUnusedGrant reports whether the catalog entry v names this process as the leader, for an epoch in which it
// has not served yet.
func (r *Range) hasUnusedGrant(v *View) bool {
	if r.cfg.breaks(ruleIncarnation) {
		return v.Range.Owner.Store == r.cfg.Self.Store && r.servedEpoch < v.Range.Epoch
	}
	return v.Range.Owner == r.cfg.Self && r.servedEpoch < v.Range.Epoch
}

func (r *Range) sendFences() {
	r.election.sentAt = r.now
	for i, id := range r.active.seg.Replicas {
		if id.IsZero() || r.election.responses[i].Kind == Fenced && r.election.responses[i].Rejection != StaleEpoch {
			continue
		}
		r.send(Message{
			Kind: Fence, From: r.cfg.Self.Store, To: id, Range: r.cfg.Range, Epoch: r.epoch, Owner: r.cfg.Self,
			Segment: r.active.seg, Holder: r.view.Range.Owner,
		})
	}
}

// handleFenced processes a store's confirmation that it has fenced the old leader. A store that confirms after
// the quorum was reached still receives the batches that it lacks.
func (r *Range) handleFenced(m *Message) {
	s := r.active
	if r.state != Fencing && r.state != Repairing || m.Owner != r.cfg.Self || m.Epoch != r.epoch || m.Segment.ID != s.seg.ID {
		return
	}
	i := slotOf(s, m.From)
	switch {
	case i < 0:
		return
	case m.Rejection == StaleEpoch || m.Rejection == Closed:
		r.stepDown(Stale)
		return
	case m.Rejection == Corrupt:
		s.peers[i].excluded = true
		r.election.responses[i] = *m
		r.stepDownIfNoQuorum(s)
		return
	case m.Rejection != OK:
		return
	}
	r.election.responses[i] = *m
	if r.state == Repairing {
		if p := &s.peers[i]; !p.known {
			p.excluded = !r.updatePeerTail(s, p, m.Tail)
			r.onPeerProgress(s)
		}
		return
	}
	n := 0
	for i := range r.election.responses {
		if a := &r.election.responses[i]; a.Kind == Fenced && a.Rejection == OK {
			n++
		}
	}
	if n >= s.seg.Quorum() || r.cfg.breaks(ruleQuorumAsk) && n >= s.seg.Quorum()-1 {
		r.startRepair()
	}
}

// startRepair picks the longest replica among the quorum that fenced the old leader, and starts copying it to
// the other stores. All replicas are prefixes of the same log, so the longest includes every committed batch
// (R7).
func (r *Range) startRepair() {
	longest := -1
	for i := range r.election.responses {
		a := &r.election.responses[i]
		better := longest < 0 || a.Tail.End > r.election.responses[longest].Tail.End
		if r.cfg.breaks(ruleLongest) {
			better = longest < 0 || a.From == r.cfg.Self.Store
		}
		if a.Kind == Fenced && a.Rejection == OK && better {
			longest = i
		}
	}
	best := &r.election.responses[longest]
	seg := r.active.seg
	r.active = newStream(r.now, seg, best.Tail, best.From)
	for i := range r.election.responses {
		a, p := &r.election.responses[i], &r.active.peers[i]
		if a.Kind != Fenced {
			continue
		}
		p.excluded = a.Rejection != OK || !r.updatePeerTail(r.active, p, a.Tail)
		p.next, p.sent = min(p.durable.End, best.Tail.End), p.durable.Bytes
	}
	r.changeState(fenced, NoReason)
	r.election.progressAt = r.now
	r.checkRepaired()
}

// checkRepaired records a candidate's progress in copying the longest replica to the other stores. Once a
// quorum has all of it, checkRepaired proposes to seal the segment at that offset.
func (r *Range) checkRepaired() {
	s := r.active
	have := ident.Offset(0)
	for i := range s.peers {
		have += s.peers[i].durable.End
	}
	if have > r.election.durableSum {
		r.election.durableSum, r.election.progressAt = have, r.now
	}
	if s.holders(s.tail.End) < s.seg.Quorum() && !r.cfg.breaks(ruleRepair) {
		return
	}
	r.changeState(repaired, NoReason)
	r.propose(ProposeGrant, s.tail)
	if r.cfg.breaks(ruleServe) {
		r.serveEarly()
	}
}

// serveEarly is for fault injection. With ruleServe disabled, it makes a new leader accept appends before the
// catalog has sealed the previous segment.
func (r *Range) serveEarly() {
	v := r.view
	next := *v.Range
	next.Epoch, next.Owner = r.epoch, r.cfg.Self
	open := *next.Open
	open.Epoch, open.Base, open.Chain = r.epoch, r.active.tail.End, r.active.tail.Chain
	open.ID++
	next.Open = &open
	v.Range = &next
	r.view = v
	r.serve(opened)
}

// retryPending handles timeouts during an election or while a catalog command is pending. It resends Fence
// requests, abandons an election that has stalled in copying data between replicas, or asks for another catalog
// read.
func (r *Range) retryPending() {
	switch {
	case r.state == Fencing && r.now >= r.election.sentAt.Add(r.cfg.Retry):
		r.sendFences()
	case r.state == Repairing && r.now >= r.election.progressAt.Add(maxStalledRetries*r.cfg.Retry):
		r.stepDown(Stale)
	case r.state == Frozen && r.now >= r.proposal.checkedAt.Add(2*r.cfg.Retry):
		r.proposal.checkedAt = r.now
		r.next.ReadCatalog = true
	}
}

package quorum

import (
	"fmt"

	"github.com/quirelog/quire/internal/ident"
)

// election is the state of an attempt to become the leader: the fence responses of the open segment's stores,
// and the progress of the repair that follows.
type claim struct {
	answers []Message // indexed by slot; Kind is zero until the store responds
	askedAt Instant
	// durableSum is the sum of the stores' durable end offsets during the repair, and progressAt is when it
	// last grew.
	have    ident.Offset
	movedAt Instant
}

// maxStalledRetries is the number of retry intervals without progress after which a repair is abandoned. The
// store with the longest tail may be down or may have lost that tail, and batches that no other store has were
// never committed. The next attempt fences all stores again.
const stuckRetries = 20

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
func (r *Range) Claim(now Instant, v View) error {
	r.pass(now)
	switch {
	case r.state == Stopped:
		return ErrFailed
	case r.state != Idle:
		return fmt.Errorf("quorum: claim of range %v, which is %v here", r.cfg.Range, r.state)
	case v.Range.ID != r.cfg.Range || v.Range.Open == nil:
		return fmt.Errorf("quorum: claim of range %v with a view of %v without open segment", r.cfg.Range, v.Range.ID)
	}
	r.resolve(&v)
	r.view = v
	if r.mine(&v) {
		r.serve(granted)
		return nil
	}
	r.become(claimed, WhyNot)
	r.epoch = v.Range.Epoch + 1
	seg := v.open()
	r.out = newStream(r.now, seg, seg.start(), r.cfg.Self.Store)
	r.claim = claim{answers: make([]Message, len(seg.Replicas)), askedAt: r.now}
	r.askFences()
	return nil
}

// hasUnusedGrant reports whether v grants the range to this process in an epoch in which it has not served yet.
func (r *Range) mine(v *View) bool {
	if r.cfg.breaks(ruleIncarnation) {
		return v.Range.Owner.Store == r.cfg.Self.Store && r.taken < v.Range.Epoch
	}
	return v.Range.Owner == r.cfg.Self && r.taken < v.Range.Epoch
}

func (r *Range) askFences() {
	r.claim.askedAt = r.now
	for i, id := range r.out.seg.Replicas {
		if id.IsZero() || r.claim.answers[i].Kind == Fenced && r.claim.answers[i].Refusal != Below {
			continue
		}
		r.send(Message{
			Kind: Fence, From: r.cfg.Self.Store, To: id, Range: r.cfg.Range, Epoch: r.epoch, Owner: r.cfg.Self,
			Segment: r.out.seg, Holder: r.view.Range.Owner,
		})
	}
}

// handleFenced processes a fence response. A response that arrives after a quorum has promised adds one more
// store to the repair.
func (r *Range) fenced(m *Message) {
	s := r.out
	if r.state != Fencing && r.state != Repairing || m.Owner != r.cfg.Self || m.Epoch != r.epoch || m.Segment.ID != s.seg.ID {
		return
	}
	i := slotOf(s, m.From)
	switch {
	case i < 0:
		return
	case m.Refusal == Below || m.Refusal == Closed:
		r.stepDown(Stale)
		return
	case m.Refusal == CannotVouch:
		s.peers[i].out = true
		r.claim.answers[i] = *m
		r.hopeless(s)
		return
	case m.Refusal != OK:
		return
	}
	r.claim.answers[i] = *m
	if r.state == Repairing {
		if p := &s.peers[i]; !p.known {
			p.out = !r.noteTail(s, p, m.Tail)
			r.progress(s)
		}
		return
	}
	n := 0
	for i := range r.claim.answers {
		if a := &r.claim.answers[i]; a.Kind == Fenced && a.Refusal == OK {
			n++
		}
	}
	if n >= s.seg.Quorum() || r.cfg.breaks(ruleQuorumAsk) && n >= s.seg.Quorum()-1 {
		r.repair()
	}
}

// startRepair starts replicating the longest tail among the quorum that promised. All tails are prefixes of one
// chain, so the longest includes everything that any quorum can have committed (R7).
func (r *Range) repair() {
	longest := -1
	for i := range r.claim.answers {
		a := &r.claim.answers[i]
		better := longest < 0 || a.Tail.End > r.claim.answers[longest].Tail.End
		if r.cfg.breaks(ruleLongest) {
			better = longest < 0 || a.From == r.cfg.Self.Store
		}
		if a.Kind == Fenced && a.Refusal == OK && better {
			longest = i
		}
	}
	best := &r.claim.answers[longest]
	seg := r.out.seg
	r.out = newStream(r.now, seg, best.Tail, best.From)
	for i := range r.claim.answers {
		a, p := &r.claim.answers[i], &r.out.peers[i]
		if a.Kind != Fenced {
			continue
		}
		p.out = a.Refusal != OK || !r.noteTail(r.out, p, a.Tail)
		p.next, p.sent = min(p.durable.End, best.Tail.End), p.durable.Bytes
	}
	r.become(fenced, WhyNot)
	r.claim.movedAt = r.now
	r.checkRepaired()
}

// checkRepaired records the repair's progress, and proposes the seal once a quorum has the chosen tail.
func (r *Range) checkRepaired() {
	s := r.out
	have := ident.Offset(0)
	for i := range s.peers {
		have += s.peers[i].durable.End
	}
	if have > r.claim.have {
		r.claim.have, r.claim.movedAt = have, r.now
	}
	if s.holders(s.tail.End) < s.seg.Quorum() && !r.cfg.breaks(ruleRepair) {
		return
	}
	r.become(repaired, WhyNot)
	r.propose(ProposeTake, s.tail)
	if r.cfg.breaks(ruleServe) {
		r.serveEarly()
	}
}

// serveEarly starts serving before the seal is committed. It runs only in tests that disable ruleServe.
func (r *Range) serveEarly() {
	v := r.view
	next := *v.Range
	next.Epoch, next.Owner = r.epoch, r.cfg.Self
	open := *next.Open
	open.Epoch, open.Base, open.Chain = r.epoch, r.out.tail.End, r.out.tail.Chain
	open.ID++
	next.Open = &open
	v.Range = &next
	r.view = v
	r.serve(opened)
}

// retryPending handles the timeouts of a failover or proposal: it resends fences, abandons a stalled repair, or
// asks for another catalog read.
func (r *Range) again() {
	switch {
	case r.state == Fencing && r.now >= r.claim.askedAt.Add(r.cfg.Retry):
		r.askFences()
	case r.state == Repairing && r.now >= r.claim.movedAt.Add(stuckRetries*r.cfg.Retry):
		r.stepDown(Stale)
	case r.state == Frozen && r.now >= r.proposal.lookedAt.Add(2*r.cfg.Retry):
		r.proposal.lookedAt = r.now
		r.next.Look = true
	}
}

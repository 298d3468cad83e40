package quorum

import (
	"fmt"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// pendingProposal is a catalog command that seals the open segment and whose outcome is not known yet. The
// range accepts no appends until it is known.
type pendingProposal struct {
	Proposal
	tail Tail
	// proposedAt is when the command was proposed. checkedAt is when the catalog was last polled for its
	// outcome, or equals proposedAt before the first poll.
	proposedAt, checkedAt Instant
}

// Roll seals the open segment and continues in a new one. An empty segment is instead replaced under a new
// epoch (R5).
func (r *Range) Roll(now Instant) error {
	r.advanceClock(now)
	if r.state != Serving {
		return fmt.Errorf("quorum: cannot roll range %v in state %v", r.cfg.Range, r.state)
	}
	r.changeState(freezing, NoReason)
	r.propose(r.rollKind(r.freezePoint()), r.freezePoint())
	return nil
}

// Regrant rolls the segment under a new epoch. Use it when a store rejects this leader because it promised a
// higher epoch to a candidate that never became leader. The store accepts appends again in the new epoch.
func (r *Range) Regrant(now Instant) error {
	r.regrant = r.state == Serving
	return r.Roll(now)
}

// TransferLeadership seals the open segment and, in the same command, grants the next segment to another
// process. The new leader needs no fence and waits for no lease, because this process stops serving before it
// proposes (R12).
func (r *Range) TransferLeadership(now Instant, to catalog.Owner) error {
	r.advanceClock(now)
	if r.state != Serving {
		return fmt.Errorf("quorum: cannot transfer leadership of range %v in state %v", r.cfg.Range, r.state)
	}
	r.changeState(freezing, NoReason)
	r.transferTarget = to
	r.propose(ProposeGrant, r.freezePoint())
	return nil
}

// End freezes the range for a split or a merge. It emits a ProposeEnd proposal, which the driver includes in
// its own command. A driver that abandons the command must call Cancel.
func (r *Range) End(now Instant) error {
	r.advanceClock(now)
	if r.state != Serving {
		return fmt.Errorf("quorum: cannot end range %v in state %v", r.cfg.Range, r.state)
	}
	r.changeState(freezing, NoReason)
	r.propose(ProposeEnd, r.freezePoint())
	return nil
}

// Cancel resumes a range that was frozen for a split or merge, unless that split or merge has happened after
// all. Its catalog command may still be applied late, so Cancel cannot simply unfreeze the range. It proposes a
// segment roll, which changes the range's version and so makes the earlier command fail. The range resumes once
// the roll is committed.
func (r *Range) Cancel(now Instant) {
	r.advanceClock(now)
	if r.state == Frozen && r.proposal.Kind == ProposeEnd {
		r.propose(r.rollKind(r.proposal.tail), r.proposal.tail)
	}
}

// freezePoint returns the position at which a leader seals its segment, which is the commit offset (R4).
func (r *Range) freezePoint() Tail {
	if r.cfg.breaks(ruleSealCommit) {
		return r.active.tail
	}
	return r.active.commit
}

func (r *Range) rollKind(t Tail) ProposalKind {
	if r.regrant || t.End == r.active.seg.Base {
		return ProposeGrant
	}
	return ProposeRoll
}

// propose emits a catalog command that seals the open segment at the given end position. The command is a
// compare-and-set, so even if it is retried, at most one attempt is applied.
func (r *Range) propose(k ProposalKind, t Tail) {
	v := r.view.Range
	r.proposals++
	r.proposal = pendingProposal{
		Proposal: Proposal{
			Serial: r.proposals, Kind: k, Epoch: v.Epoch, Version: v.Version, Open: v.Open.ID, Seal: r.active.seg.seal(t), To: r.transferTarget,
		},
		tail: t, proposedAt: r.now, checkedAt: r.now,
	}
	r.next.Proposal = r.proposal.Proposal
}

// Outcome reports the result of a Proposal. If the result is unknown, the range stays frozen and asks for a
// catalog read.
func (r *Range) Outcome(now Instant, o Outcome) {
	r.advanceClock(now)
	if r.state != Frozen || o.Serial != r.proposal.Serial {
		return
	}
	if o.Status == Unknown {
		if r.cfg.breaks(ruleUnknown) && r.proposal.Kind != ProposeGrant {
			r.state = Serving
			return
		}
		r.next.ReadCatalog = true
		return
	}
	r.resolveProposal(&o.View, o.Status == ProposalRejected)
}

// OnCatalogRead delivers the range's catalog entry from the linearizable read that Ready.ReadCatalog requested.
func (r *Range) OnCatalogRead(now Instant, v View) {
	r.advanceClock(now)
	r.resolveOrphans(&v)
	if r.state == Frozen {
		r.resolveProposal(&v, false)
	}
}

// resolveProposal infers from the catalog view v what happened to the pending proposal, and then retries it,
// resumes, ends the range or steps down.
func (r *Range) resolveProposal(v *View, refused bool) {
	p, now := &r.proposal, v.Range
	was := r.view.Range
	target := p.Epoch
	if p.Kind == ProposeGrant {
		target++
	}
	switch {
	case now.Version < was.Version:
		// The catalog entry is older than the one that the proposal was based on. Wait for a newer one.
	case now.Open == nil:
		r.endRange(v)
	case now.Version == was.Version && now.Epoch == was.Epoch && now.Open.ID == p.Open:
		// The catalog has not applied the proposal, but still might. Stay frozen and propose it again.
		r.repropose(refused)
	case now.Owner == r.cfg.Self && now.Epoch == target && now.Version == was.Version+1 &&
		(p.Kind != ProposeGrant || target > r.servedEpoch):
		// The catalog has applied the proposal. Also check that this process has not served in the entry's
		// epoch before, as it may have if the entry is stale. Serving in the same epoch again would assign the
		// same offsets twice.
		r.openNextSegment(v)
	case !r.transferTarget.Process.IsZero() && now.Owner == r.transferTarget && now.Epoch == target:
		r.stepDown(Transferred)
		r.resolveOrphans(v)
	default:
		r.stepDown(Deposed)
		r.resolveOrphans(v)
	}
}

// repropose submits the pending proposal to the catalog again. If the catalog rejected it, any leadership
// transfer is canceled, and a split or merge is replaced with a plain segment roll.
func (r *Range) repropose(refused bool) {
	if refused {
		r.transferTarget = catalog.Owner{}
	}
	if r.proposal.Kind == ProposeEnd && refused {
		r.propose(r.rollKind(r.proposal.tail), r.proposal.tail)
		return
	}
	if r.now >= r.proposal.proposedAt.Add(r.cfg.Retry) || refused {
		r.propose(r.proposal.Kind, r.proposal.tail)
	}
}

// openNextSegment starts serving the next segment. The uncommitted appends of the previous one are returned to
// the driver, in order, before any new append is accepted.
//
// The seal is read from the catalog and not from the pending proposal. An older proposal of this process, made
// before it stepped down and ran again, may have been applied instead, with a different end.
func (r *Range) openNextSegment(v *View) {
	s := r.active
	seal := v.sealOf(&s.seg)
	if r.cfg.breaks(ruleReadSeal) {
		seal = r.proposal.Seal
	}
	r.returnUncommitted(s, seal.End)
	r.startFinishing(s, seal)
	r.view = *v
	r.serve(opened)
}

// endRange moves the range to the Ended state after a split or merge. If this process made the split or merge,
// it keeps replicating the last segment until the other stores have sealed it.
func (r *Range) endRange(v *View) {
	s := r.active
	// Uncommitted appends can be retried in order only if this process ended the range. Otherwise other leaders
	// may have appended in between, and their records come first.
	own := v.Range.Owner == r.cfg.Self && v.Range.Epoch == r.epoch && v.Range.Version == r.view.Range.Version+1
	r.view = *v
	if own {
		seal := v.sealOf(&s.seg)
		r.changeState(ended, NoReason)
		r.completeEntries(s, seal.End, Returned)
		r.startFinishing(s, seal)
	} else {
		r.changeState(ended, Deposed)
		r.orphan(s)
		r.resolveOrphans(v)
	}
	r.active = nil
	r.failReads()
	r.cfg.Leases.stopServing(r.cfg.Range)
}

// returnUncommitted removes the appends that lie past a sealed segment's end, and reports them to the driver as
// Returned so that it retries them.
func (r *Range) returnUncommitted(s *stream, end ident.Offset) {
	r.completeEntries(s, end, Returned)
	s.entries.truncate(s.find(end))
	s.completed = s.entries.len()
}

// completeEntries emits a result for every outstanding append of a sealed segment. Appends within the sealed
// end offset are Committed, and later ones get the given outcome.
func (r *Range) completeEntries(s *stream, end ident.Offset, rest AppendOutcome) {
	for i := s.completed; i < s.entries.len(); i++ {
		e := s.entries.at(i)
		switch {
		case e.tail.End <= end:
			r.emitResult(e, Committed, s.before(i).End)
		case r.cfg.breaks(ruleReturn):
			r.emitResult(s.entries.at(s.entries.len()-1-(i-s.completed)), rest, 0)
		default:
			r.emitResult(e, rest, 0)
		}
	}
	s.completed = s.entries.len()
}

// orphanTimeout is how long a former leader waits to learn the outcome of its outstanding appends.
const orphanTimeout = 10 * time.Second

// orphans are the appends that were outstanding when this process stopped leading a segment. The segment's seal
// in the catalog determines their outcome.
type orphans struct {
	segment   ident.SegmentID
	entries   []orphanEntry
	until     Instant
	checkedAt Instant
}

type orphanEntry struct {
	token     uint64
	base, end ident.Offset
}

func (r *Range) orphan(s *stream) {
	r.abandonOrphans()
	for i := s.completed; i < s.entries.len(); i++ {
		e := s.entries.at(i)
		r.orphans.entries = append(r.orphans.entries, orphanEntry{e.token, s.before(i).End, e.tail.End})
	}
	r.orphans.segment, r.orphans.until, r.orphans.checkedAt = s.seg.ID, r.now.Add(orphanTimeout), r.now
	r.next.ReadCatalog = r.next.ReadCatalog || len(r.orphans.entries) > 0
}

// resolveOrphans completes the appends that were outstanding when this process lost leadership, if the given
// catalog entry shows where their segment was sealed.
func (r *Range) resolveOrphans(v *View) {
	if len(r.orphans.entries) == 0 {
		return
	}
	if open := v.Range.Open; open != nil && open.ID <= r.orphans.segment {
		return // the catalog entry predates the sealing of the segment
	}
	for _, o := range r.orphans.entries {
		r.next.Results = append(r.next.Results, Result{o.token, v.appendOutcome(r.orphans.segment, o.base, o.end), o.base})
	}
	r.orphans.entries = nil
}

// abandonOrphans stops waiting for the outcome of the appends that were outstanding when this process lost
// leadership, and reports them as Lost.
func (r *Range) abandonOrphans() {
	for _, o := range r.orphans.entries {
		r.next.Results = append(r.next.Results, Result{o.token, Lost, o.base})
	}
	r.orphans.entries = nil
}

func (r *Range) expireOrphans() {
	switch {
	case len(r.orphans.entries) == 0:
	case r.now >= r.orphans.until:
		r.abandonOrphans()
	case r.now >= r.orphans.checkedAt.Add(5*r.cfg.Retry):
		r.orphans.checkedAt, r.next.ReadCatalog = r.now, true
	}
}

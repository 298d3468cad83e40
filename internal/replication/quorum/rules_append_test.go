package quorum

import (
	"fmt"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

// This file has the scripts for appending and sealing; see ruleScripts.

func fillLeaderDisk(tr *trio) error {
	tr.slow[0] = true
	tr.must(tr.append(2))
	tr.catchUp(0, DiskFull)
	return tr.wantState(0, Idle)
}

func loseOneAppend(tr *trio) error {
	tr.intercept(2)
	return tr.wantResponse(tr.intercept(3), Gap)
}

func appendWithOtherChecksum(tr *trio) error {
	m := tr.intercept(2)
	m.Chain++
	return tr.wantResponse(m, Diverged)
}

func loseAcknowledgement(tr *trio) error {
	m := tr.intercept(2)
	tr.must(tr.wantResponse(m, OK))
	return tr.wantResponse(m, OK)
}

func appendWithoutFollowers(tr *trio) error {
	tr.isolate(0)
	tr.must(tr.append(2))
	return tr.wantTokens(Committed, 1)
}

func appendAfterLongPartition(tr *trio) error {
	tr.isolate(0)
	tr.advance(time.Minute)
	return appendWithoutFollowers(tr)
}

func appendWithHeldSyncs(tr *trio) error {
	tr.slow = [3]bool{false, true, true}
	tr.must(tr.append(2))
	tr.advance(time.Second)
	return tr.wantTokens(Committed, 1)
}

// Append 2 reaches a quorum after the leader has proposed to seal the segment without it.
func syncDuringRoll(tr *trio) error {
	tr.slow = [3]bool{false, true, true}
	tr.must(tr.append(2))
	tr.must(tr.ranges[0].Roll(tr.now))
	tr.catchUp(1, Durable)
	return tr.wantTokens(Committed, 1)
}

func timeOutRoll(tr *trio) error {
	r := tr.ranges[0]
	tr.must(r.Roll(tr.now))
	r.Outcome(tr.now, Outcome{Serial: r.proposal.Serial, Status: Unknown})
	return tr.wantState(0, Frozen)
}

func rollWithUncommittedAppend(tr *trio) error {
	tr.isolate(0)
	tr.must(tr.append(2))
	tr.must(tr.ranges[0].Roll(tr.now))
	return tr.wantProposedEnd(0, 1)
}

func rollWithSeveralUncommittedAppends(tr *trio) error {
	r := tr.ranges[0]
	tr.isolate(0)
	tr.must(tr.append(2))
	tr.must(tr.append(3))
	tr.must(r.Roll(tr.now))
	p := r.proposal.Proposal
	r.Outcome(tr.now, Outcome{p.Serial, ProposalApplied, tr.applied(p, tr.owner(0))})
	tr.settle()
	return tr.wantTokens(Returned, 2, 3)
}

// The leader gets no outcome for a proposal, resigns, campaigns again and recovers a longer tail. The catalog then
// applies the first proposal.
func applyEarlierProposal(tr *trio) error {
	r := tr.ranges[0]
	tr.isolate(0)
	tr.must(tr.append(2))
	tr.must(r.Regrant(tr.now))
	tr.must(tr.wantProposedEnd(0, 1))
	first := r.proposal.Proposal
	r.Resign(tr.now)
	tr.partitioned = [3]bool{}
	tr.campaign(0)
	tr.must(tr.wantProposedEnd(0, 2))
	r.Outcome(tr.now, Outcome{r.proposal.Serial, ProposalApplied, tr.applied(first, tr.owner(0))})
	tr.advance(time.Second)
	tr.must(tr.wantState(0, Serving))
	for i, seals := range tr.seals {
		if !slices.Equal(seals, []ident.Offset{1}) {
			return fmt.Errorf("store %d sealed at %v, want 1 as in the catalog", i, seals)
		}
	}
	return nil
}

func sealBelowLocalEnd(tr *trio) error {
	s := tr.ranges[0].active
	tr.deliver(tr.intercept(2))
	tr.ranges[1].Observe(tr.now, s.seg.ID, s.seg.seal(s.commit))
	var got []string
	for range 2 { // the seal waits for the truncation
		for _, w := range tr.ranges[1].Ready().Writes {
			got = append(got, fmt.Sprintf("%v at %d", w.Kind, w.Tail.End))
			tr.ranges[1].Stored(tr.now, w.Serial, Durable)
		}
	}
	if want := []string{"cut at 1", "seal at 1"}; !slices.Equal(got, want) {
		return fmt.Errorf("the follower's writes are %q, want %q", got, want)
	}
	return nil
}

// The follower knows the seal but lacks the last record before it, so its replica is still open.
func appendAfterSeal(tr *trio) error {
	s := tr.ranges[0].active
	tr.must(tr.ranges[0].Append(tr.now, 1, 2, oneRecord(tr.t, 100)))
	tr.ranges[1].Observe(tr.now, s.seg.ID, s.seg.seal(s.tail))
	return tr.wantResponse(tr.intercept(3), Closed)
}

package quorum

import (
	"testing"
	"time"
)

// A new leader deletes an empty segment instead of sealing it. If the old leader has nothing to append, that
// deletion is its only sign that it was replaced.
func TestIdleLeaderStepsDownWhenItsSegmentIsDeleted(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.ranges[0].Forget(1)
	tr.settle()
	if s := tr.ranges[0].State(); s != Idle {
		t.Errorf("state is %v, want %v", s, Idle)
	}
}

// Once retention has removed a segment, the leader must stop replicating it to a store that missed it.
func TestTrimmedSegmentIsNotReplicated(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.partitioned[2] = true
	tr.must(tr.append(1))
	r := tr.ranges[0]
	tr.must(r.Roll(tr.now))
	tr.settle()
	p := r.proposal.Proposal
	r.Outcome(tr.now, Outcome{p.Serial, ProposalApplied, tr.applied(p, tr.owner(0))})
	tr.advance(time.Second)

	if r.Trimmed(p.Seal.End - 1); r.streamOf(1) == nil {
		t.Fatal("the leader stopped replicating a segment that is still retained")
	}
	if r.Trimmed(p.Seal.End); r.streamOf(1) != nil {
		t.Error("the leader still replicates a trimmed segment")
	}
}

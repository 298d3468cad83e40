package quorum

import (
	"errors"
	"slices"
	"testing"
)

// The old leader stops before the new one starts, so a transfer needs no fence and no lease has to expire.
func TestLeadershipTransferNeedsNoFence(t *testing.T) {
	tr := newTrio(t, nil)
	tr.serve()
	tr.must(tr.append(1))
	tr.must(tr.ranges[0].TransferLeadership(tr.now, tr.owner(1)))
	tr.settle()
	p := tr.ranges[0].proposal.Proposal
	if p.Kind != ProposeGrant || p.To != tr.owner(1) || p.Seal.End != 1 {
		t.Fatalf("proposed %+v", p)
	}
	if err := tr.append(2); !errors.Is(err, ErrFrozen) {
		t.Errorf("append during a leadership transfer = %v, want ErrFrozen", err)
	}
	view := tr.applied(p, tr.owner(1))
	tr.ranges[0].Outcome(tr.now, Outcome{p.Serial, ProposalApplied, view})
	tr.settle()
	if s := tr.ranges[0].State(); s != Idle {
		t.Errorf("old leader's state = %v, want Idle", s)
	}
	tr.must(tr.ranges[1].AcquireLeadership(tr.now, view))
	if s := tr.ranges[1].State(); s != Serving {
		t.Fatalf("new leader's state = %v, want Serving", s)
	}
	tr.must(tr.ranges[1].Append(tr.now, 1, 3, oneRecord(t, 100)))
	tr.settle()
	if got := tr.tokensWith(Committed); !slices.Equal(got, []uint64{1, 3}) {
		t.Errorf("committed %v", got)
	}
}

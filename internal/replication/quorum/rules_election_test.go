package quorum

import (
	"errors"
	"fmt"
)

// This file has the scripts for failover; see ruleScripts.

func restartLeader(tr *trio) error {
	tr.restart(0, false)
	tr.must(tr.ranges[0].AcquireLeadership(tr.now, tr.view))
	return tr.wantState(0, Fencing)
}

func appendAfterFence(tr *trio) error {
	tr.isolate(0)
	tr.campaign(2)
	tr.must(tr.wantProposedEnd(2, 1))
	tr.isolate(2)
	tr.must(tr.append(2))
	return tr.wantTokens(Committed, 1)
}

func fenceWithHeldSync(tr *trio) error {
	tr.isolate(0)
	tr.slow[1] = true
	tr.campaign(2)
	return tr.wantState(2, Fencing)
}

// Store 1 accepts append 2 before the fence and syncs it afterwards, so the old leader may still commit it.
func fenceDuringWrite(tr *trio) error {
	tr.isolate(2)
	tr.slow[1] = true
	tr.must(tr.append(2))
	tr.isolate(0)
	tr.campaign(2)
	tr.catchUp(1, Durable)
	return tr.wantProposedEnd(2, 2)
}

func fenceDamagedReplica(tr *trio) error {
	tr.isolate(0)
	tr.restart(1, true)
	tr.advance(tr.leaseDuration())
	tr.campaign(2)
	return tr.wantState(2, Fencing)
}

func electLaggingStore(tr *trio) error {
	tr.isolate(2)
	tr.must(tr.append(2))
	tr.must(tr.wantTokens(Committed, 1, 2))
	tr.isolate(0)
	tr.campaign(2)
	return tr.wantProposedEnd(2, 2)
}

// Only store 1 has append 2, and the candidate cannot copy it from there.
func electWithUnreadableTail(tr *trio) error {
	tr.isolate(2)
	tr.slow[0] = true
	tr.must(tr.append(2))
	tr.isolate(0)
	tr.disk[1] = nil
	tr.campaign(2)
	return tr.wantState(2, Repairing)
}

func appendBeforeGrant(tr *trio) error {
	tr.isolate(0)
	tr.campaign(2)
	if err := tr.ranges[2].Append(tr.now, 1, 2, oneRecord(tr.t, 100)); !errors.Is(err, ErrFrozen) {
		return fmt.Errorf("append before the grant = %v, want ErrFrozen", err)
	}
	return nil
}

func electIsolatedStore(tr *trio) error {
	tr.isolate(2)
	tr.campaign(2)
	return tr.wantState(2, Fencing)
}

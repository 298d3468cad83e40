package quorum

import (
	"errors"
	"fmt"
	"time"
)

// This file has the scripts for follower reads and leases; see ruleScripts.

func readUncommittedOnFollower(tr *trio) error {
	tr.deliver(tr.intercept(2))
	return tr.wantOnlyFirstRecordReadable()
}

// The follower misses the seal that drops append 2, and learns that the same offset is committed in the next segment.
func commitInNextSegment(tr *trio) error {
	m := tr.intercept(2)
	tr.deliver(m)
	m.Segment.ID, m.Segment.Base, m.Segment.Chain = 2, m.At, m.Chain
	m.Batches, m.Commit = nil, 2
	tr.must(tr.wantResponse(m, OK))
	return tr.wantOnlyFirstRecordReadable()
}

func fenceDuringLease(tr *trio) error {
	tr.acquireLease()
	tr.isolate(0)
	tr.campaign(2)
	return tr.wantState(2, Fencing)
}

func fenceRestartedGrantor(tr *trio) error {
	tr.acquireLease()
	tr.isolate(0)
	tr.restart(1, false)
	tr.campaign(2)
	return tr.wantState(2, Fencing)
}

func delayLeaseGrant(tr *trio) error {
	grant := tr.requestLease()
	tr.advance(tr.leaseDuration())
	tr.receiveLease(grant)
	return tr.wantNoLease()
}

// The lease has just expired on the grantor's clock, and the leader's clock is 5% slower.
func readWithSlowClock(tr *trio) error {
	tr.acquireLease()
	tr.advance(tr.leaseDuration() * 95 / 100)
	return tr.wantNoLease()
}

func renewAfterFence(tr *trio) error {
	tr.isolate(0)
	tr.campaign(2)
	tr.receiveLease(tr.requestLease())
	return tr.wantNoLease()
}

// The restart makes the grantor forget to exclude the range from its leases.
func renewAfterFenceAndRestart(tr *trio) error {
	tr.isolate(0)
	tr.campaign(2)
	tr.restart(1, false)
	tr.receiveLease(tr.requestLease())
	return tr.wantNoLease()
}

// The target of a transfer waits for no lease, so it may be appending already.
func readDuringTransfer(tr *trio) error {
	tr.acquireLease()
	tr.must(tr.ranges[0].TransferLeadership(tr.now, tr.owner(1)))
	return tr.wantNoLease()
}

func readWithoutFollowers(tr *trio) error {
	tr.isolate(0)
	tr.must(tr.ranges[0].ReadQuorum(tr.now, 1))
	tr.advance(5 * time.Second)
	if len(tr.reads) != 1 || tr.reads[0].OK {
		return fmt.Errorf("reads = %+v, want one that failed", tr.reads)
	}
	return nil
}

func (t *trio) leaseDuration() time.Duration { return t.ranges[0].cfg.Leases.cfg.Duration }

// requestLease returns store 1's response to a renewal from store 0.
func (t *trio) requestLease() LeaseGrant {
	grant, ok := t.ranges[1].cfg.Leases.Grant(t.now, t.ranges[0].cfg.Leases.Renewal(t.now, t.owner(1).Store))
	if !ok {
		t.t.Fatal("store 1 granted no lease")
	}
	return grant
}

func (t *trio) receiveLease(g LeaseGrant) { t.ranges[0].cfg.Leases.Granted(t.now, g) }

func (t *trio) acquireLease() {
	t.receiveLease(t.requestLease())
	if !t.ranges[0].Leased(t.now) {
		t.t.Fatal("store 0 has no lease after a renewal")
	}
}

func (t *trio) wantNoLease() error {
	if t.ranges[0].Leased(t.now) {
		return errors.New("store 0 serves reads under its lease, although another store may be the leader")
	}
	return nil
}

func (t *trio) wantOnlyFirstRecordReadable() error {
	if end, _ := t.ranges[1].Readable(1); end != 1 {
		return fmt.Errorf("the follower serves the first segment up to %d, want 1", end)
	}
	return nil
}

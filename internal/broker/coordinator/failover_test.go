package coordinator_test

import (
	"testing"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// lease appends a record and claims it for an hour.
func (c *cluster) lease(value string) *quirev1.QueueRecord {
	c.t.Helper()
	c.produce("t", value)
	return c.wantAll(value)[0]
}

// crashAndHeal gives background work the time to run into the current fault, and then restarts all nodes without it.
func (c *cluster) crashAndHeal() {
	virtual.Sleep(3 * time.Second)
	c.crash()
	c.heal()
}

func TestDeposedCoordinatorCannotOverwriteState(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		old := c.lease("a")
		c.elect(1)
		c.settle(ack, c.await(1)...)
		c.believedLeader.Store(0)
		if c.confirms(nack, old) {
			t.Error("the deposed coordinator confirmed a nack")
		}
		c.elect(2)
		c.want(c.claim(1, 0))
	})
}

func TestNodeWithoutLeaderLeaseDoesNotTakeOver(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		job := c.lease("a")
		c.believedLeader.Store(1)
		c.wantError(wire.TypeClaimRequest, &quirev1.ClaimRequest{Topic: "t", Queue: "q"}, status.Unavailable)
		c.believedLeader.Store(0)
		if !c.confirms(ack, job) {
			t.Error("a misrouted request ended the lease")
		}
	})
}

func TestAckIsNotConfirmedWhileItsWriteIsLost(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		job := c.lease("a")
		c.drop(operation.writesQueueState)
		c.wantError(wire.TypeSettleRequest, settleRequest(ack, job), status.Unknown)
	})
}

// The first attempt is not stored, so both receipts name the same record and attempt.
func TestReceiptOfPreviousCoordinatorIsRejected(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		old := c.lease("a")
		c.crash()
		current := c.wantAll("a")[0]
		if c.confirms(extend, old) || c.confirms(ack, old) {
			t.Error("the old receipt was accepted for another consumer's lease")
		}
		if !c.confirms(ack, current) {
			t.Error("the current receipt was rejected")
		}
	})
}

func TestReceiptOfAnotherQueueIsRejected(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.lease("a")
		other := ask[*quirev1.ClaimResponse](c.session, wire.TypeClaimRequest, &quirev1.ClaimRequest{Topic: "t", Queue: "other"})
		if c.settle(ack, other.Records...) != 1 {
			t.Error("the receipt was accepted")
		}
	})
}

func TestNackDelaySurvivesFailover(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		m := settleRequest(nack, c.lease("a"))
		m.DelayMs = 5000
		ask[*quirev1.SettleResponse](c.session, wire.TypeSettleRequest, m)
		c.crash()
		virtual.Sleep(4 * time.Second)
		c.want(c.claim(1, 0))
		c.want(c.await(1), "a/2")
	})
}

func TestRejectedRecordStaysUntilDeadLetterIsStored(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.drop(operation.writesLetters)
		c.settle(reject, c.lease("a"))
		c.crashAndHeal()
		c.want(c.await(1))
		if letters := c.dead(); len(letters) != 1 {
			t.Errorf("dead letters = %v, want one", letters)
		}
	})
}

func TestDeadLetterWaitsUntilRejectIsDurable(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		job := c.lease("a")
		c.drop(operation.writesQueueState)
		c.wantError(wire.TypeSettleRequest, settleRequest(reject, job), status.Unknown)
		c.crashAndHeal()
		c.wantAll("a")
		if letters := c.dead(); len(letters) > 0 {
			t.Errorf("the redelivered record is also a dead letter: %v", letters)
		}
	})
}

func TestFencedMemberStaysFencedAfterFailover(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		c.produce("t", "a")
		owner := c.joins(1)
		c.joins(2)
		m := &quirev1.SyncGroupRequest{Topic: "t", Group: "g", Member: 2, Cursor: memberAt(owner, 1, 1, 0).Cursor}
		c.wantError(wire.TypeSyncGroupRequest, m, status.MemberFenced) // it commits the keys of member 1
		c.crash()
		m.Cursor = ""
		c.wantError(wire.TypeSyncGroupRequest, m, status.MemberFenced)
	})
}

func TestHeartbeatOfExpiredMemberIsFenced(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		turn := c.joins(1).Turn
		virtual.Sleep(15 * time.Second)
		m := &quirev1.SyncGroupRequest{Topic: "t", Group: "g", Member: 1, Turn: turn, HeardTurn: turn}
		c.wantError(wire.TypeSyncGroupRequest, m, status.MemberFenced)
	})
}

func TestEntryStaysUntilAckIsDurable(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		c.createTargets()
		c.wantOutcome(adding(1, c.lease("a")), "committed")
		c.drop(operation.writesQueueState)
		c.crashAndHeal()
		c.want(c.await(1))
		c.wantSum(1)
	})
}

func TestTransactionOfExpiredMemberIsFenced(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		c.createTargets()
		c.produce("t", "a")
		joined := c.joins(1)
		virtual.Sleep(15 * time.Second)
		c.wantOutcome(byMember(memberAt(joined, 1, 1, 1), adding(1)), "member_fenced")
		c.wantSum(0)
	})
}

// One transaction's write is in flight and another waits for the next write when the coordinator is deposed.
func TestQueuedTransactionsOfDeposedCoordinatorHaveNoEffect(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.createTargets()
		c.wantOutcome(withMessageID("starts the relay", adding(1)), "committed")
		jobs := []*quirev1.QueueRecord{c.lease("a"), c.lease("b")}
		virtual.Sleep(2 * time.Second)
		c.intercept(func(op operation) error {
			<-time.After(time.Second)
			op.apply()
			return nil
		})
		outcomes := make(chan string, len(jobs))
		for _, job := range jobs {
			go func() { outcomes <- c.outcome(adding(100, job)) }()
			virtual.Sleep(10 * latency)
		}
		c.heal()
		c.elect(1)
		c.wantOutcome(adding(10, c.all()...), "committed")
		for range jobs {
			if got := <-outcomes; got != "stale_receipt" && got != "unknown_outcome" {
				t.Errorf("outcome at the deposed coordinator is %s", got)
			}
		}
		c.crashAndHeal()
		c.want(c.await(1))
		c.wantSum(11)
	})
}

func TestPauseHasUnknownOutcomeUntilAllPartsHaveIt(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		newWorker(c).shardQueue()
		c.drop(func(op operation) bool { return !op.write }) // the other parts cannot read the pause
		c.wantError(wire.TypePauseRequest, &quirev1.PauseRequest{Topic: "t", Queue: "q"}, status.Unknown)
		c.crashAndHeal()
		c.setPaused(true)
		c.crash()
		c.produce("t", oneEach('a', "")...)
		c.wantAll()
	})
}

func TestIdleQueueKeepsItsStateAfterUnloading(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		c.settle(nack, c.lease("a"))
		virtual.Sleep(6 * time.Minute)
		c.want(c.all(), "a/2")
	})
}

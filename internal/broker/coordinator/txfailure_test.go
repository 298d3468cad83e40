package coordinator_test

import (
	"context"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// failing makes a transaction end its leases with a verdict.
func failing(verdict quirev1.SettleRequest_Verdict, delay time.Duration, m *quirev1.CommitRequest) *quirev1.CommitRequest {
	m.Failure = &quirev1.SettleRequest{Verdict: verdict, DelayMs: uint64(delay.Milliseconds()), Reason: "broken"}
	return m
}

func TestFailureCommitsOnceThroughCrashAndHandover(t *testing.T) {
	for verdict, next := range map[quirev1.SettleRequest_Verdict][]string{
		quirev1.SettleRequest_VERDICT_NACK: {"a1/2"}, quirev1.SettleRequest_VERDICT_SNOOZE: {"a1/1"}, quirev1.SettleRequest_VERDICT_REJECT: nil,
	} {
		withTxSession(t, func(t *testing.T, d *txSession) {
			d.produce("t", "a1")
			tx := failing(verdict, 5*time.Second, adding(5, d.claim(1, time.Second)...))
			d.stall(tx)
			virtual.Sleep(2 * time.Second) // longer than the lease
			d = d.crash()
			d.want(d.claim(10, 0))
			d.Coordinator.HandOver(t.Context(), func(context.Context) {})
			d.want(d.claim(10, 0))
			d.drain()
			d.wantOutcome(tx, "repeated")
			d.want(d.claim(10, 0))
			virtual.Sleep(5 * time.Second)
			d.want(d.claim(10, 0), next...)
			if dead := d.dead(); len(dead) != 1-len(next) || next == nil && dead[0].Reason != "broken" {
				t.Errorf("%v: the dead letters are %v", verdict, dead)
			}
			d.wantSum(5)
		})
	}
}

func TestFailureWithFailedConditionUsesAttempt(t *testing.T) {
	withTxSession(t, func(t *testing.T, d *txSession) {
		d.set("max-attempts", "2")
		d.produce("t", "a1", "b1")
		d.wantOutcome(ifFirst(adding(1, d.await(1)...)), "committed")
		for _, last := range []bool{false, true} {
			job := d.await(1)[0]
			if job.MaxAttempts != 2 || job.LastAttempt != last {
				t.Errorf("claimed %v, want last_attempt to be %v", job, last)
			}
			d.wantOutcome(failing(ack, 0, adding(2, job)), "invalid_argument")
			d.wantOutcome(failing(quirev1.SettleRequest_VERDICT_SNOOZE, 0, adding(2, job)), "invalid_argument")
			for range 2 {
				d.wantOutcome(failing(nack, 0, ifFirst(adding(2, job))), "condition_failed")
			}
			d.wantOutcome(ifFirst(adding(2, job)), "stale_receipt")
		}
		if dead := d.dead(); len(dead) != 1 || dead[0].Reason != "broken" {
			t.Errorf("the dead letters are %v, want one with the failure's reason", dead)
		}
		d.wantSum(1)
	})
}

func TestFailureCommitNeedsFeatureLevel(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		c.createTargets()
		job := c.lease("a")
		c.level.Store(9)
		c.wantOutcome(failing(nack, 0, adding(1, job)), "not_supported")
		c.wantOutcome(adding(1, job), "committed")
	})
}

package client_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

func TestJobMethodsSettleTheirOwnLease(t *testing.T) {
	testGroup(t, 4, func(t *testing.T, f *groupFixture) {
		ctx, q := t.Context(), f.Client().Queue("orders", "packers")
		jobs, err := q.Claim(ctx, 4, client.ClaimLease(time.Second), client.ClaimMaxWait(time.Second))
		if err != nil || len(jobs) != 4 {
			t.Fatalf("Claim: %d jobs, error %v", len(jobs), err)
		}
		if err := errors.Join(
			jobs[0].Ack(ctx), jobs[1].Nack(ctx, "busy", time.Minute), jobs[2].Reject(ctx, "no address"), jobs[3].Extend(ctx, time.Hour),
		); err != nil {
			t.Fatal(err)
		}
		if early, err := q.Claim(ctx, 4, client.ClaimMaxWait(30*time.Second)); err != nil || len(early) != 0 {
			t.Fatalf("Claim before the nack delay: %d jobs, error %v", len(early), err)
		}
		virtual.Sleep(time.Minute)
		again, err := q.Claim(ctx, 4, client.ClaimMaxWait(time.Second))
		if err != nil || len(again) != 1 || again[0].ID != jobs[1].ID || again[0].Attempt != 2 {
			t.Errorf("Claim after the nack delay = %+v, %v, want the nacked job", again, err)
		}
		dead, err := client.Collect(q.DeadLetters(ctx))
		if err != nil || len(dead) != 1 || dead[0].RecordID != jobs[2].ID || dead[0].Reason != "no address" {
			t.Errorf("DeadLetters = %+v, %v, want the rejected job", dead, err)
		}
		if err := jobs[3].Ack(ctx); err != nil {
			t.Errorf("Ack of the extended job: %v", err)
		}
		if err := jobs[1].Extend(ctx, time.Minute); status.CodeOf(err) != status.StaleReceipt {
			t.Errorf("Extend of an ended lease: %v, want stale_receipt", err)
		}
	})
}

func TestJobLiteralCannotBeSettled(t *testing.T) {
	ctx, job := t.Context(), client.Job{Receipt: "r1"}
	for _, err := range []error{job.Ack(ctx), job.Nack(ctx, "", 0), job.Reject(ctx, ""), job.Extend(ctx, time.Minute)} {
		if status.CodeOf(err) != status.InvalidArgument {
			t.Errorf("got %v, want invalid_argument", err)
		}
	}
}

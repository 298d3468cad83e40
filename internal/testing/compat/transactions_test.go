//go:build ci

package compat

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// Transactions, delayed jobs, and trimmed and tiered topics survive in every form in which a release stores them.
func TestReleasedTransactionsAndDelayedJobsSurvive(t *testing.T) {
	forEachSource(t, []string{"dae24d8e", "8033b700"}, func(t *testing.T, f fixture) {
		visit(t, f.cfg, func(ctx context.Context, c *client.Client) {
			checkFixture(ctx, t, c, f.dir)
			b := &releasedBroker{Client: c, t: t}
			b.expect("tiered records", len(b.values("history")), 6)
			b.checkTransactions(ctx)
			b.checkDelayedJobs(ctx)
		})
	})
}

// checkTransactions retries a transaction with a message ID, and commits the job after the one that the release did.
func (b *releasedBroker) checkTransactions(ctx context.Context) {
	ship := func(value string) *client.Tx {
		var tx client.Tx
		tx.Append("shipments", record.Record{Key: []byte("k"), Value: []byte(value)})
		tx.Add("revenue", []byte("total"), 10)
		return &tx
	}
	repeated, err := b.Commit(ctx, ship("gift"), "gift-1")
	b.expect("retried transaction is recognized", []any{repeated, err}, []any{true, nil})
	queue := b.Queue("parcels", "shipping")
	jobs, err := queue.Claim(ctx, 10)
	if err != nil || len(jobs) != 1 {
		b.t.Fatalf("uncommitted jobs: %+v, %v; want one", jobs, err)
	}
	b.expect("commit", queue.Commit(ctx, ship(string(jobs[0].Value)), jobs[0].Receipt), nil)
	b.expect("appends", b.values("shipments"), []string{"parcel 1", "gift", "parcel 2"})
	sum, err := b.Counter("revenue").Add(ctx, []byte("total"), 1)
	b.expect("sum", []any{sum, err}, []any{int64(31), nil})
}

// checkDelayedJobs checks that only the job that became due while the broker was down is delivered.
func (b *releasedBroker) checkDelayedJobs(ctx context.Context) {
	queue := b.Queue("reminders", "sender")
	jobs, err := queue.Claim(ctx, 10, client.ClaimMaxWait(30*time.Second))
	if err != nil || len(jobs) != 1 || string(jobs[0].Value) != "50s" {
		b.t.Errorf("due jobs: %+v, %v; want the one with a delay of 50s", jobs, err)
	}
	var delays []string
	for job, err := range queue.Delayed(ctx) {
		b.expect("listing delayed jobs", err, nil)
		delays = append(delays, string(job.Value))
	}
	slices.Sort(delays)
	b.expect("delayed jobs", delays, []string{"1000h", "2h"})
}

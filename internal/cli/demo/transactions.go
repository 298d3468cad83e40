package demo

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// The topics that the transactions write, and the queue that they consume.
const (
	totalsTopic  = "totals"
	reportsTopic = "reports"
	reportQueue  = "reporting"
)

// transact processes every earthquake in a transaction, kills the broker halfway, and verifies that each one was
// counted and reported exactly once.
func (r *run) transact(ctx context.Context) (s Step, err error) {
	for topic, typ := range map[string]string{totalsTopic: "counter", reportsTopic: "log"} {
		if _, err := r.client.Admin().CreateTopic(ctx, topic, client.TopicConfig{Type: typ}); err != nil {
			return s, err
		}
	}
	// On a busy machine a lease can expire several times, which must not turn its jobs into dead letters.
	if _, err := r.client.Queue(mainTopic, reportQueue).Alter(ctx, map[string]string{"max-attempts": "0"}); err != nil {
		return s, err
	}
	total, pid := len(r.quakes.records), r.broker.PID()
	var handled atomic.Int64
	var killed atomic.Bool
	beforeKill, stop := context.WithCancel(ctx)
	defer stop()
	err = r.report(beforeKill, func(jobs int) {
		if handled.Add(int64(jobs)) >= int64(total/2) && !killed.Swap(true) {
			r.broker.Kill()
			stop()
		}
	})
	if !killed.Load() {
		return s, status.New(status.Internal, "the workers stopped before the broker was killed: %w", err)
	}
	_ = r.client.Close()
	if err := r.launch(ctx); err != nil {
		return s, err
	}
	if err := r.report(ctx, func(jobs int) { handled.Add(int64(jobs)) }); err != nil {
		return s, err
	}
	if err := r.checkReports(ctx); err != nil {
		return s, err
	}
	s = Step{Name: "transactions", Title: "11 Count and report each earthquake in a transaction, and kill the broker again"}
	s.addLine("killed pid %d halfway: the workers handled %s jobs, of which %s were redeliveries",
		pid, count(int(handled.Load())), count(int(handled.Load())-total))
	s.addLine("the counters add up to exactly %s, and each earthquake has exactly one report", count(total))
	s.Facts = map[string]any{"pid": pid, "handled": handled.Load(), "counted": total, "reports": total}
	return s, nil
}

// report runs workers until the queue is empty. For each job, they add to the counter of its seismic network and
// append a report. beforeCommit is called with the size of each claim.
func (r *run) report(ctx context.Context, beforeCommit func(jobs int)) error {
	queue := r.client.Queue(mainTopic, reportQueue)
	working, ctx := errgroup.WithContext(ctx)
	for range workers {
		working.Go(func() error {
			for {
				jobs, err := queue.Claim(ctx, claimSize, client.ClaimLease(5*time.Second), client.ClaimMaxWait(50*time.Millisecond))
				if err != nil {
					return err
				}
				if len(jobs) == 0 {
					if state, err := queue.Describe(ctx); err != nil || state.Depth == 0 {
						return err
					}
					continue
				}
				var tx client.Tx
				var receipts []string
				for i := range jobs {
					tx.Add(totalsTopic, jobs[i].Key, 1)
					tx.Append(reportsTopic, record.Record{Key: jobs[i].Key, Value: jobs[i].Value})
					receipts = append(receipts, jobs[i].Receipt)
				}
				beforeCommit(len(jobs))
				// If a lease has expired, nothing is committed and the jobs are delivered again.
				if err := queue.Commit(ctx, &tx, receipts...); err != nil && status.CodeOf(err) != status.StaleReceipt {
					return err
				}
			}
		})
	}
	return working.Wait()
}

// checkReports verifies the counters and the reports against the catalogue.
func (r *run) checkReports(ctx context.Context) error {
	for key, quakes := range r.quakes.perKey {
		sum, err := r.client.Counter(totalsTopic).Get(ctx, []byte(key))
		if err != nil {
			return err
		}
		if sum != int64(len(quakes)) {
			return violation("the counter of network %s is %d, want %d", key, sum, len(quakes))
		}
	}
	missing := map[string]int{} // a few values occur twice
	for i := range r.quakes.records {
		missing[string(r.quakes.records[i].Value)]++
	}
	err := r.readAll(ctx, reportsTopic, client.FromStart(), func(rec record.Record) error {
		missing[string(rec.Value)]--
		return nil
	})
	for value, n := range missing {
		if err == nil && n != 0 {
			return violation("earthquake %q has the wrong number of reports: expected minus actual is %d", value, n)
		}
	}
	return err
}

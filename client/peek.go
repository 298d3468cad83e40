package client

import (
	"context"
	"iter"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/record"
)

// PeekedJob is a job of a queue, viewed without claiming it.
type PeekedJob struct {
	record.Record
	// ID is the record's [Job.ID].
	ID string
	// Attempts is the number of deliveries so far.
	Attempts int
	// Until is when the lease expires or the delay ends. It is zero for a job that is ready, blocked or being committed.
	Until time.Time
	// Consumer names the holder of the lease. It is empty in other states, and for a lease that was granted
	// before the queue moved to its current broker.
	Consumer string
	// Errors holds the last failed attempts, oldest first.
	Errors []JobError `json:",omitempty"`
	// Counter is as in [Job].
	Counter *CounterChange `json:",omitempty"`
	// Unreadable says why the broker cannot read the record now, as in an outage of the bucket. If it is not empty, Record
	// and ID are.
	Unreadable string `json:",omitempty"`
	// Unread is set if the queue has not read the job from the topic yet.
	Unread bool `json:",omitempty"`
	// MayBeBlocked is set for a ready job that is so far back in an ordered queue that not all earlier jobs were checked for its key.
	MayBeBlocked bool `json:",omitempty"`
}

// ListState selects the jobs of one of the states that [QueueCounts] counts.
type ListState string

// The states by which jobs are listed.
const (
	// ListReady selects the jobs that wait for a consumer.
	ListReady ListState = "ready"
	// ListLeased selects the jobs that consumers have.
	ListLeased ListState = "leased"
	// ListDelayed selects the jobs that are not due yet, and have not used an attempt.
	ListDelayed ListState = "delayed"
	// ListRetrying selects the jobs that wait for their next attempt.
	ListRetrying ListState = "retrying"
	// ListBlocked selects the jobs that wait for an earlier job of their key.
	ListBlocked ListState = "blocked"
)

// Jobs returns an iterator over the jobs in a state, including those that the queue has not read yet. A job that changes
// its state meanwhile may be missed or repeated. The iteration stops after an error.
//
// Ready, delayed and blocked jobs need feature level 10.
func (q *Queue) Jobs(ctx context.Context, state ListState) iter.Seq2[PeekedJob, error] {
	return q.listJobs(ctx, state, nil)
}

// JobsWithReason is like [Queue.Jobs] for the jobs whose last error has exactly the given reason. An empty one also selects the
// jobs without errors. It needs feature level 10.
func (q *Queue) JobsWithReason(ctx context.Context, state ListState, reason string) iter.Seq2[PeekedJob, error] {
	return q.listJobs(ctx, state, new(queue.SanitizeReason(reason)))
}

func (q *Queue) listJobs(ctx context.Context, state ListState, reason *string) iter.Seq2[PeekedJob, error] {
	number, err := wire.JobListState(string(state))
	if err != nil {
		return func(yield func(PeekedJob, error) bool) { yield(PeekedJob{}, err) }
	}
	return q.peek(ctx, false, number, reason)
}

// Leased returns an iterator over the records that are leased to consumers. The iteration stops after an error.
func (q *Queue) Leased(ctx context.Context) iter.Seq2[PeekedJob, error] {
	return q.peek(ctx, false, 0, nil)
}

// Delayed returns an iterator over the records that wait for a retry or for their delivery time. It omits delayed
// records that the queue has not read yet, unlike [Queue.Jobs]. The iteration stops after an error.
func (q *Queue) Delayed(ctx context.Context) iter.Seq2[PeekedJob, error] {
	return q.peek(ctx, true, 0, nil)
}

func (q *Queue) peek(ctx context.Context, delayed bool, state quirev1.JobListState, reason *string) iter.Seq2[PeekedJob, error] {
	return paged(func(after string) (jobs []PeekedJob, next string, err error) {
		page, err := q.peekPage(ctx, &quirev1.PeekQueueRequest{Topic: q.topic, Queue: q.name, Delayed: delayed, State: state, Reason: reason, After: after})
		for _, p := range page.Records {
			jobs = append(jobs, PeekedJob{
				Record: recordOf(p.Record), ID: p.Record.Id, Attempts: int(p.Record.Attempt), Until: ident.Timestamp(p.UntilUs).Time(),
				Consumer: p.Consumer, Counter: counterChangeOf(p.Record), Unreadable: p.Unreadable, Unread: p.Unread, MayBeBlocked: p.MayBeBlocked,
				Errors: jobErrorsOf(p.Record.Errors),
			})
		}
		return jobs, page.Next, err
	})
}

// paged returns an iterator over the entries of a listing. fetch returns the page after the given cursor and the cursor
// of the next page, which is empty at the end.
func paged[T any](fetch func(after string) (entries []T, next string, err error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for after, more := "", true; more; more = after != "" {
			entries, next, err := fetch(after)
			if err != nil {
				var none T
				yield(none, err)
				return
			}
			for _, e := range entries {
				if !yield(e, nil) {
					return
				}
			}
			after = next
		}
	}
}

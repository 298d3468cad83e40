package client

import (
	"context"
	"iter"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/record"
)

// PeekedJob is a record that a queue has leased or delayed, viewed without claiming it.
type PeekedJob struct {
	record.Record
	// ID is the record's [Job.ID].
	ID string
	// Attempts is the number of deliveries so far.
	Attempts int
	// Until is when the lease expires or the delay ends.
	Until time.Time
	// Consumer names the holder of the lease. It is empty for a delayed record, and for a lease that was granted
	// before the queue moved to its current broker.
	Consumer string
	// Counter is as in [Job].
	Counter *CounterChange `json:",omitempty"`
	// Unreadable says why the broker cannot read the record now, as in an outage of the bucket. If it is not empty, Record
	// and ID are.
	Unreadable string `json:",omitempty"`
}

// Leased returns an iterator over the records that are leased to consumers. The iteration stops after an error.
func (q *Queue) Leased(ctx context.Context) iter.Seq2[PeekedJob, error] { return q.peek(ctx, false) }

// Delayed returns an iterator over the records that wait for a retry or for their delivery time. It omits delayed
// records that the queue has not read yet. The iteration stops after an error.
func (q *Queue) Delayed(ctx context.Context) iter.Seq2[PeekedJob, error] { return q.peek(ctx, true) }

func (q *Queue) peek(ctx context.Context, delayed bool) iter.Seq2[PeekedJob, error] {
	return paged(func(after string) (jobs []PeekedJob, next string, err error) {
		var page quirev1.PeekQueueResponse
		err = q.c.request(ctx, &quirev1.PeekQueueRequest{Topic: q.topic, Queue: q.name, Delayed: delayed, After: after}, &page,
			"listing records of queue "+q.name+" of "+q.topic)
		for _, p := range page.Records {
			jobs = append(jobs, PeekedJob{
				Record: recordOf(p.Record), ID: p.Record.Id, Attempts: int(p.Record.Attempt), Until: ident.Timestamp(p.UntilUs).Time(),
				Consumer: p.Consumer, Counter: counterChangeOf(p.Record), Unreadable: p.Unreadable,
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

package client

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/queue"
)

// DeadReason is the number of a queue's dead letters that have one [DeadLetter.Reason].
type DeadReason struct {
	Reason string
	Count  uint64
	// LastDied is the latest [DeadLetter.Died] among them.
	LastDied time.Time
}

// DeadReasons counts the queue's dead letters by reason, and returns the most frequent reason first. It distinguishes
// the first 1,000 reasons that it finds; other is the number of the remaining dead letters. The broker reads all dead
// letters to count them.
func (q *Queue) DeadReasons(ctx context.Context) (reasons []DeadReason, other uint64, err error) {
	tally, err := q.countReasons(ctx, false, "counting dead letters")
	for _, c := range tally.Counts() {
		reasons = append(reasons, DeadReason{c.Reason, c.Count, c.Latest.Time()})
	}
	return reasons, tally.Other, err
}

// RetryReason is the number of a queue's retrying jobs whose last [JobError] has one reason.
type RetryReason struct {
	Reason string
	Count  uint64
	// LastFailed is the latest [JobError.Time] among them.
	LastFailed time.Time
}

// RetryReasons is like [Queue.DeadReasons] for the jobs that wait for a retry. [Queue.JobsWithReason] lists those of one
// reason. It needs feature level 10.
func (q *Queue) RetryReasons(ctx context.Context) (reasons []RetryReason, other uint64, err error) {
	tally, err := q.countReasons(ctx, true, "counting retries")
	for _, c := range tally.Counts() {
		reasons = append(reasons, RetryReason{c.Reason, c.Count, c.Latest.Time()})
	}
	return reasons, tally.Other, err
}

// countReasons adds up the pages of a count. The tally is empty after an error.
func (q *Queue) countReasons(ctx context.Context, retrying bool, doing string) (tally queue.ReasonTally, _ error) {
	m := &quirev1.CountDeadReasonsRequest{Topic: q.topic, Queue: q.name, Retrying: retrying}
	for more := true; more; more = m.After != "" {
		var page quirev1.CountDeadReasonsResponse
		if err := q.c.request(ctx, m, &page, doing+" of queue "+q.name+" of "+q.topic); err != nil {
			return queue.ReasonTally{}, err
		}
		for _, r := range page.Reasons {
			tally.Add(queue.ReasonCount{Reason: r.Reason, Count: r.Count, Latest: ident.Timestamp(r.LastDiedUs)})
		}
		tally.Other, m.After = tally.Other+page.Other, page.Next
	}
	return tally, nil
}

// RedriveByReason is like [Queue.Redrive] for the dead letters whose reason equals the given one, which may be empty.
// Records that become dead letters during the call are left alone.
//
// It returns the number of redriven dead letters, also after an error. The number omits those whose response was lost.
func (q *Queue) RedriveByReason(ctx context.Context, reason string) (uint64, error) {
	return q.settleByReason(ctx, &quirev1.SettleDeadByReasonRequest{Reason: queue.SanitizeReason(reason), Redrive: true})
}

// RedriveAll is like [Queue.RedriveByReason] for all dead letters.
func (q *Queue) RedriveAll(ctx context.Context) (uint64, error) {
	return q.settleByReason(ctx, &quirev1.SettleDeadByReasonRequest{All: true, Redrive: true})
}

// DiscardByReason is like [Queue.RedriveByReason], but deletes the dead letters.
func (q *Queue) DiscardByReason(ctx context.Context, reason string) (uint64, error) {
	return q.settleByReason(ctx, &quirev1.SettleDeadByReasonRequest{Reason: queue.SanitizeReason(reason)})
}

// DiscardAll is like [Queue.DiscardByReason] for all dead letters.
func (q *Queue) DiscardAll(ctx context.Context) (uint64, error) {
	return q.settleByReason(ctx, &quirev1.SettleDeadByReasonRequest{All: true})
}

func (q *Queue) settleByReason(ctx context.Context, m *quirev1.SettleDeadByReasonRequest) (settled uint64, err error) {
	m.Topic, m.Queue = q.topic, q.name
	for more := true; more && err == nil; more = m.After != "" {
		var page quirev1.SettleDeadByReasonResponse
		err = q.c.request(ctx, m, &page, "redriving or discarding dead letters of queue "+q.name+" of "+q.topic)
		settled, m.After = settled+page.Settled, page.Next
	}
	return settled, err
}

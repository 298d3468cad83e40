package client

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// JobState is the state of a job in one queue.
type JobState string

// The states of a job.
const (
	// JobWaiting means that the job is due, and waits for a consumer or for an earlier job of its key.
	JobWaiting JobState = "waiting"
	// JobDelayed means that the job waits for its delivery time, for a retry or for the end of a snooze.
	JobDelayed JobState = "delayed"
	// JobLeased means that a consumer has the job.
	JobLeased JobState = "leased"
	// JobDead means that the job is a dead letter.
	JobDead JobState = "dead"
	// JobDone means that the queue will not deliver the job: it was acknowledged, canceled, discarded or purged.
	JobDone JobState = "done"
)

var jobStates = map[quirev1.JobResponse_State]JobState{
	quirev1.JobResponse_STATE_WAITING: JobWaiting, quirev1.JobResponse_STATE_DELAYED: JobDelayed, quirev1.JobResponse_STATE_LEASED: JobLeased,
	quirev1.JobResponse_STATE_DEAD: JobDead, quirev1.JobResponse_STATE_DONE: JobDone,
}

// JobStatus is what a queue knows about one job.
type JobStatus struct {
	ID    string
	State JobState
	// Attempts is the number of deliveries so far, without those that ended with a release or snooze. It is 0 for a job
	// that was done before the call.
	Attempts int
	// Due is when a delayed job becomes ready.
	Due time.Time
	// Blocked is set if the job waits for an earlier job of its key, and Unread if the queue has not read it from the
	// topic yet. Paused is set if the queue is paused.
	Blocked, Unread, Paused bool
	// Redriven is as in [Job].
	Redriven bool
	// Consumer names the holder of the lease, if it is known, and LeaseEnds is when the lease expires. Committing is set
	// instead of LeaseEnds while the job's transaction is being committed. A canceled job has them while it
	// keeps its key or its share of max-concurrency.
	Consumer   string
	LeaseEnds  time.Time
	Committing bool
	// Reason is why a dead job has failed. Died and DeadLetter, the ID for [Queue.Redrive], are set once its dead letter
	// is stored.
	Reason     string
	Died       time.Time
	DeadLetter string
	// Canceled is set if the job is done because of a recent [Queue.CancelJob].
	Canceled bool

	// errors is encoded, because a slice would stop programs from comparing the type.
	errors string
}

// JobStatus returns the state of the job with the given ID, which is a [Job.ID] or comes from [Client.ProduceIDs].
//
// It fails with [status.InvalidArgument] if id is malformed, with [status.RecordNotFound] if neither the topic nor the
// queue has such a record, and with [status.ReaderNotFound] if the queue does not exist yet. It needs feature level 9.
func (q *Queue) JobStatus(ctx context.Context, id string) (JobStatus, error) {
	return q.job(ctx, id, quirev1.JobRequest_ACTION_UNSPECIFIED, "reading")
}

// CancelJob finishes a waiting, delayed or leased job, so that this queue does not deliver it again and its transaction
// never commits. It returns once that is durable, and is safe to repeat. The record stays in the topic.
//
// The consumer of a leased job loses its lease: its next request fails with [status.StaleReceipt], and [Queue.Process]
// cancels the handler's context. What the handler has done outside [Job.Tx] is not undone.
//
// Besides the errors of [Queue.JobStatus], it fails with [status.ConditionFailed] and [status.ReasonJobDone] or
// [status.ReasonJobDead] if it is too late, and with [status.LimitReached] if too many unread jobs are canceled.
func (q *Queue) CancelJob(ctx context.Context, id string) (JobStatus, error) {
	return q.job(ctx, id, quirev1.JobRequest_ACTION_CANCEL, "canceling")
}

// RunJob ends the delay, backoff or snooze of a job. In an ordered queue the job still waits for earlier jobs of its key.
// RunJob has no effect on a job that is waiting or leased, and returns the same errors as [Queue.CancelJob].
func (q *Queue) RunJob(ctx context.Context, id string) (JobStatus, error) {
	return q.job(ctx, id, quirev1.JobRequest_ACTION_RUN, "running")
}

func (q *Queue) job(ctx context.Context, id string, action quirev1.JobRequest_Action, verb string) (JobStatus, error) {
	var m quirev1.JobResponse
	err := q.c.request(ctx, &quirev1.JobRequest{Topic: q.topic, Queue: q.name, Id: id, Action: action}, &m, verb+" a job of queue "+q.name+" of "+q.topic)
	if err != nil {
		return JobStatus{}, err
	}
	return JobStatus{
		ID: m.Id, State: jobStates[m.State], Attempts: int(m.Attempts), Due: ident.Timestamp(m.DueUs).Time(),
		Blocked: m.Blocked, Unread: m.Unread, Paused: m.Paused, Redriven: m.Redriven,
		Consumer: m.Consumer, LeaseEnds: ident.Timestamp(m.LeaseEndsUs).Time(), Committing: m.Committing,
		Reason: m.Reason, Died: ident.Timestamp(m.DiedUs).Time(), DeadLetter: m.DeadLetter, Canceled: m.Canceled,
		errors: encodeErrors(m.Errors),
	}, nil
}

package jobs

import (
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// Job is one attempt at a job whose arguments have the type T. It must not be used after its handler has returned.
type Job[T any] struct {
	Args T
	Info
}

// Info is the part of a [Job] that does not depend on its type.
type Info struct {
	Topic, Queue string
	// ID identifies the job, and is the same in every attempt. Pass it as an idempotency key to other systems.
	ID string
	// Attempt starts at 1. MaxAttempts is the queue's limit, or 0 if it has none or the broker is too old to report it.
	Attempt, MaxAttempts int
	// LastAttempt is set if a failure makes the job a dead letter.
	LastAttempt bool
	// Record has the job's key, headers, times and encoded arguments.
	Record record.Record
	// Tx collects writes that are applied exactly once if the handler returns nil, and discarded otherwise.
	Tx *client.Tx
	// FailureTx collects writes that are applied exactly once if this attempt fails or is snoozed, and discarded otherwise.
	FailureTx *client.Tx
}

// Reject returns an error with which a handler makes its job a dead letter at once. The text of cause is the reason.
func Reject(cause error) error { return client.Reject(cause) }

// RetryAfter returns an error with which a handler fails its attempt because of cause, and names the earliest time for the
// next one, for example from a Retry-After header. The queue's backoff applies if it is longer.
func RetryAfter(delay time.Duration, cause error) error { return client.RetryAfter(delay, cause) }

// Snooze returns an error with which a handler postpones its job without using an attempt.
func Snooze(delay time.Duration) error { return client.Snooze(delay) }

// ErrRetryLater can be returned or wrapped by a handler after a failure that every job would have, such as an outage of a
// database. The worker keeps the job, pauses for up to 5 seconds and calls the handler again. That uses no attempt.
var ErrRetryLater = client.ErrRetryLater

package client

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/quirelog/quire/status"
)

// ErrReject can be returned or wrapped by a [Queue.Process] handler to dead-letter the record immediately,
// without further attempts.
var ErrReject = errors.New("record rejected")

// Reject returns an error that has the effect of [ErrReject], but only the text of cause.
func Reject(cause error) error { return &rejectError{cmp.Or(cause, ErrReject)} }

type rejectError struct{ cause error }

func (e *rejectError) Error() string   { return reasonOf(e.cause) }
func (e *rejectError) Unwrap() []error { return []error{ErrReject, e.cause} }

// RetryAfter returns an error with which a [Queue.Process] handler fails its attempt because of cause, and names the
// earliest time for the next one. The queue's backoff applies if it is longer. The error may be wrapped.
func RetryAfter(delay time.Duration, cause error) error {
	return &retryAfterError{max(delay, time.Millisecond), cmp.Or(cause, errors.New("retry after "+delay.String()))}
}

type retryAfterError struct {
	delay time.Duration
	cause error
}

func (e *retryAfterError) Error() string { return reasonOf(e.cause) }
func (e *retryAfterError) Unwrap() error { return e.cause }

// ErrRetryLater can be returned or wrapped by a handler of [Queue.Process] or [Group.Process] to report a failure that
// is not the record's fault, such as an outage of a database. The worker keeps the record, pauses for up to 5 seconds and
// calls the handler again. That uses no attempt, and has no limit.
//
// The errors of a [Client] that mean a quota, overload, an outage, a full disk or full key memory have the same effect.
var ErrRetryLater = errors.New("retry later")

// ErrHandlerTimeout is wrapped by the error of a handler that has exceeded [ProcessTimeout] or [MemberTimeout], and by the
// [context.Cause] of its context.
var ErrHandlerTimeout = errors.New("the handler timed out")

// errWorkerStopped is the result for a record that the worker did not finish, through no fault of the record.
var errWorkerStopped = errors.New("the worker stopped")

// reasonOf returns the text that the queue stores for a failure. It leaves out the code of a Quire error, as the clients in
// other languages do.
func reasonOf(err error) string {
	if e, ok := err.(*status.Error); ok {
		return e.Message
	}
	return err.Error()
}

// isWaitError reports whether err is a failure that is not the record's fault, so that the worker should wait.
func isWaitError(err error) bool {
	if err == nil {
		return false
	}
	_, snoozes := errors.AsType[*SnoozeError](err)
	if _, namesDelay := errors.AsType[*retryAfterError](err); snoozes || namesDelay || errors.Is(err, ErrReject) {
		return false
	}
	if errors.Is(err, ErrRetryLater) {
		return true
	}
	switch status.CodeOf(err) {
	case status.Timeout:
		// The handler's own deadline is no sign of an outage: it may have been waiting for a record that never comes.
		_, disconnected := errors.AsType[*noConnectionError](err)
		return disconnected || !status.IsPermanent(err) && !errors.Is(err, context.DeadlineExceeded)
	case status.Quota, status.Overloaded, status.Unavailable, status.NoQuorum, status.Unknown, status.DiskFull,
		status.LimitReached, status.RangeMoved, status.StoreFailed:
		return !status.IsPermanent(err)
	}
	return false
}

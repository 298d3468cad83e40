package client

import (
	"context"
	"errors"

	"github.com/quirelog/quire/status"
)

// ErrClosed is wrapped by the errors of calls on a closed [Client], [Producer], [Subscription] or [Member], or
// on a client whose embedded broker is closed. Test for it with errors.Is.
var ErrClosed = errors.New("closed")

func closedError(what string) error {
	return &status.Error{Code: status.Canceled, Message: "the " + what + " is closed", Err: ErrClosed}
}

func invalid(format string, args ...any) error {
	return status.New(status.InvalidArgument, format, args...)
}

// brokenError reports a connection failure to a request. It is never returned to users directly: either the
// request is retried, or the error is converted to a status error.
type brokenError struct {
	cause error
	// sent indicates that the broker may have received the whole request.
	sent bool
}

func (e *brokenError) Error() string { return "connection lost: " + e.cause.Error() }

func (e *brokenError) Unwrap() error { return e.cause }

// asBroken returns the *brokenError in err's chain, if any.
func asBroken(err error) (*brokenError, bool) {
	return errors.AsType[*brokenError](err)
}

// isAmbiguous reports whether a request that failed with err may have taken effect: its response was lost, or
// the broker does not know the outcome either.
func isAmbiguous(err error) bool {
	if broken, is := asBroken(err); is {
		return broken.sent
	}
	code := status.CodeOf(err)
	return code == status.Unknown || code == status.NoQuorum
}

// movedError is the broker's rejection of a batch because the topic's key ranges have changed. The producer
// must split the batch at the new boundaries and resend it.
type movedError struct {
	err  *status.Error
	cuts []uint64
	// generation is set if the cause is that the topic has gained partitions.
	generation uint32
}

// generationOf returns the generation of the movedError in err's chain, or 0.
func generationOf(err error) uint32 {
	if moved, ok := errors.AsType[*movedError](err); ok {
		return moved.generation
	}
	return 0
}

func (e *movedError) Error() string { return e.err.Error() }

func (e *movedError) Unwrap() error { return e.err }

// outcome converts a *brokenError to a user-facing error: status.Unknown for a write that was sent, and
// status.Unavailable otherwise. Other errors are returned unchanged.
func outcome(err error, write bool) error {
	broken, is := asBroken(err)
	switch {
	case !is:
		return err
	case broken.sent && write:
		return unknown("request was sent but got no response", broken.cause)
	default:
		return asStatus(status.Unavailable, broken.cause)
	}
}

func unknown(what string, cause error) error {
	return &status.Error{Code: status.Unknown, Message: what + ": " + cause.Error(), Err: cause}
}

// afterUnknown converts err to status.Unknown. It is used when an earlier attempt of the same write got no
// response and so may have been applied. Nil, Unknown and NoQuorum errors are returned unchanged.
func afterUnknown(err error) error {
	if code := status.CodeOf(err); err == nil || code == status.Unknown || code == status.NoQuorum {
		return err
	}
	return unknown("an earlier attempt got no response, and the retry failed", err)
}

// explainTimeout converts a timeout that occurred while brokers were rejecting the request into
// status.NoQuorum, because the rejection is the real cause. The last attempt may have taken effect.
func explainTimeout(err, refusal error) error {
	var late, last *status.Error
	if !errors.As(err, &late) || !errors.As(refusal, &last) || last.Code == status.Unknown {
		return err
	}
	explained := &status.Error{Code: status.NoQuorum, Message: late.Message + ": " + last.Message, Err: late.Err}
	if last.Reason == status.ReasonReadOnly {
		explained.Code, explained.Reason = late.Code, last.Reason // no replica is missing
	}
	return explained
}

// explainReadTimeout is like explainTimeout for a request that only reads or claims records. If the broker's rejection
// was caused by a bucket, no replica is missing, so the code stays status.Unavailable.
func explainReadTimeout(err, refusal error) error {
	err = explainTimeout(err, refusal)
	reason := status.ReasonOf(refusal)
	fromBucket := reason == status.ReasonBucketUnavailable || reason == status.ReasonQueueBucketUnavailable
	if e, ok := errors.AsType[*status.Error](err); ok && fromBucket {
		return &status.Error{Code: status.Unavailable, Message: e.Message, Err: e.Err, Reason: reason}
	}
	return err
}

// contextError returns the error for an operation interrupted by ctx. It wraps context.Canceled or
// context.DeadlineExceeded.
func contextError(ctx context.Context, doing string) error {
	code, what := status.Canceled, "canceled"
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		code, what = status.Timeout, "timed out"
	}
	return &status.Error{Code: code, Message: what + " while " + doing, Err: ctx.Err()}
}

// asStatus wraps err in a *status.Error with the given code, unless err is nil or already has a code.
func asStatus(code status.Code, err error) error {
	var e *status.Error
	if err == nil || errors.As(err, &e) {
		return err
	}
	return &status.Error{Code: code, Message: err.Error(), Err: err}
}

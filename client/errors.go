package client

import (
	"context"
	"errors"

	"github.com/quirelog/quire/status"
)

// ErrClosed is in the chain of the errors of calls on a closed [Client],
// [Producer], [Subscription] or [Member], and on a client whose embedded broker is closed.
var ErrClosed = errors.New("closed")

func closedError(what string) error {
	return &status.Error{Code: status.Canceled, Message: "the " + what + " is closed", Err: ErrClosed}
}

func invalid(format string, args ...any) error {
	return status.New(status.InvalidArgument, format, args...)
}

// brokenError is why a connection ended. It never reaches users as it is: a
// request that was not sent is tried again, another becomes unknownOutcome.
type brokenError struct {
	cause error
	// sent says that the broker may have the whole request.
	sent bool
}

func (e *brokenError) Error() string { return "the connection broke: " + e.cause.Error() }

func (e *brokenError) Unwrap() error { return e.cause }

// asBroken gives the *brokenError in err's chain, if there is one.
func asBroken(err error) (*brokenError, bool) {
	return errors.AsType[*brokenError](err)
}

// doubtful says whether a request that ended with err may have had an effect: it
// has no answer, or the broker does not know either.
func doubtful(err error) bool {
	if broken, is := asBroken(err); is {
		return broken.sent
	}
	code := status.CodeOf(err)
	return code == status.Unknown || code == status.NoQuorum
}

// movedError refuses a batch because it has to be cut otherwise.
type movedError struct {
	err  *status.Error
	cuts []uint64
}

func (e *movedError) Error() string { return e.err.Error() }

func (e *movedError) Unwrap() error { return e.err }

// outcome is what a caller is told of err, which may be a *brokenError.
func outcome(err error, write bool) error {
	broken, is := asBroken(err)
	switch {
	case !is:
		return err
	case broken.sent && write:
		return unknown("no answer to a request that was sent", broken.cause)
	default:
		return asStatus(status.Unavailable, broken.cause)
	}
}

func unknown(what string, cause error) error {
	return &status.Error{Code: status.Unknown, Message: what + ": " + cause.Error(), Err: cause}
}

// afterUnknown is what a caller is told of err if an earlier try of the same
// write had no answer: whatever became of this one, that may have been made. What
// says so itself stays, with its cause.
func afterUnknown(err error) error {
	if code := status.CodeOf(err); err == nil || code == status.Unknown || code == status.NoQuorum {
		return err
	}
	return unknown("no answer to a request that was sent, and then", err)
}

// starved is what a caller is told whose time ended with err while brokers refused to
// serve: that, and not the time, is the cause. The last try may have had an effect.
func starved(err, refusal error) error {
	var late, last *status.Error
	if !errors.As(err, &late) || !errors.As(refusal, &last) || last.Code == status.Unknown {
		return err
	}
	return &status.Error{Code: status.NoQuorum, Message: late.Message + ": " + last.Message, Err: late.Err}
}

// contextError says that ctx ended while the client did what is said. It
// keeps context.Canceled or context.DeadlineExceeded in its chain.
func contextError(ctx context.Context, doing string) error {
	code, what := status.Canceled, "canceled"
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		code, what = status.Timeout, "timed out"
	}
	return &status.Error{Code: code, Message: what + " while " + doing, Err: ctx.Err()}
}

// asStatus gives every error that leaves the package its code.
func asStatus(code status.Code, err error) error {
	var e *status.Error
	if err == nil || errors.As(err, &e) {
		return err
	}
	return &status.Error{Code: code, Message: err.Error(), Err: err}
}

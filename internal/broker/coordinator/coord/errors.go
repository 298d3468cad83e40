package coord

import (
	"context"
	"errors"

	"github.com/quirelog/quire/internal/state/ownership"
	"github.com/quirelog/quire/status"
)

// ErrNotCoordinator means that this broker is not, or is no longer, the coordinator.
var ErrNotCoordinator = ownership.ErrNotOwner

// ErrDeleted closes the session of a deleted group or queue.
var ErrDeleted = status.New(status.Unavailable, "the group or queue was deleted while the request was in progress")

// ErrUnexpectedRequest rejects a request that no correct client or broker sends.
var ErrUnexpectedRequest = status.New(status.ProtocolViolation, "unexpected request type for a coordinator")

// Canceled returns the error of a request whose context has ended before it had any effect.
func Canceled(ctx context.Context) error {
	return status.New(status.Canceled, "the request was canceled: %w", ctx.Err())
}

// Unavailable converts an error with an unknown outcome to Unavailable, so that the request is retried. Use it only for
// steps that precede the write of a transaction, when the request cannot have had an effect yet.
func Unavailable(err error) error {
	if IsAmbiguous(err) {
		return status.New(status.Unavailable, "the state store is unavailable: %s", err.Error())
	}
	return err
}

// IsAmbiguous reports whether the operation that returned err may have been applied.
func IsAmbiguous(err error) bool {
	return err != nil && status.Lookup(status.CodeOf(err)).Outcome == status.MaybeApplied
}

// IsPermanent reports whether err is an error that a retry cannot fix.
func IsPermanent(err error) bool {
	return err != nil && !status.Lookup(status.CodeOf(err)).Retryable
}

// MessageOf returns the text of err without its status code.
func MessageOf(err error) string {
	if coded, ok := errors.AsType[*status.Error](err); ok {
		return coded.Message
	}
	return err.Error()
}

package wire

import (
	"context"
	"errors"
	"math"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// maxErrorMessage limits the text of an Error message in bytes. The text may quote long client input.
const maxErrorMessage = 4 << 10

// ErrorMessage converts a non-nil error to its wire form. Context errors map to status.Canceled and
// status.Timeout, and other errors without a code to status.Internal.
func ErrorMessage(err error) *quirev1.Error {
	e := asStatus(err)
	text := e.Message
	if len(text) > maxErrorMessage {
		text = text[:maxErrorMessage] + "…"
	}
	// The text may quote arbitrary client bytes, and protobuf libraries in other languages reject invalid
	// UTF-8.
	return &quirev1.Error{
		Code: string(e.Code), Message: strings.ToValidUTF8(text, "\uFFFD"), RetryAfterMs: uint64(e.RetryAfter.Milliseconds()), Permanent: e.Permanent,
		Reason: string(e.Reason),
	}
}

func asStatus(err error) *status.Error {
	var e *status.Error
	switch {
	case errors.As(err, &e):
		return e
	case errors.Is(err, context.Canceled):
		return status.New(status.Canceled, "the request was canceled")
	case errors.Is(err, context.DeadlineExceeded):
		return status.New(status.Timeout, "the request timed out")
	}
	return &status.Error{Code: status.Internal, Message: err.Error(), Err: err}
}

// StatusError converts an error from its wire form. An unknown code is preserved, and a missing code becomes
// status.Internal.
func StatusError(m *quirev1.Error) *status.Error {
	code := status.Code(m.GetCode())
	if code == "" {
		code = status.Internal
	}
	text := m.GetMessage()
	if text == "" {
		text = status.Lookup(code).Description()
	}
	retryAfter := time.Duration(min(m.GetRetryAfterMs(), math.MaxUint32)) * time.Millisecond
	return &status.Error{
		Code: code, Message: text, RetryAfter: retryAfter, Permanent: m.GetPermanent(), Reason: ReceivedReason(m.GetReason(), code, text),
	}
}

package status_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/quirelog/quire/status"
)

func TestNewDoesNotRepeatCodeOfCause(t *testing.T) {
	cause := status.New(status.StoreFailed, "a write failed")
	err := status.New(status.StoreFailed, "the broker stopped: %w", cause)
	if got, want := err.Error(), "the broker stopped: a write failed (store_failed)"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
	if !errors.Is(err, cause) || errors.Unwrap(err) != error(cause) {
		t.Error("error does not wrap its cause")
	}
}

func TestWrappingKeepsReasonOnlyWithSameCode(t *testing.T) {
	cause := status.NewReason(status.ReasonBucketUnavailable, "the bucket is down")
	for _, tc := range []struct {
		err  error
		want status.Reason
	}{
		{cause, status.ReasonBucketUnavailable},
		{fmt.Errorf("read: %w", cause), status.ReasonBucketUnavailable},
		{status.New(status.Unavailable, "read: %w", cause), status.ReasonBucketUnavailable},
		{status.NewReason(status.ReasonQueueReadFailed, "claim: %w", cause), status.ReasonQueueReadFailed},
		{status.New(status.Unknown, "write: %w", cause), ""},
		{nil, ""},
	} {
		if got := status.ReasonOf(tc.err); got != tc.want {
			t.Errorf("%v has the reason %q, want %q", tc.err, got, tc.want)
		}
	}
}

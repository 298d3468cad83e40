package status_test

import (
	"errors"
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

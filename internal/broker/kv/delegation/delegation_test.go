package delegation

import (
	"io"
	"testing"

	"github.com/quirelog/quire/status"
)

func TestOnlyTransactionThatWasNotStartedMayRunAgain(t *testing.T) {
	for _, err := range []error{nil, errNoServer, status.New(status.Unavailable, "not sent"), status.New(status.Overloaded, "not started")} {
		if got := unconfirmed(err); got != nil {
			t.Errorf("after %v: got %v, want the sender to run the transaction", err, got)
		}
	}
	for _, err := range []error{
		status.New(status.Timeout, "too slow"), status.New(status.Canceled, "client left"), status.New(status.Unknown, "connection lost"), io.ErrUnexpectedEOF,
	} {
		if got := unconfirmed(err); status.CodeOf(got) != status.Unknown {
			t.Errorf("after %v: got %v, want an unknown outcome", err, got)
		}
	}
}

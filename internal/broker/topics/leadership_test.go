package topics

import (
	"context"
	"testing"

	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

func TestWaitEndedByShutdownIsRetryableAndNamesItsCause(t *testing.T) {
	for _, cause := range []error{leader.ErrNoLeader, status.New(status.Unavailable, "the broker is shutting down"), nil} {
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(cause)
		if err := WaitError(ctx); cause != nil && err != cause || cause == nil && status.CodeOf(err) != status.Canceled {
			t.Errorf("WaitError = %v for the cause %v", err, cause)
		}
	}
}

package daemon

import (
	"context"
	"time"

	"github.com/quirelog/quire/status"
)

// ExitTimeout limits a whole shutdown, including DrainTimeout.
const ExitTimeout = 15 * time.Second

// abortTimeout is how long a stopping daemon waits for the requests that it has aborted after DrainTimeout.
const abortTimeout = time.Second

// Run opens the broker and serves it until ctx is canceled or the store or a listener fails. It returns nil
// only after a clean shutdown, when no acknowledged data needs recovery.
//
// A system call on a hung disk cannot be interrupted. If the shutdown takes longer than ExitTimeout, Run therefore
// abandons it and returns an error, and the caller must exit the process. That is as safe as a crash.
func Run(ctx context.Context, cfg Config) error {
	stopping, beginStop := context.WithCancel(ctx)
	defer beginStop()
	result := make(chan error, 1)
	go func() {
		defer beginStop()
		result <- runUntilStopped(ctx, cfg, beginStop)
	}()
	<-stopping.Done()
	select {
	case err := <-result:
		return err
	case <-time.After(ExitTimeout):
		return status.New(status.StoreFailed,
			"the broker did not shut down within %v, probably because its disk hangs; the next start recovers as after a crash", ExitTimeout)
	}
}

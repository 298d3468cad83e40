package archive

import (
	"cmp"
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/status"
)

// Without a cut, a backup copies the state of groups and queues before the topics. If a transaction commits in between, the
// backup has its effects but not the acknowledgement of its input, which is then delivered again after a restore. Pausing
// transactions during the backup's second pass prevents that.

// PauseFunc pauses a cluster's transactions for the duration d, or resumes them if d is 0. It returns the number of
// unfinished transactions, and an activity token that changes whenever a transaction may have started.
type PauseFunc func(ctx context.Context, d time.Duration) (unfinished uint64, activity string, err error)

const (
	// pauseLease is how long transactions stay paused if the backup dies. It is renewed every pauseRenewal.
	pauseLease   = 15 * time.Second
	pauseRenewal = 2 * time.Second
	// drainTimeout limits the wait for transactions in flight to finish. Their number is polled every drainInterval.
	drainTimeout  = 30 * time.Second
	drainInterval = 50 * time.Millisecond
)

// around pauses transactions, waits for those in flight to finish, calls pass, and resumes transactions. It fails if a
// transaction may have started while pass ran. If pause is nil, it only calls pass.
func (pause PauseFunc) around(ctx context.Context, pass func(context.Context) error) error {
	if pause == nil {
		return pass(ctx)
	}
	defer func() {
		resuming, cancel := context.WithTimeout(context.WithoutCancel(ctx), pauseRenewal)
		defer cancel()
		_, _, _ = pause(resuming, 0) // otherwise the pause lapses
	}()
	before, err := pause.drain(ctx)
	if err != nil {
		return err
	}
	passing, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- pass(passing) }()
	for {
		select {
		case err := <-done:
			if err != nil {
				return err
			}
			return pause.renew(ctx, before)
		case <-time.After(pauseRenewal):
		}
		if err := pause.renew(ctx, before); err != nil {
			cancel()
			<-done
			return err
		}
	}
}

// drain pauses transactions and waits until all have finished.
func (pause PauseFunc) drain(ctx context.Context) (activity string, err error) {
	for began := time.Now(); ; tasks.Pause(ctx, drainInterval) {
		unfinished, activity, err := pause(ctx, pauseLease)
		if err = cmp.Or(err, ctx.Err()); err != nil || unfinished == 0 {
			return activity, err
		}
		if time.Since(began) > drainTimeout {
			return "", status.New(status.Overloaded, "%d transactions have not finished within %v, so no backup was taken: "+
				"`quire cluster status` names the topic that they wait for", unfinished, drainTimeout)
		}
	}
}

// renew extends the pause, and returns an error if it was interrupted.
func (pause PauseFunc) renew(ctx context.Context, before string) error {
	_, activity, err := pause(ctx, pauseLease)
	if err == nil && activity != before {
		return status.New(status.ConditionFailed,
			"a failover or a delay interrupted the pause of transactions, so no backup was taken: run the command again")
	}
	return err
}

package bench

import (
	"context"
	"errors"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/jobs"
	"github.com/quirelog/quire/status"
)

// errDrained is the cause with which the typed workers are stopped after the last record.
var errDrained = errors.New("all records were delivered")

// workTyped is like Work, but each worker is a jobs.Worker that runs Batch handlers at a time, with the two timeouts that a
// deployed worker has. The records are not JSON, so the codec passes their bytes on. The time includes the workers' stop, which
// waits for the last acknowledgements.
func (l *QueueLoad) workTyped(ctx context.Context, clients []*client.Client, topic string) (time.Duration, error) {
	records := jobs.Define[[]byte](topic, readerName).WithCodec(
		func(args any) ([]byte, error) { return args.([]byte), nil },
		func(payload []byte, args any) error { *args.(*[]byte) = payload; return nil })
	total := l.Ledger.Acked()
	running, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	handle := func(_ context.Context, job *jobs.Job[[]byte]) error {
		id, _, err := recognize(l.Content, l.Ledger, job.Record.Key, job.Args)
		l.mu.Lock()
		defer l.mu.Unlock()
		if err == nil {
			err = l.markDelivered(id)
		}
		if err != nil {
			stop(err)
		} else if l.nDelivered == total {
			stop(errDrained)
		}
		return nil
	}
	return l.runWorkers(ctx, func(_ context.Context, worker int) error {
		w := &jobs.Worker{ShutdownTimeout: stallTimeout}
		jobs.Handle(w, records, handle, jobs.Limits{Concurrency: l.Batch, Timeout: time.Minute})
		if worker == 0 {
			if l.Duration > 0 {
				defer time.AfterFunc(l.Duration, func() { stop(errDrained) }).Stop()
			}
			go l.watchForStall(running, stop)
		}
		if err := w.Run(running, clients[worker%len(clients)]); err != nil {
			stop(err)
		}
		if err := context.Cause(running); !errors.Is(err, errDrained) {
			return err
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.nAcked, l.over = l.nDelivered, time.Now() // the final check of the depth confirms the count
		return nil
	})
}

// watchForStall calls fail if no record is delivered for stallTimeout, until ctx is done.
func (l *QueueLoad) watchForStall(ctx context.Context, fail context.CancelCauseFunc) {
	for before := uint64(0); ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(stallTimeout):
		}
		l.mu.Lock()
		delivered := l.nDelivered
		l.mu.Unlock()
		if delivered == before {
			fail(status.New(status.Unavailable, "the queue delivered no records for %s", stallTimeout))
		}
		before = delivered
	}
}

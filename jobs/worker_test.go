package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/jobs"
	"github.com/quirelog/quire/quiretest"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// fixture is a broker with one mail to ada, and a worker without handlers.
type fixture struct {
	*quiretest.Broker
	t *testing.T
	c *client.Client
	w *jobs.Worker
}

func testWorker(t *testing.T, test func(*testing.T, *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{Broker: quiretest.New(t), t: t, w: &jobs.Worker{Logger: slog.New(slog.DiscardHandler)}}
		f.c = f.Client()
		f.CreateTopic(Mails.Topic, client.TopicConfig{})
		f.CreateTopic(Receipts.Topic, client.TopicConfig{})
		f.must(Mails.Enqueue(t.Context(), f.c, Mail{To: "ada"}))
		test(t, f)
	})
}

func (f *fixture) must(_ any, err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) drain() { f.t.Helper(); f.must(nil, f.w.Drain(f.t.Context(), f.c)) }

func TestMiddlewareRunsInOrderAndOnlyForValidPayloads(t *testing.T) {
	testWorker(t, func(t *testing.T, f *fixture) {
		f.must(f.c.Produce(t.Context(), Mails.Topic, record.Record{Value: []byte(`{"to":7}`)}))
		var trace []string
		for _, name := range []string{"outer", "inner"} {
			f.w.Middleware = append(f.w.Middleware, func(ctx context.Context, _ *jobs.Info, next func(context.Context) error) error {
				trace = append(trace, name)
				defer func() { trace = append(trace, "/"+name) }()
				return next(ctx)
			})
		}
		f.w.OnFailure = func(_ context.Context, job *jobs.Info, _ error) {
			trace = append(trace, fmt.Sprint("dead=", job.LastAttempt))
		}
		jobs.Handle(f.w, Mails, func(_ context.Context, job *jobs.Job[Mail]) error { trace = append(trace, job.Args.To); return nil }, jobs.Limits{})
		f.drain()
		if want := []string{"outer", "inner", "ada", "/inner", "/outer", "dead=true"}; !slices.Equal(trace, want) {
			t.Errorf("calls are %q, want %q", trace, want)
		}
		<-time.After(time.Second) // dead letters are stored in the background
		dead, err := client.Collect(f.c.Queue(Mails.Topic, Mails.Queue).DeadLetters(t.Context()))
		if len(dead) != 1 || dead[0].Attempts != 1 || dead[0].Reason != `invalid payload: field "to": expected string, got number` {
			t.Errorf("dead letters are %+v, %v", dead, err)
		}
	})
}

func TestLastAttemptCommitsFailureAndDrainFollowsIt(t *testing.T) {
	testWorker(t, func(t *testing.T, f *fixture) {
		f.must(f.c.Queue(Mails.Topic, Mails.Queue).Alter(t.Context(), map[string]string{"max-attempts": "3", "backoff": "10m"}))
		var receipts []string
		jobs.Handle(f.w, Receipts, func(_ context.Context, job *jobs.Job[Receipt]) error {
			receipts = append(receipts, job.Args.To)
			return nil
		}, jobs.Limits{})
		jobs.Handle(f.w, Mails, func(_ context.Context, job *jobs.Job[Mail]) error {
			if Receipts.EnqueueIn(job.Tx, Receipt{To: "success"}); job.LastAttempt {
				Receipts.EnqueueIn(job.FailureTx, Receipt{To: fmt.Sprintf("failed %d of %d", job.Attempt, job.MaxAttempts)})
			}
			return errors.New("status 500")
		}, jobs.Limits{})
		for range 3 {
			f.Advance(time.Hour)
			f.drain()
		}
		if want := []string{"failed 3 of 3"}; !slices.Equal(receipts, want) {
			t.Errorf("receipts are %q, want %q", receipts, want)
		}
	})
}

func TestQueuesShareShutdownDeadline(t *testing.T) {
	testWorker(t, func(t *testing.T, f *fixture) {
		f.must(Receipts.Enqueue(t.Context(), f.c, Receipt{}))
		f.w.ShutdownTimeout = 10 * time.Second
		jobs.Handle(f.w, Mails, func(ctx context.Context, _ *jobs.Job[Mail]) error { <-ctx.Done(); return nil }, jobs.Limits{})
		jobs.Handle(f.w, Receipts, func(ctx context.Context, _ *jobs.Job[Receipt]) error { <-ctx.Done(); return nil }, jobs.Limits{})
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		began := time.Now()
		if err := f.w.Run(ctx, f.c); err != nil || time.Since(began).Truncate(time.Second) != 15*time.Second {
			t.Errorf("Run = %v after %v", err, time.Since(began))
		}
		for _, q := range []*client.Queue{f.c.Queue(Mails.Topic, Mails.Queue), f.c.Queue(Receipts.Topic, Receipts.Queue)} {
			if claimed, err := q.Claim(t.Context(), 1); len(claimed) != 1 || claimed[0].Attempt != 1 {
				t.Errorf("Claim = %+v, %v; want a job at attempt 1", claimed, err)
			}
		}
	})
}

func TestFailingQueueStopsWorker(t *testing.T) {
	testWorker(t, func(t *testing.T, f *fixture) {
		jobs.Handle(f.w, Mails, send, jobs.Limits{})
		jobs.Handle(f.w, jobs.Define[Mail]("missing", "q"), send, jobs.Limits{})
		if err := f.w.Run(t.Context(), f.c); status.CodeOf(err) != status.TopicNotFound || !strings.HasPrefix(err.Error(), "queue q of missing") {
			t.Errorf("Run = %v", err)
		}
	})
}

func TestInvalidWorkerIsRejected(t *testing.T) {
	testWorker(t, func(t *testing.T, f *fixture) {
		for want, setUp := range map[string]func(*jobs.Worker){
			"no handler": func(*jobs.Worker) {},
			"is nil":     func(w *jobs.Worker) { jobs.Handle(w, Mails, nil, jobs.Limits{}) },
			"two handlers": func(w *jobs.Worker) {
				jobs.Handle(w, Mails, send, jobs.Limits{})
				jobs.Handle(w, Mails, send, jobs.Limits{})
			},
			"got -1": func(w *jobs.Worker) { jobs.Handle(w, Mails, send, jobs.Limits{Concurrency: -1}) },
			"lease":  func(w *jobs.Worker) { jobs.Handle(w, Mails, send, jobs.Limits{Lease: time.Millisecond}) },
		} {
			w := new(jobs.Worker)
			setUp(w)
			if err := w.Run(t.Context(), f.c); status.CodeOf(err) != status.InvalidArgument || !strings.Contains(err.Error(), want) {
				t.Errorf("Run = %v, want %q", err, want)
			}
		}
	})
}

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// duration is a time.Duration that JSON holds as text.
type duration struct{ time.Duration }

func (d *duration) UnmarshalText(text []byte) (err error) {
	d.Duration, err = time.ParseDuration(string(text))
	return err
}

// loop is a running Queue.Process or Group.Process whose handler blocks until the runner finishes its record.
type loop struct {
	stop    context.CancelFunc
	started chan *handlerCall
	// done is closed when Process has returned err.
	done chan struct{}
	err  error

	mu    sync.Mutex
	calls map[string]*handlerCall // the latest for each value
	waits []status.Code
	// failures holds the calls of the failure hook, and trace the notes of the middleware.
	failures []failure
	trace    []string
}

// failure is one call of a loop's failure hook.
type failure struct {
	Value   string `json:"value"`
	Attempt int    `json:"attempt"`
	Message string `json:"message"`
}

// handlerCall is one call of a loop's handler.
type handlerCall struct {
	Value       string `json:"value"`
	ID          string `json:"id"`
	Attempt     int    `json:"attempt"`
	MaxAttempts int    `json:"max_attempts"`
	LastAttempt bool   `json:"last_attempt"`
	Args        *mail  `json:"args"`

	canceled      <-chan struct{}
	tx, failureTx *client.Tx
	finish        chan *command
}

// handlerResult returns the handler's result for the command finish.
func handlerResult(cmd *command) error {
	switch cmd.Outcome {
	case "fail":
		return errors.New(cmp.Or(cmd.Message, "failed"))
	case "reject":
		return client.Reject(errors.New("rejected"))
	case "retry_later":
		return client.ErrRetryLater
	case "snooze":
		return client.Snooze(cmp.Or(cmd.Delay, &duration{time.Hour}).Duration)
	case "overloaded":
		return fmt.Errorf("failed: %w", status.New(status.Overloaded, "busy"))
	case "panic":
		panic("boom")
	}
	return nil
}

func openLoop(c *client.Client, cmd *command) *loop {
	const maxUnreadCalls = 100
	ctx, stop := context.WithCancel(context.Background())
	l := &loop{stop: stop, started: make(chan *handlerCall, maxUnreadCalls), done: make(chan struct{}), calls: map[string]*handlerCall{}}
	go func() {
		defer close(l.done)
		switch cmd.Kind {
		case "group_process":
			l.err = l.processGroup(ctx, c.Group(cmd.Topic, "g"), cmd)
		case "jobs":
			l.err = l.runTyped(ctx, c, cmd)
		default:
			l.err = l.processQueue(ctx, c.Queue(cmd.Topic, "q"), cmd)
		}
	}()
	return l
}

func (l *loop) processQueue(ctx context.Context, q *client.Queue, cmd *command) error {
	opts := []client.ProcessOption{
		client.ClaimConsumer(cmd.Consumer), client.ProcessOnWait(l.noteWait), client.ProcessWorkers(max(cmd.Concurrency, 1)),
		client.ProcessOnFailure(func(_ context.Context, job client.Job, err error) { l.noteFailure(string(job.Value), job.Attempt, err) }),
		client.ProcessTimeout(cmd.Timeout.Duration), client.ProcessShutdownTimeout(cmd.ShutdownTimeout.Duration),
	}
	if cmd.Lease.Duration > 0 {
		opts = append(opts, client.ClaimLease(cmd.Lease.Duration))
	}
	return q.Process(ctx, func(ctx context.Context, job client.Job) error {
		return l.handle(ctx, &handlerCall{
			Value: string(job.Value), ID: job.ID, Attempt: job.Attempt, MaxAttempts: job.MaxAttempts, LastAttempt: job.LastAttempt,
			tx: job.Tx, failureTx: job.FailureTx,
		})
	}, opts...)
}

func (l *loop) processGroup(ctx context.Context, g *client.Group, cmd *command) error {
	opts := []client.MemberOption{
		client.MemberName(cmd.Member), client.MemberOnWait(l.noteWait),
		client.MemberTimeout(cmd.Timeout.Duration), client.MemberShutdownTimeout(cmd.ShutdownTimeout.Duration),
	}
	if cmd.DeadLetters != "" {
		opts = append(opts, client.OnFailure(func(_ context.Context, rec client.GroupRecord, err error) error {
			rec.Tx.Append(cmd.DeadLetters, record.Record{Value: rec.Value, Headers: []record.Header{{Key: "reason", Value: []byte(err.Error())}}})
			return nil
		}))
	}
	return g.Process(ctx, func(ctx context.Context, rec client.GroupRecord) error {
		return l.handle(ctx, &handlerCall{Value: string(rec.Value), tx: rec.Tx})
	}, opts...)
}

func (l *loop) handle(ctx context.Context, call *handlerCall) error {
	call.canceled, call.finish = ctx.Done(), make(chan *command, 1)
	l.mu.Lock()
	l.calls[call.Value] = call
	l.mu.Unlock()
	l.started <- call
	return handlerResult(<-call.finish)
}

func (l *loop) noteFailure(value string, attempt int, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failures = append(l.failures, failure{value, attempt, err.Error()})
}

func (l *loop) noteWait(err error) {
	code := status.CodeOf(err)
	if errors.Is(err, client.ErrRetryLater) {
		code = "retry_later"
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waits = append(l.waits, code)
}

func (l *loop) execute(cmd *command) (any, error) {
	l.mu.Lock()
	call, waits := l.calls[cmd.Value], slices.Clone(l.waits)
	failures, trace := append([]failure{}, l.failures...), append([]string{}, l.trace...) // never null in JSON
	l.mu.Unlock()
	switch cmd.Op {
	case "next":
		return l.next(cmd.Count)
	case "close":
		return nil, l.close()
	case "waits":
		return waits, nil
	case "failures":
		return failures, nil
	case "trace":
		return trace, nil
	case "effects":
		tx := call.tx
		if cmd.Failure {
			tx = call.failureTx
		}
		for _, e := range cmd.Effects {
			tx.Append(e.Append, record.Record{Value: []byte(e.Value)})
		}
	case "enqueue_in":
		mailsOf(cmd.ToTopic).EnqueueIn(call.tx, cmd.Args)
	case "finish":
		call.finish <- cmd
	case "lease_lost":
		<-call.canceled
	default:
		return nil, fmt.Errorf("the Go driver has no command %q", cmd.Op)
	}
	return nil, nil
}

func (l *loop) next(count int) (calls []*handlerCall, err error) {
	for len(calls) < count {
		select {
		case call := <-l.started:
			calls = append(calls, call)
		case <-l.done:
			return calls, l.err
		}
	}
	return calls, nil
}

func (l *loop) close() error {
	l.stop()
	<-l.done
	return l.err
}

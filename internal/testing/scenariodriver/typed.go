package main

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/jobs"
	"github.com/quirelog/quire/record"
)

// mail is the type of the scenarios' typed jobs.
type mail struct {
	To     string `json:"to"`
	Copies int    `json:"copies"`
}

func mailsOf(topic string) jobs.Definition[mail] { return jobs.Define[mail](topic, "q") }

func enqueue(c *client.Client, cmd *command) (any, error) {
	var opts []jobs.Option
	if cmd.Key != "" {
		opts = append(opts, jobs.Key(cmd.Key))
	}
	if cmd.Delay != nil {
		opts = append(opts, jobs.Delay(cmd.Delay.Duration))
	}
	if cmd.MessageID != "" {
		opts = append(opts, jobs.MessageID(cmd.MessageID))
	}
	job, err := mailsOf(cmd.Topic).Enqueue(context.Background(), c, cmd.Args, opts...)
	return map[string]any{"id": job.ID, "duplicate": job.Duplicate}, err
}

func (l *loop) runTyped(ctx context.Context, c *client.Client, cmd *command) error {
	w := &jobs.Worker{
		Name: cmd.Consumer, ShutdownTimeout: cmd.ShutdownTimeout.Duration, OnWait: l.noteWait,
		Middleware: []jobs.Middleware{l.tracing("outer"), l.tracing("inner")},
		OnFailure: func(_ context.Context, job *jobs.Info, err error) {
			var args mail
			_ = json.Unmarshal(job.Record.Value, &args) // an invalid payload has no value
			l.noteFailure(args.To, job.Attempt, err)
			if topic, ok := strings.CutPrefix(err.Error(), "report to "); ok {
				job.FailureTx.Append(topic, record.Record{Value: []byte("reported")})
			}
		},
	}
	topics := cmd.Topics
	if len(topics) == 0 {
		topics = []string{cmd.Topic}
	}
	for _, topic := range topics {
		jobs.Handle(w, mailsOf(topic), func(ctx context.Context, job *jobs.Job[mail]) error {
			return l.handle(ctx, &handlerCall{
				Value: job.Args.To, ID: job.ID, Attempt: job.Attempt, MaxAttempts: job.MaxAttempts, LastAttempt: job.LastAttempt,
				Args: &job.Args, tx: job.Tx, failureTx: job.FailureTx,
			})
		}, jobs.Limits{Concurrency: cmd.Concurrency, Timeout: cmd.Timeout.Duration, Lease: cmd.Lease.Duration})
	}
	return w.Run(ctx, c)
}

// tracing returns a middleware that notes its calls in the loop's trace.
func (l *loop) tracing(name string) jobs.Middleware {
	note := func(text string) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.trace = append(l.trace, text)
	}
	return func(ctx context.Context, _ *jobs.Info, next func(context.Context) error) error {
		note(name + " before")
		defer note(name + " after")
		return next(ctx)
	}
}

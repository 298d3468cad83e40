package otelquire

import (
	"context"
	"errors"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/jobs"
	"github.com/quirelog/quire/record"
)

// Trace returns an option for enqueueing a job that has the effect of [Tracer.Inject].
func (t *Tracer) Trace(ctx context.Context) jobs.Option {
	return func(rec *record.Record) { *rec = t.Inject(ctx, *rec) }
}

// Middleware runs each handler of a [jobs.Worker] in a consumer span, which has the job's queue, ID and attempt. A snooze does
// not count as an error. A nil provider selects the global one.
func Middleware(provider trace.TracerProvider) jobs.Middleware {
	return func(ctx context.Context, job *jobs.Info, next func(context.Context) error) error {
		ctx, span := New(provider, job.Topic).StartProcess(ctx, &job.Record)
		defer span.End()
		span.SetAttributes(
			attribute.String("messaging.destination.subscription.name", job.Queue),
			attribute.String("messaging.message.id", job.ID),
			attribute.Int("messaging.quire.attempt", job.Attempt))
		err := next(ctx)
		if _, snoozed := errors.AsType[*client.SnoozeError](err); snoozed {
			return err
		}
		return recordError(span, err)
	}
}

// Package otelquire connects Quire's Go client to OpenTelemetry. It is a separate module, so that programs without
// tracing do not depend on OpenTelemetry.
//
// With package jobs, pass [Tracer.Trace] when you enqueue, and give the worker [Middleware]. Otherwise, a producer calls
// [Tracer.Inject] on each record, and a consumer wraps its handler with [Tracer.Jobs] or [Tracer.GroupRecords], or calls
// [Tracer.StartProcess]. The consumer's span links to the producer's instead of becoming its child, because a record may be
// processed days later, and more than once.
package otelquire

import (
	"context"
	"slices"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// Tracer creates the spans for the records of one topic. It is safe for concurrent use.
type Tracer struct {
	tracer     trace.Tracer
	topic      string
	attributes trace.SpanStartOption
}

// New returns a Tracer for a topic. A nil provider selects the global one.
func New(provider trace.TracerProvider, topic string) *Tracer {
	if provider == nil {
		provider = otel.GetTracerProvider()
	}
	return &Tracer{
		tracer: provider.Tracer("github.com/quirelog/quire/clients/otelquire"),
		topic:  topic,
		attributes: trace.WithAttributes(
			attribute.String("messaging.system", "quire"), attribute.String("messaging.destination.name", topic)),
	}
}

// Inject records a producer span in ctx, and returns rec with that span's context in its headers. A record that
// already has a traceparent is returned unchanged. The headers of the argument are not modified.
func (t *Tracer) Inject(ctx context.Context, rec record.Record) record.Record {
	c := carrier(slices.Clip(rec.Headers))
	if c.Get(record.TraceParent) != "" {
		return rec
	}
	ctx, span := t.tracer.Start(ctx, "create "+t.topic, trace.WithSpanKind(trace.SpanKindProducer), t.attributes)
	span.End()
	propagation.TraceContext{}.Inject(ctx, &c)
	rec.Headers = c
	return rec
}

// StartProcess starts a consumer span that links to the record's producer span. The caller must end it.
func (t *Tracer) StartProcess(ctx context.Context, rec *record.Record) (context.Context, trace.Span) {
	options := []trace.SpanStartOption{trace.WithSpanKind(trace.SpanKindConsumer), t.attributes}
	c := carrier(rec.Headers)
	if link := trace.LinkFromContext(propagation.TraceContext{}.Extract(context.Background(), &c)); link.SpanContext.IsValid() {
		options = append(options, trace.WithLinks(link))
	}
	return t.tracer.Start(ctx, "process "+t.topic, options...)
}

// Jobs returns a handler for [client.Queue.Process] that runs handle in a consumer span.
func (t *Tracer) Jobs(handle func(context.Context, client.Job) error) func(context.Context, client.Job) error {
	return func(ctx context.Context, job client.Job) error {
		ctx, span := t.StartProcess(ctx, &job.Record)
		defer span.End()
		return recordError(span, handle(ctx, job))
	}
}

// GroupRecords returns a handler for [client.Group.Process] that runs handle in a consumer span.
func (t *Tracer) GroupRecords(handle func(context.Context, client.GroupRecord) error) func(context.Context, client.GroupRecord) error {
	return func(ctx context.Context, rec client.GroupRecord) error {
		ctx, span := t.StartProcess(ctx, &rec.Record)
		defer span.End()
		return recordError(span, handle(ctx, rec))
	}
}

func recordError(span trace.Span, err error) error {
	if err != nil {
		span.RecordError(err)
		span.SetStatus(codes.Error, err.Error())
	}
	return err
}

// carrier implements propagation.TextMapCarrier. If a header repeats, the last value wins.
type carrier []record.Header

func (c *carrier) Get(key string) string {
	for _, h := range slices.Backward(*c) {
		if h.Key == key {
			return string(h.Value)
		}
	}
	return ""
}

func (c *carrier) Set(key, value string) {
	*c = append(*c, record.Header{Key: key, Value: []byte(value)})
}

func (c *carrier) Keys() []string {
	keys := make([]string, len(*c))
	for i, h := range *c {
		keys[i] = h.Key
	}
	return keys
}

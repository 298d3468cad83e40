package otelquire_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/clients/otelquire"
	"github.com/quirelog/quire/quiretest"
	"github.com/quirelog/quire/record"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestContextSurvivesDelayDeadLetterAndRedrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		spans := tracetest.NewSpanRecorder()
		provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans))
		tracer := otelquire.New(provider, "orders")
		broker := quiretest.New(t)
		broker.CreateTopic("orders", client.TopicConfig{})
		c := broker.Client()

		ctx, request := provider.Tracer("test").Start(t.Context(), "request")
		_, err := c.Produce(ctx, "orders", tracer.Inject(ctx, record.Record{Value: []byte("a"), NotBefore: time.Now().Add(time.Hour)}))
		must(t, err)

		queue := c.Queue("orders", "q")
		processOne := func(result error) {
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			must(t, queue.Process(ctx, tracer.Jobs(func(context.Context, client.Job) error { stop(); return result })))
		}
		processOne(client.ErrReject)
		for dead, err := range queue.DeadLetters(t.Context()) {
			must(t, err)
			must(t, queue.Redrive(t.Context(), dead.ID))
		}
		processOne(nil)
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		must(t, c.Group("orders", "g").Process(ctx, tracer.GroupRecords(func(context.Context, client.GroupRecord) error { stop(); return nil })))

		ended := spans.Ended()
		if len(ended) != 4 {
			t.Fatalf("got %d spans, want one producer and three consumer spans", len(ended))
		}
		if ended[0].Parent().SpanID() != request.SpanContext().SpanID() {
			t.Error("the producer span is not a child of the caller's span")
		}
		for i, s := range ended[1:] {
			if links := s.Links(); len(links) != 1 || links[0].SpanContext.SpanID() != ended[0].SpanContext().SpanID() {
				t.Errorf("consumer span %d has links %v, want one to the producer span", i, links)
			}
			if failed := s.Status().Code == codes.Error; failed != (i == 0) {
				t.Errorf("consumer span %d has status %v", i, s.Status())
			}
		}
	})
}

func TestInjectKeepsExistingContext(t *testing.T) {
	rec := record.Record{Headers: []record.Header{{Key: record.TraceParent, Value: []byte("own")}}}
	got := otelquire.New(sdktrace.NewTracerProvider(), "orders").Inject(t.Context(), rec)
	if len(got.Headers) != 1 || string(got.Headers[0].Value) != "own" {
		t.Errorf("headers are %q, want the record's own", got.Headers)
	}
}

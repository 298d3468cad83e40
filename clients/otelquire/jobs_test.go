package otelquire_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/clients/otelquire"
	"github.com/quirelog/quire/jobs"
	"github.com/quirelog/quire/quiretest"
)

func TestMiddlewareLinksEachAttemptToEnqueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		spans := tracetest.NewSpanRecorder()
		provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans))
		broker, mails := quiretest.New(t), jobs.Define[string]("mails", "sender")
		broker.CreateTopic(mails.Topic, client.TopicConfig{})
		job, err := mails.Enqueue(t.Context(), broker.Client(), "ada", otelquire.New(provider, mails.Topic).Trace(t.Context()))
		must(t, err)

		results := []error{errors.New("status 500"), jobs.Snooze(time.Second), nil}
		for _, result := range results {
			w := &jobs.Worker{Middleware: []jobs.Middleware{otelquire.Middleware(provider)}}
			jobs.Handle(w, mails, func(context.Context, *jobs.Job[string]) error { return result }, jobs.Limits{})
			must(t, w.Drain(t.Context(), broker.Client()))
			<-time.After(5 * time.Second)
		}

		ended := spans.Ended()
		if len(ended) != 1+len(results) {
			t.Fatalf("got %d spans, want one for the producer and one for each attempt", len(ended))
		}
		for i, s := range ended[1:] {
			if links := s.Links(); len(links) != 1 || links[0].SpanContext.SpanID() != ended[0].SpanContext().SpanID() {
				t.Errorf("consumer span %d has links %v, want one to the producer span", i, links)
			}
			if failed := s.Status().Code == codes.Error; failed != (i == 0) {
				t.Errorf("consumer span %d has status %v", i, s.Status())
			}
			if !slices.Contains(s.Attributes(), attribute.String("messaging.message.id", job.ID)) {
				t.Errorf("consumer span %d lacks the job's ID: %v", i, s.Attributes())
			}
		}
	})
}

package jobs_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/jobs"
	"github.com/quirelog/quire/quiretest"
	"github.com/quirelog/quire/record"
)

// BenchmarkWorker measures an empty handler with JSON arguments, including the work of an in-memory broker.
func BenchmarkWorker(b *testing.B) {
	broker := quiretest.New(b)
	broker.CreateTopic(Mails.Topic, client.TopicConfig{})
	for recs := range slices.Chunk(slices.Repeat([]record.Record{{Value: []byte(`{"to":"ada"}`)}}, b.N), 1000) {
		if _, err := broker.Client().Produce(b.Context(), Mails.Topic, recs...); err != nil {
			b.Fatal(err)
		}
	}
	w := &jobs.Worker{ShutdownTimeout: time.Minute}
	jobs.Handle(w, Mails, func(context.Context, *jobs.Job[Mail]) error { return nil }, jobs.Limits{Concurrency: 100, Timeout: time.Minute})
	b.ReportAllocs()
	b.ResetTimer()
	if err := w.Drain(b.Context(), broker.Client()); err != nil {
		b.Fatal(err)
	}
}

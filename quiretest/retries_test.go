package quiretest_test

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/quiretest"
	"github.com/quirelog/quire/record"
)

func TestWorkerRetriesAfterShortBackoffAndJobKeepsErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := quiretest.New(t)
		broker.CreateTopic("mails", client.TopicConfig{})
		q := broker.Client().Queue("mails", "sender")
		ids, err := broker.Client().ProduceIDs(t.Context(), "mails", record.Record{Value: []byte("hello")})
		if err == nil {
			_, err = q.Alter(t.Context(), map[string]string{"backoff": "100ms", "max-attempts": "3"})
		}
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 900*time.Millisecond) // the worker's own delay starts at a second
		defer cancel()
		fail := func(_ context.Context, job client.Job) error { return fmt.Errorf("failure %d", job.Attempt) }
		if err := q.Process(ctx, fail, client.ProcessLogger(slog.New(slog.DiscardHandler))); err != nil {
			t.Fatal(err)
		}
		job, err := q.JobStatus(t.Context(), ids[0])
		errors := job.Errors()
		if err != nil || job.State != client.JobDead || len(errors) != 3 {
			t.Fatalf("the job is %s, with the errors %v: %v", job.State, errors, err)
		}
		if e := errors[1]; e.Attempt != 2 || e.Reason != "failure 2" || e.Consumer == "" || e.Time.Sub(errors[0].Time) < 100*time.Millisecond {
			t.Errorf("errors = %v", errors)
		}
	})
}

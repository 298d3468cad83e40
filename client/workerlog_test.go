package client_test

import (
	"bytes"
	"context"
	"errors"
	"log"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

func TestLostLeasesAreLoggedUpToALimit(t *testing.T) {
	defer log.SetOutput(log.Writer())
	for jobs, want := range map[int]int{1: 1, 20: 10} {
		var logged bytes.Buffer
		log.SetOutput(&logged) // the default handler of slog writes here
		testGroup(t, jobs, func(t *testing.T, f *groupFixture) {
			q, ids := f.queueWithOneAttempt(), make(chan string, jobs)
			err := q.Process(stopAfter(t, time.Minute), func(ctx context.Context, job client.Job) error {
				ids <- job.ID
				if err := q.Reject(ctx, job.Receipt); err != nil {
					t.Error(err)
				}
				<-ctx.Done()
				return nil
			}, client.ProcessWorkers(jobs))
			text := logged.String()
			if got := strings.Count(text, "lost its lease"); err != nil || got != want || jobs == 1 && !strings.Contains(text, <-ids) {
				t.Errorf("Process = %v after %d lost leases, want %d warnings with job IDs in:\n%s", err, jobs, want, text)
			}
		})
	}
}

func wantLogged(t *testing.T, logged *bytes.Buffer, counts map[string]int) {
	t.Helper()
	for text, want := range counts {
		if got := strings.Count(logged.String(), text); got != want {
			t.Errorf("the log has %q %d times, want %d:\n%s", text, got, want, logged)
		}
	}
}

func TestEachKindOfFailureIsLogged(t *testing.T) {
	testGroup(t, 6, func(t *testing.T, f *groupFixture) {
		var logged bytes.Buffer
		err := f.Client().Queue("orders", "q").Process(t.Context(), func(ctx context.Context, job client.Job) error {
			switch string(job.Value) {
			case "0":
				return errors.New("\x1b[2Jstatus 500\nlevel=INFO" + strings.Repeat("x", 1<<20))
			case "1":
				panic("no total")
			case "2":
				<-ctx.Done()
			case "3":
				job.Tx.Append("orders", record.Record{Key: make([]byte, record.MaxKey+1)})
			case "4":
				return client.Reject(errors.New("no address"))
			case "5":
				return client.Snooze(time.Hour)
			}
			return nil
		}, client.ProcessUntilIdle(), client.ProcessTimeout(200*time.Millisecond), client.ProcessLogger(slog.New(slog.NewTextHandler(&logged, nil))))
		if err != nil || logged.Len() > 10_000 {
			t.Fatalf("Process = %v, with a log of %d bytes", err, logged.Len())
		}
		wantLogged(t, &logged, map[string]int{
			"\n": 5, "topic=orders queue=q job=": 5, "\x1b": 0, "status 500": 1, "no total": 1, "stack=": 1, "timed out after 200ms": 1, "effect 1": 1,
			"dead letter": 1, "level=ERROR": 2,
		})
	})
}

func TestFloodOfFailuresIsLimitedAndCounted(t *testing.T) {
	testGroup(t, 101, func(t *testing.T, f *groupFixture) {
		var logged bytes.Buffer
		_ = f.Client().Queue("orders", "q").Process(t.Context(), func(_ context.Context, job client.Job) error {
			if string(job.Value) == "100" {
				return client.Reject(errors.New("no address"))
			}
			return client.RetryAfter(time.Hour, errors.New("status 500"))
		}, client.ProcessUntilIdle(), client.ProcessLogger(slog.New(slog.NewTextHandler(&logged, nil))))
		wantLogged(t, &logged, map[string]int{"status 500": 10, "too many messages": 1, "dropped=90": 1, "no address": 1})
	})
}

func TestGroupLogsFailures(t *testing.T) {
	testGroup(t, 3, func(t *testing.T, f *groupFixture) {
		var logged bytes.Buffer
		logger := client.MemberLogger(slog.New(slog.NewTextHandler(&logged, nil)))
		_ = f.group.Process(t.Context(), func(context.Context, client.GroupRecord) error { panic("no total") }, logger)
		_ = f.group.Process(t.Context(), func(_ context.Context, rec client.GroupRecord) error {
			rec.Tx.Append("missing", rec.Record)
			return nil
		}, logger)
		_ = f.group.Process(stopAfter(t, time.Minute), func(context.Context, client.GroupRecord) error { return errors.New("status 500") },
			logger, client.OnFailure(func(context.Context, client.GroupRecord, error) error { return nil }))
		wantLogged(t, &logged, map[string]int{"group=billing": 5, "no total": 1, "transaction was rejected": 1, "status 500": 3})
	})
}

package client_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// handlerAborts maps the start of the expected error to a function that ends a handler without a usable result.
var handlerAborts = map[string]func() error{
	"handler panicked: no total (at handlerpanic_test.go:":    func() error { panic("no total") },
	"handler called runtime.Goexit (at handlerpanic_test.go:": func() error { runtime.Goexit(); return nil },

	"handler returned a nil *fs.PathError as its error":                 func() error { return (*fs.PathError)(nil) },
	"handler returned an error of type *fmt.wrapError that panics":      func() error { return fmt.Errorf("open: %w", (*fs.PathError)(nil)) },
	"handler returned an error of type *client.rejectError that panics": func() error { return client.Reject(brokenIsError{errors.New("x")}) },
}

type brokenIsError struct{ error }

func (brokenIsError) Is(error) bool { panic("broken") }

func (f *groupFixture) wantRecords(topic string, n uint64) {
	f.t.Helper()
	if d, err := f.Client().Admin().DescribeTopic(f.t.Context(), topic); err != nil || d.Records() != n {
		f.t.Errorf("%s has %d records, want %d: %v", topic, d.Records(), n, err)
	}
}

func TestQueueHandlerPanicFailsOnlyItsJob(t *testing.T) {
	for want, abort := range handlerAborts {
		testGroup(t, 10, func(t *testing.T, f *groupFixture) {
			f.CreateTopic("effects", client.TopicConfig{})
			q := f.Client().Queue("orders", "q")
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
			defer cancel()
			err := q.Process(ctx, func(_ context.Context, job client.Job) error {
				job.Tx.Append("effects", record.Record{Value: job.Value})
				if string(job.Value) == "3" {
					return abort()
				}
				return nil
			}, client.ProcessWorkers(2))
			if err != nil {
				t.Fatal(err)
			}
			dead, err := client.Collect(q.DeadLetters(t.Context()))
			if err != nil || len(dead) != 1 || !strings.Contains(dead[0].Reason, want) {
				t.Errorf("dead letters are %+v, %v; want one with the reason %q", dead, err, want)
			}
			f.wantRecords("effects", 9)
		})
	}
}

func TestGroupHandlerPanicCommitsEarlierRecords(t *testing.T) {
	for want, abort := range handlerAborts {
		testGroup(t, 10, func(t *testing.T, f *groupFixture) {
			f.CreateTopic("effects", client.TopicConfig{})
			err := f.group.Process(t.Context(), func(_ context.Context, rec client.GroupRecord) error {
				rec.Tx.Append("effects", record.Record{Value: rec.Value})
				if string(rec.Value) == "6" {
					return abort()
				}
				return nil
			})
			if err == nil || !strings.HasPrefix(err.Error(), want) {
				t.Errorf("Process = %v, want %q", err, want)
			}
			f.wantLag(4)
			f.wantRecords("effects", 6)
		})
	}
}

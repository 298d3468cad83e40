package client_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/testing/testscale"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

var quiet = client.ProcessLogger(slog.New(slog.DiscardHandler))

func (f *groupFixture) queueWith(settings map[string]string) *client.Queue {
	q := f.Client().Queue("orders", "q")
	if _, err := q.Alter(f.t.Context(), settings); err != nil {
		f.t.Fatal(err)
	}
	return q
}

// valuesIn returns the sorted values of a topic.
func (f *groupFixture) valuesIn(topic string) (values []string) {
	got, err := f.Client().Fetch(f.t.Context(), topic, client.FromStart())
	if err != nil {
		f.t.Fatal(err)
	}
	for _, rec := range got.Records {
		values = append(values, string(rec.Value))
	}
	slices.Sort(values)
	return values
}

func TestStopsOfBusyWorkersCostNoJob(t *testing.T) {
	const workers, jobsPerStop = 8, 40
	stops := testscale.Pick(25, 1000)
	testGroup(t, jobsPerStop, func(t *testing.T, f *groupFixture) {
		q, produced := f.queueWithOneAttempt(), jobsPerStop
		runs := make([]atomic.Int32, (stops+1)*jobsPerStop)
		run := func(job client.Job) int {
			i, _ := strconv.Atoi(string(job.Value))
			runs[i].Add(1)
			return i
		}
		for i := range stops {
			f.produce(produced, produced+jobsPerStop)
			produced += jobsPerStop
			ctx, stop := context.WithCancel(t.Context())
			var left atomic.Int32
			left.Store(int32(1 + 7*i%jobsPerStop))
			err := q.Process(ctx, func(_ context.Context, job client.Job) error {
				<-time.After(time.Duration(run(job)%3) * time.Millisecond) // whole milliseconds, so that the stop races with claims
				if left.Add(-1) == 0 {
					go stop()
				}
				return nil
			}, client.ProcessWorkers(workers))
			stop()
			if d, describeErr := q.Describe(t.Context()); err != nil || describeErr != nil || d.InFlight > 0 {
				t.Fatalf("stop %d left %d jobs leased (errors %v, %v)", i, d.InFlight, err, describeErr)
			}
		}
		_ = q.Process(t.Context(), func(_ context.Context, job client.Job) error { run(job); return nil },
			client.ProcessWorkers(100), client.ProcessUntilIdle())
		f.wantQueue(q, 0, 0)
		for i := range runs {
			if n := runs[i].Load(); n != 1 {
				t.Fatalf("job %d ran %d times", i, n)
			}
		}
	})
}

func TestIdleWorkerStopsAtOnce(t *testing.T) {
	testGroup(t, 1, func(t *testing.T, f *groupFixture) {
		const stopAt = 3 * time.Second
		began := time.Now()
		err := f.queueWithOneAttempt().Process(stopAfter(t, stopAt), func(context.Context, client.Job) error { return nil })
		if took := time.Since(began) - stopAt; err != nil || took > 200*time.Millisecond {
			t.Errorf("Process = %v, %v after the stop", err, took)
		}
	})
}

func TestSetupErrorUsesNoAttempt(t *testing.T) {
	testGroup(t, 10, func(t *testing.T, f *groupFixture) {
		q := f.queueWithOneAttempt()
		process := func() error {
			return q.Process(t.Context(), func(_ context.Context, job client.Job) error {
				job.Tx.Append("effects", record.Record{Value: job.Value})
				job.FailureTx.Append("orders", record.Record{})
				return nil
			}, client.ProcessWorkers(4), client.ProcessUntilIdle(), quiet)
		}
		for range 3 {
			if err := process(); status.CodeOf(err) != status.TopicNotFound {
				t.Fatalf("Process = %v without the topic", err)
			}
		}
		f.CreateTopic("effects", client.TopicConfig{})
		if err := process(); err != nil {
			t.Fatal(err)
		}
		f.wantQueue(q, 0, 0)
		f.wantRecords("effects", 10)
		f.wantRecords("orders", 10)
	})
}

func TestRetryDelay(t *testing.T) {
	failed := errors.New("status 500")
	for _, tt := range []struct {
		backoff string
		err     error
		want    time.Duration
	}{
		{"0", failed, time.Second},
		{"100ms", failed, 100 * time.Millisecond},
		{"100ms", fmt.Errorf("send: %w", client.RetryAfter(5*time.Second, client.ErrRetryLater)), 5 * time.Second},
	} {
		testGroup(t, 1, func(t *testing.T, f *groupFixture) {
			var calls []time.Time
			q := f.queueWith(map[string]string{"backoff": tt.backoff, "max-attempts": "2"})
			_ = q.Process(stopAfter(t, 10*time.Second), func(context.Context, client.Job) error {
				calls = append(calls, time.Now())
				return tt.err
			}, quiet)
			if len(calls) != 2 || calls[1].Sub(calls[0]) < tt.want || calls[1].Sub(calls[0]) > tt.want*3/2 {
				t.Errorf("with the backoff %s and the error %q, the handler ran at %v; want a delay of %v", tt.backoff, tt.err, calls, tt.want)
			}
		})
	}
}

func TestFailureTxCommitsWithEachKindOfFailure(t *testing.T) {
	results := map[string]func(client.Job) error{
		"0": func(client.Job) error { return nil },
		"1": func(client.Job) error { return errors.New("status 500") },
		"2": func(client.Job) error { return client.ErrReject },
		"3": func(client.Job) error { return client.Snooze(time.Hour) },
		"4": func(client.Job) error { panic("no total") },
		"5": func(client.Job) error { <-time.After(10 * time.Second); return nil },
		"6": func(job client.Job) error { job.Tx.Fail(errors.New("cannot encode")); return nil },
	}
	testGroup(t, len(results), func(t *testing.T, f *groupFixture) {
		f.CreateTopic("effects", client.TopicConfig{})
		note := func(tx *client.Tx, job client.Job, text string) {
			tx.Append("effects", record.Record{Value: fmt.Appendf(nil, "%s %s", job.Value, text)})
		}
		q := f.queueWithOneAttempt()
		err := q.Process(stopAfter(t, 20*time.Second), func(_ context.Context, job client.Job) error {
			note(job.Tx, job, "done")
			note(job.FailureTx, job, "failed")
			return results[string(job.Value)](job)
		}, client.ProcessTimeout(time.Second), quiet, client.ProcessOnFailure(func(_ context.Context, job client.Job, _ error) {
			note(job.FailureTx, job, fmt.Sprint("last=", job.LastAttempt))
			if string(job.Value) == "2" {
				panic("in the hook")
			}
		}))
		want := []string{
			"0 done", "1 failed", "1 last=true", "2 failed", "2 last=true", "3 failed", "4 failed", "4 last=true", "5 failed", "5 last=true",
			"6 failed", "6 last=true",
		}
		if got := f.valuesIn("effects"); err != nil || !slices.Equal(got, want) {
			t.Errorf("Process = %v with the effects %q, want %q", err, got, want)
		}
		f.wantQueue(q, 1, 5)
	})
}

func TestFailureTxForMissingTopicStopsWorkerAndKeepsJob(t *testing.T) {
	testGroup(t, 1, func(t *testing.T, f *groupFixture) {
		q := f.queueWithOneAttempt()
		err := q.Process(stopAfter(t, 5*time.Second), func(_ context.Context, job client.Job) error {
			job.FailureTx.Append("missing", job.Record)
			return errors.New("status 500")
		}, quiet)
		if jobs, _ := q.Claim(t.Context(), 1); status.CodeOf(err) != status.TopicNotFound || len(jobs) != 1 || jobs[0].Attempt != 1 {
			t.Errorf("Process = %v and left the jobs %+v", err, jobs)
		}
	})
}

func TestCanceledJobStopsBeforeNextOneStarts(t *testing.T) {
	testGroup(t, 2, func(t *testing.T, f *groupFixture) {
		q := f.queueWith(map[string]string{"max-concurrency": "1"})
		var mu sync.Mutex
		var events []string
		began := time.Now()
		noteBy := func(event string, limit time.Duration) {
			mu.Lock()
			defer mu.Unlock()
			if events = append(events, event); time.Since(began) > limit {
				t.Errorf("%s after %v", event, time.Since(began))
			}
		}
		_ = q.Process(stopAfter(t, time.Minute), func(ctx context.Context, job client.Job) error {
			if string(job.Value) == "1" {
				noteBy("next started", 6*time.Second)
				return nil
			}
			if _, err := q.CancelJob(t.Context(), job.ID); err != nil {
				t.Error(err)
			}
			<-ctx.Done()
			noteBy("canceled", 1500*time.Millisecond)
			<-time.After(3 * time.Second)
			noteBy("returned", time.Minute)
			return ctx.Err()
		}, client.ProcessWorkers(2), quiet, client.ProcessOnFailure(func(context.Context, client.Job, error) { noteBy("hook", time.Minute) }))
		if want := []string{"canceled", "returned", "next started"}; !slices.Equal(events, want) {
			t.Errorf("events are %q, want %q", events, want)
		}
	})
}

func TestNextJobSeesEffectsOfPreviousOne(t *testing.T) {
	testGroup(t, 30, func(t *testing.T, f *groupFixture) {
		f.CreateTopic("status", client.TopicConfig{Type: client.TopicCache})
		cache, key, handled := f.Client().Cache("status"), []byte("seen"), 0
		err := f.queueWithOneAttempt().Process(t.Context(), func(ctx context.Context, job client.Job) error {
			item, _, err := cache.Get(ctx, key)
			if len(item.Value) != handled {
				t.Errorf("job %d sees the effects of %d jobs", handled, len(item.Value))
			}
			handled++
			job.Tx.Put("status", key, append(item.Value, 'x'))
			return err
		}, client.ProcessUntilIdle())
		if err != nil || handled != 30 {
			t.Errorf("Process = %v after %d jobs", err, handled)
		}
	})
}

func TestClaimingAheadKeepsConcurrencyAndKeyOrder(t *testing.T) {
	const workers = 4
	testGroup(t, 100, func(t *testing.T, f *groupFixture) {
		var mu sync.Mutex
		running, last := map[string]bool{}, map[string]int{}
		q := f.queueWith(map[string]string{"order": "key"})
		err := q.Process(t.Context(), func(_ context.Context, job client.Job) error {
			key := string(job.Key)
			i, _ := strconv.Atoi(string(job.Value))
			mu.Lock()
			if running[key] || len(running) == workers || i < last[key] {
				t.Errorf("job %d of %s started after job %d, while %v were running", i, key, last[key], running)
			}
			running[key], last[key] = true, i
			mu.Unlock()
			<-time.After(time.Duration(i%7) * 500 * time.Microsecond)
			mu.Lock()
			defer mu.Unlock()
			delete(running, key)
			return nil
		}, client.ProcessWorkers(workers), client.ProcessUntilIdle())
		if f.wantQueue(q, 0, 0); err != nil {
			t.Error(err)
		}
	})
}

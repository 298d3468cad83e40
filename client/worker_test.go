package client_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// queueWithOneAttempt returns a queue in which any attempt that is used up shows as a dead letter.
func (f *groupFixture) queueWithOneAttempt() *client.Queue {
	q := f.Client().Queue("orders", "q")
	if _, err := q.Alter(f.t.Context(), map[string]string{"max-attempts": "1"}); err != nil {
		f.t.Fatal(err)
	}
	return q
}

func (f *groupFixture) wantQueue(q *client.Queue, depth, dead uint64) {
	f.t.Helper()
	if d, err := q.Describe(f.t.Context()); err != nil || d.Depth != depth || d.Dead != dead {
		f.t.Errorf("queue has depth %d and %d dead letters (error %v), want %d and %d", d.Depth, d.Dead, err, depth, dead)
	}
}

// stopAfter returns a context that is canceled after d, and has no deadline.
func stopAfter(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	time.AfterFunc(d, cancel)
	return ctx
}

func TestTimedOutJobIsNeverAcknowledged(t *testing.T) {
	for name, overrun := range map[string]func(context.Context){
		"returns nil when canceled": func(ctx context.Context) { <-ctx.Done() },
		"ignores its context":       func(context.Context) { <-time.After(30 * time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			testGroup(t, 3, func(t *testing.T, f *groupFixture) {
				f.CreateTopic("effects", client.TopicConfig{})
				q := f.queueWithOneAttempt()
				err := q.Process(stopAfter(t, time.Minute), func(ctx context.Context, job client.Job) error {
					if string(job.Value) == "0" {
						overrun(ctx)
						if !errors.Is(context.Cause(ctx), client.ErrHandlerTimeout) {
							t.Errorf("the context's cause is %v", context.Cause(ctx))
						}
					}
					job.Tx.Append("effects", record.Record{Value: job.Value})
					return nil
				}, client.ProcessTimeout(5*time.Second))
				dead, _ := client.Collect(q.DeadLetters(t.Context()))
				if err != nil || len(dead) != 1 || dead[0].Reason != "the handler timed out after 5s" {
					t.Errorf("Process = %v with the dead letters %+v", err, dead)
				}
				f.wantRecords("effects", 2)
			})
		})
	}
}

func TestOnlyErrorsOfJobUseAttempts(t *testing.T) {
	ownDeadline := &status.Error{Code: status.Timeout, Err: context.DeadlineExceeded}
	for err, dead := range map[error]uint64{
		client.ErrRetryLater: 0,
		fmt.Errorf("charge: %w", status.New(status.Quota, "full")): 0,
		status.New(status.DiskFull, "full"):                        0,
		status.New(status.LimitReached, "key memory"):              0,
		status.NewPermanent(status.LimitReached, "ranges"):         1,
		status.New(status.RecordTooLarge, "large"):                 1,
		errors.Join(client.ErrReject, client.ErrRetryLater):        1,
		ownDeadline: 1,
	} {
		testGroup(t, 1, func(t *testing.T, f *groupFixture) {
			q, recovery := f.queueWithOneAttempt(), time.Now().Add(time.Minute)
			_ = q.Process(stopAfter(t, 70*time.Second), func(context.Context, client.Job) error {
				if time.Now().Before(recovery) {
					return err
				}
				return nil
			}, client.ProcessOnWait(func(error) {}))
			if f.wantQueue(q, 0, dead); t.Failed() {
				t.Log("after the error", err)
			}
		})
	}
}

func TestOutageDoesNotTimeOutHandler(t *testing.T) {
	testGroup(t, 1, func(t *testing.T, f *groupFixture) {
		f.CreateTopic("effects", client.TopicConfig{})
		var calls atomic.Int32
		err := f.group.Process(stopAfter(t, time.Minute), func(ctx context.Context, rec client.GroupRecord) error {
			if calls.Add(1) == 1 {
				f.Stop()
				time.AfterFunc(20*time.Second, f.Start)
			}
			_, err := f.Client().Produce(ctx, "effects", rec.Record)
			return err
		}, client.MemberTimeout(2*time.Second), client.MemberOnWait(func(error) {}))
		if err != nil {
			t.Errorf("Process = %v", err)
		}
		f.wantLag(0)
	})
}

func TestShutdownTimeoutHoldsWithoutBroker(t *testing.T) {
	const stopAt, timeout = time.Second, 10 * time.Second
	for _, kind := range []string{"queue", "group"} {
		testGroup(t, 1, func(t *testing.T, f *groupFixture) {
			hang := func() error {
				f.Stop()
				<-t.Context().Done()
				return nil
			}
			ctx, began := stopAfter(t, stopAt), time.Now()
			var err error
			if kind == "queue" {
				err = f.Client().Queue("orders", "q").Process(ctx, func(context.Context, client.Job) error { return hang() },
					client.ProcessShutdownTimeout(timeout))
			} else {
				err = f.group.Process(ctx, func(context.Context, client.GroupRecord) error { return hang() }, client.MemberShutdownTimeout(timeout))
			}
			if took := time.Since(began) - stopAt; err != nil || took < timeout || took > timeout+3*time.Second {
				t.Errorf("Process of a %s = %v after %v", kind, err, took)
			}
		})
	}
}

func TestShutdownDoesNotUseAttempts(t *testing.T) {
	testGroup(t, 4, func(t *testing.T, f *groupFixture) {
		q := f.queueWithOneAttempt()
		for range 3 {
			_ = q.Process(stopAfter(t, time.Second), func(ctx context.Context, _ client.Job) error {
				<-ctx.Done()
				return ctx.Err()
			}, client.ProcessWorkers(4), client.ProcessShutdownTimeout(time.Second))
		}
		f.Restart()
		if jobs, err := q.Claim(t.Context(), 10); len(jobs) != 4 || jobs[0].Attempt != 1 {
			t.Errorf("Claim = %+v, %v; want 4 jobs at attempt 1", jobs, err)
		}
	})
}

func TestAbandonedHandlersAreLimited(t *testing.T) {
	testGroup(t, 110, func(t *testing.T, f *groupFixture) {
		hang := func() error { <-t.Context().Done(); return nil }
		q := f.queueWithOneAttempt()
		queueErr := q.Process(t.Context(), func(context.Context, client.Job) error { return hang() }, client.ProcessTimeout(time.Millisecond))
		groupErr := f.group.Process(t.Context(), func(context.Context, client.GroupRecord) error { return hang() },
			client.MemberTimeout(time.Millisecond), client.OnFailure(func(context.Context, client.GroupRecord, error) error { return nil }))
		if status.CodeOf(queueErr) != status.LimitReached || status.CodeOf(groupErr) != status.LimitReached {
			t.Errorf("Process = %v and %v", queueErr, groupErr)
		}
		f.wantQueue(q, 8, 102)
		f.wantLag(8)
	})
}

func TestAbandonedGroupHandlerCannotAddEffects(t *testing.T) {
	testGroup(t, 5, func(t *testing.T, f *groupFixture) {
		f.CreateTopic("effects", client.TopicConfig{})
		late, added := make(chan struct{}), make(chan struct{})
		err := f.group.Process(stopAfter(t, time.Minute), func(_ context.Context, rec client.GroupRecord) error {
			switch string(rec.Value) {
			case "1":
				<-late
				defer close(added)
			case "3":
				close(late)
				<-added
			}
			rec.Tx.Append("effects", record.Record{Value: rec.Value})
			return nil
		}, client.MemberTimeout(time.Second), client.OnFailure(func(context.Context, client.GroupRecord, error) error { return nil }))
		if err != nil {
			t.Error(err)
		}
		f.wantLag(0)
		f.wantRecords("effects", 4)
	})
}

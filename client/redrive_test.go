package client_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/quiretest"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// orderReaders is a topic "orders" with the queues "mail" and "billing", and the group "audit".
type orderReaders struct {
	t *testing.T
	*quiretest.Broker
	c *client.Client
}

func succeed[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// newOrderReaders appends n orders, which "mail" rejects and the other readers finish.
func newOrderReaders(t *testing.T, n int, cfg client.TopicConfig) *orderReaders {
	b := quiretest.New(t)
	o := &orderReaders{t, b, b.Client()}
	b.CreateTopic("orders", cfg)
	for i := range n {
		succeed(o.c.Produce(t.Context(), "orders", record.Record{Key: fmt.Append(nil, i), Value: fmt.Append(nil, "order ", i)}))
	}
	succeed(o.c.Group("orders", "audit").Reset(t.Context(), client.FromStart()))
	o.wantOthers(n)
	mail := o.c.Queue("orders", "mail")
	for _, job := range succeed(mail.Claim(t.Context(), n)) {
		if err := mail.Reject(t.Context(), job.Receipt); err != nil {
			t.Fatal(err)
		}
	}
	return o
}

// wantJobs checks a queue's depth, and acknowledges that many jobs.
func (o *orderReaders) wantJobs(queue string, want int) []client.Job {
	o.t.Helper()
	ctx, q := o.t.Context(), o.c.Queue("orders", queue)
	succeed(q.Alter(ctx, nil))
	depth := succeed(q.Describe(ctx)).Depth
	jobs := succeed(q.Claim(ctx, 100, client.ClaimMaxWait(time.Second)))
	if len(jobs) != want || depth != uint64(want) {
		o.t.Fatalf("queue %s has depth %d and %d jobs, want %d", queue, depth, len(jobs), want)
	}
	for _, job := range jobs {
		if err := q.Ack(ctx, job.Receipt); err != nil {
			o.t.Fatal(err)
		}
	}
	return jobs
}

// wantOthers checks the lag of "billing" and "audit", and lets them finish that many records.
func (o *orderReaders) wantOthers(want int) {
	o.t.Helper()
	o.wantJobs("billing", want)
	g := o.c.Group("orders", "audit")
	lag, got := succeed(g.Describe(o.t.Context())).Lag.Records, 0
	ctx, cancel := context.WithTimeout(o.t.Context(), 3*time.Second)
	defer cancel()
	_ = g.Process(ctx, func(context.Context, client.GroupRecord) error { got++; return nil })
	if got != want || lag != uint64(want) {
		o.t.Fatalf("the group has lag %d and %d records, want %d", lag, got, want)
	}
}

// stream returns the records that a stream reader receives.
func (o *orderReaders) stream() []record.Record {
	return succeed(client.Collect(succeed(o.c.Read(o.t.Context(), "orders", client.FromStart())).All()))
}

func TestRedriveConcernsOneQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 8
		o, ctx := newOrderReaders(t, n, client.TopicConfig{}), t.Context()
		if err := o.c.Admin().SplitTopic(ctx, "orders", nil); err != nil {
			t.Fatal(err)
		}
		succeed(o.c.Queue("orders", "mail").RedriveAll(ctx))
		o.wantOthers(0)
		o.Restart()
		o.wantOthers(0)

		originals := map[string]bool{}
		for _, job := range o.wantJobs("mail", n) {
			if originals[job.ID] = true; !job.Redriven || job.Attempt != 1 || job.OriginalID() != job.ID {
				t.Errorf("the redriven job is %+v", job)
			}
		}
		all := o.stream()
		for _, r := range all[n:] {
			delete(originals, r.OriginalID())
		}
		if len(all) != 2*n || len(originals) > 0 {
			t.Errorf("the stream has %d records, and no copies of %v", len(all), originals)
		}
		if page := succeed(o.c.FetchBackward(ctx, "orders", client.FromEnd(), 100)); len(page.Items) != 2*n {
			t.Errorf("a backward read has %d records, want %d", len(page.Items), 2*n)
		}

		// Readers that start from the beginning later, including the redriving queue, receive each order once.
		o.wantJobs("new", n)
		succeed(o.c.Queue("orders", "mail").Reset(ctx, client.FromStart()))
		o.wantJobs("mail", n)
	})
}

func TestRepublishedRedriveReachesAllReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOrderReaders(t, 1, client.TopicConfig{Settings: map[string]string{"duplicate-window": "1s"}})
		succeed(o.c.Queue("orders", "mail").RedriveAll(t.Context()))
		job := o.wantJobs("mail", 1)[0]
		for _, r := range []record.Record{job.Record, o.stream()[1]} {
			virtual.Sleep(2 * time.Second) // within the duplicate window, the message ID makes it a retry
			succeed(o.c.Produce(t.Context(), "orders", r))
			o.wantOthers(1)
			o.wantJobs("mail", 1)
		}
	})
}

func TestRedriveToAllReaders(t *testing.T) {
	for name, cfg := range map[string]client.TopicConfig{"log": {}, "key index": {Settings: map[string]string{"key-index": "true"}}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := newOrderReaders(t, 2, cfg)
				mail := o.c.Queue("orders", "mail")
				if err := mail.AllReaders().Redrive(t.Context(), succeed(client.Collect(mail.DeadLetters(t.Context())))[0].ID); err != nil {
					t.Fatal(err)
				}
				succeed(mail.AllReaders().RedriveByReason(t.Context(), ""))
				o.wantOthers(2)
				o.wantJobs("mail", 2)
			})
		})
	}
}

func TestRedriveToAllReadersOfCacheIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mail := newOrderReaders(t, 1, client.TopicConfig{Type: client.TopicCache}).c.Queue("orders", "mail")
		if _, err := mail.AllReaders().RedriveAll(t.Context()); status.CodeOf(err) != status.WrongTopicType {
			t.Errorf("got %v, want wrong_topic_type", err)
		}
		if dead := succeed(mail.Describe(t.Context())).Dead; dead != 1 {
			t.Errorf("%d dead letters are left, want 1", dead)
		}
	})
}

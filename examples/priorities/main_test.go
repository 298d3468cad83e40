package main

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/quiretest"
	"github.com/quirelog/quire/record"
)

func TestUrgentJobsGoFirstWithoutStarvingBulkJobs(t *testing.T) {
	for _, tc := range []struct {
		urgent, bulk int
		want         string
	}{
		{urgent: 10, bulk: 5, want: "UUUUbUUUUbUUbbb"},
		{urgent: 12, bulk: 1, want: "UUUUbUUUUUUUU"},
		{bulk: 6, want: "bbbbbb"},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newClient(t)
			enqueue(t, c, "bulk", "b", tc.bulk)
			enqueue(t, c, "urgent", "U", tc.urgent)
			var got string
			// The time is too short for an idle wait, so the worker must not pause while it has a backlog.
			workFor(t, c, idleWait/2, func(_ context.Context, job client.Job) error {
				got += string(job.Value)
				return nil
			})
			if got != tc.want {
				t.Errorf("the jobs ran in the order %s, want %s", got, tc.want)
			}
		})
	}
}

func TestFailedJobIsRetriedAfterOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClient(t)
		enqueue(t, c, "urgent", "U", 1)
		enqueue(t, c, "bulk", "b", 2)
		var got string
		workFor(t, c, 2*lease, func(_ context.Context, job client.Job) error {
			if got += string(job.Value); got == "U" {
				return errors.New("failed")
			}
			return nil
		})
		if got != "UbbU" {
			t.Errorf("the jobs ran in the order %s, want UbbU", got)
		}
	})
}

func newClient(t *testing.T) *client.Client {
	broker := quiretest.New(t)
	broker.CreateTopic("urgent", client.TopicConfig{})
	broker.CreateTopic("bulk", client.TopicConfig{})
	return broker.Client()
}

func enqueue(t *testing.T, c *client.Client, topic, value string, n int) {
	t.Helper()
	for range n {
		if _, err := c.Produce(t.Context(), topic, record.Record{Value: []byte(value)}); err != nil {
			t.Fatal(err)
		}
	}
}

func workFor(t *testing.T, c *client.Client, d time.Duration, handle handler) {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	work(ctx, c.Queue("urgent", "workers"), c.Queue("bulk", "workers"), handle)
}

//go:build ci

package daemon

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// work appends records and then acks them one by one, enough for the connection to move to an event loop.
func work(t *testing.T, c *client.Client, worker int, seen *sync.Map) error {
	const records = 3 * eventloop.LongStreak
	for i := range records {
		if _, err := c.Produce(t.Context(), "jobs", record.Record{Value: fmt.Append(nil, worker, i)}); err != nil {
			return err
		}
	}
	q := c.Queue("jobs", "q")
	for range records {
		jobs, err := q.Claim(t.Context(), 1, client.ClaimMaxWait(time.Minute))
		if len(jobs) != 1 {
			return errors.Join(errors.New("no record"), err)
		}
		if _, twice := seen.LoadOrStore(string(jobs[0].Value), nil); twice {
			return fmt.Errorf("%s came twice", jobs[0].Value)
		}
		if err := q.Ack(t.Context(), jobs[0].Receipt); err != nil {
			return err
		}
	}
	return nil
}

func TestBusyWorkerAcksSurvivePowerFailure(t *testing.T) {
	disk := faultfs.New(faultfs.Config{})
	r := start(t, disk)
	create(t, r.client(t), "jobs", "log")
	var workers errgroup.Group
	var seen sync.Map
	for i := range 4 {
		c := r.client(t)
		for j := range i + 1 { // workers may share a connection
			workers.Go(func() error { return work(t, c, 10*i+j, &seen) })
		}
	}
	must(t, workers.Wait())
	c := start(t, disk.Crash(faultfs.CrashOptions{})).client(t)
	_, err := c.Produce(t.Context(), "jobs", record.Record{Value: []byte("last")})
	must(t, err)
	if jobs, err := c.Queue("jobs", "q").Claim(t.Context(), 10); len(jobs) != 1 || string(jobs[0].Value) != "last" {
		t.Errorf("the queue has %v, %v", jobs, err)
	}
}

func TestBusyWorkerIsIsolatedFromOtherTenant(t *testing.T) {
	admin := administrator(t)
	acme := admin.tenant("acme", nil)
	create(t, admin.Client, "jobs", "log")
	create(t, acme.Client, "jobs", "log")
	for range 10 {
		must(t, admin.produce("jobs", 1)) // identical values, so work would detect a leak as a duplicate
	}
	_, err := admin.Queue("jobs", "q").Claim(t.Context(), 1)
	must(t, err)
	must(t, work(t, acme.Client, 0, new(sync.Map)))
	for range 3 * eventloop.LongStreak {
		if jobs, err := acme.Queue("default/default/jobs", "q").Claim(t.Context(), 1); status.CodeOf(err) != status.TopicNotFound {
			t.Fatalf("got %v, %v", jobs, err)
		}
	}
}

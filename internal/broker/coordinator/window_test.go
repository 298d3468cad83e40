package coordinator_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// slowFetch is a broker whose first fetch blocks until the test releases it.
type slowFetch struct {
	*host
	first     sync.Once
	begun, on chan struct{}
}

func (b *slowFetch) Fetch(ctx context.Context, req logreader.FetchRequest) (logreader.Delivery, error) {
	b.first.Do(func() {
		close(b.begun)
		select {
		case <-b.on:
		case <-ctx.Done():
		}
	})
	return b.host.Fetch(ctx, req)
}

// delayed appends n records that are due in 20 minutes.
func (d *session) delayed(n int) {
	d.t.Helper()
	b, now := batch.NewBuilder(batch.Options{}), d.Now()
	for range n {
		r := batch.Record{Value: []byte("late"), Time: now, NotBefore: now + ident.Timestamp((20 * time.Minute).Microseconds())}
		if err := b.Add(&r); err != nil {
			d.t.Fatal(err)
		}
	}
	d.append("t", b)
}

// Delayed records become due while a fetch is in flight. Together they must not exceed the window.
func TestDueRecordsAndFetchShareWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		d := open(t, fs)
		d.create("t")
		d.delayed(rq.Window + 20)
		d.want(d.claim(1, 0))
		eventually(t, "all are in the schedule", func() bool { return d.delayedAtRest() == rq.Window+20 })
		virtual.Sleep(2 * time.Second) // until they are in runs, and the state that lists those is stored
		d.close()

		slow := &slowFetch{begun: make(chan struct{}), on: make(chan struct{})}
		d = openAs(t, fs, 25*time.Minute, coordinator.Config{}, func(b *host) coordinator.Broker {
			slow.host = b
			return slow
		})
		d.await(1)
		for d.describe().InFlight < rq.Window-1000 {
			if len(d.await(500)) == 0 {
				t.Fatal("due records were not delivered")
			}
		}
		d.produce("t", "a1", "a2", "a3")
		close(slow.on)
		for delivered := false; !delivered; { // due records may follow a3 in its claim
			got := d.await(1000)
			if len(got) == 0 {
				t.Fatal("new records were not delivered")
			}
			for _, r := range got {
				delivered = delivered || string(r.Value) == "a3"
			}
		}
		if n := d.describe().InFlight; n > rq.Window {
			t.Errorf("%d records in flight, want at most %d", n, rq.Window)
		}
	})
}

// A claim that does not wait still finds a ready record, however many delayed records precede it.
func TestClaimSkipsDelayedRecords(t *testing.T) {
	d := open(t, vfs.NewMem())
	d.create("t")
	d.delayed(1900)
	d.produce("t", "a1")
	d.want(d.claim(1, 0), "a1/1")
}

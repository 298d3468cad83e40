package coordinator_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// readFault delays a read, and then fails it unless err is nil.
type readFault struct {
	delay time.Duration
	err   error
}

// oldRecordsFail is a broker whose first three records seem to be in a bucket that has a fault.
type oldRecordsFail struct {
	*host
	fault atomic.Pointer[readFault]
}

func (b *oldRecordsFail) SourceOf(topic string, p keyindex.Place) logreader.Source {
	if p.Offset < 3 {
		return logreader.Source{Bucket: true}
	}
	return b.host.SourceOf(topic, p)
}

func (b *oldRecordsFail) RecordsAt(ctx context.Context, topic string, places []keyindex.Place, f func(int, *batch.Header, *batch.View)) error {
	if fault := b.fault.Load(); fault != nil && places[0].Offset < 3 {
		select { // as with a real bucket, only a shutdown ends the wait
		case <-time.After(fault.delay):
		case <-ctx.Done():
		}
		if fault.err != nil {
			return fault.err
		}
	}
	return b.host.RecordsAt(ctx, topic, places, f)
}

// withOldJobs leases three jobs, and then injects the fault.
func withOldJobs(t *testing.T, fault readFault, f func(t *testing.T, d *session, old []*quirev1.QueueRecord, heal func())) {
	synctest.Test(t, func(t *testing.T) {
		b := new(oldRecordsFail)
		d := openAs(t, vfs.NewMem(), 0, coordinator.Config{}, func(inner *host) coordinator.Broker {
			b.host = inner
			return b
		})
		d.create("t")
		d.produce("t", "a", "b", "c")
		old := d.claim(3, time.Hour)
		b.fault.Store(&fault)
		f(t, d, old, func() { b.fault.Store(nil) })
	})
}

func TestUnreadableJobsArePostponedWithoutDelayingOthers(t *testing.T) {
	down, corrupt := status.New(status.Unavailable, "the bucket is down"), status.New(status.DataCorrupt, "the bucket is damaged")
	for name, fault := range map[string]readFault{
		"down": {0, down}, "hanging": {10 * time.Second, down}, "corrupt": {0, corrupt},
	} {
		t.Run(name, func(t *testing.T) {
			withOldJobs(t, fault, func(t *testing.T, d *session, old []*quirev1.QueueRecord, heal func()) {
				began := time.Now()
				d.settle(nack, old[0])
				d.settle(quirev1.SettleRequest_VERDICT_REJECT, old[1])
				d.produce("t", "x", "y")
				fresh := d.await(10)
				d.want(fresh, "x/1", "y/1")
				d.settle(quirev1.SettleRequest_VERDICT_REJECT, fresh[0])
				if dead := d.dead(); len(dead) != 1 || string(dead[0].Record.Value) != "x" {
					t.Errorf("dead letters are %v, want x", dead)
				}
				if h := d.describe().Holds; h.GetUnreadable() != 2 || !strings.Contains(h.UnreadableError, "the bucket") {
					t.Errorf("holds are %v", h)
				}
				leased := ask[*quirev1.PeekQueueResponse](d, wire.TypePeekQueueRequest, &quirev1.PeekQueueRequest{Topic: "t", Queue: "q"}).Records
				if len(leased) != 2 || !strings.Contains(leased[0].Unreadable, "the bucket") || string(leased[1].Record.Value) != "y" {
					t.Errorf("leased records are %v", leased)
				}
				if took := time.Since(began); took > 1500*time.Millisecond {
					t.Errorf("the requests took %v", took)
				}
				d.settle(ack, fresh[1])
				virtual.Sleep(time.Minute)
				heal()
				virtual.Sleep(40 * time.Second)
				if d.want(d.await(10), "a/2"); len(d.dead()) != 2 || d.describe().Holds != nil {
					t.Errorf("dead letters are %v, and holds %v", d.dead(), d.describe().Holds)
				}
			})
		})
	}
}

func TestJobsInSlowBucketAreDelivered(t *testing.T) {
	withOldJobs(t, readFault{delay: 1500 * time.Millisecond}, func(t *testing.T, d *session, old []*quirev1.QueueRecord, _ func()) {
		d.settle(nack, old[0])
		d.want(d.claim(10, 0), "a/2")
		d.settle(quirev1.SettleRequest_VERDICT_REJECT, old[1])
		if virtual.Sleep(5 * time.Second); len(d.dead()) != 1 {
			t.Error("the dead letter is missing")
		}
	})
}

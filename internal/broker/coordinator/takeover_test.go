package coordinator_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// takeoverBroker can fail reads of the topic, and can keep a takeover from completing after its first write.
type takeoverBroker struct {
	failingFetch
	blockTakeover atomic.Bool
}

func (b *takeoverBroker) StateStore(ctx context.Context, name string) (*statestore.Store, error) {
	keys, err := b.Keys.OpenInternalCache(ctx, name)
	return statestore.New(takeoverKeys{keys, b}), err
}

type takeoverKeys struct {
	*kv.InternalCache
	b *takeoverBroker
}

func (k takeoverKeys) Page(ctx context.Context, q kv.KeyScan) (kv.KeyPage, error) {
	if k.b.blockTakeover.Load() && len(q.Prefix) > 0 && q.Prefix[0] == statestore.EntryKind {
		<-ctx.Done()
		return kv.KeyPage{}, errLost
	}
	return k.InternalCache.Page(ctx, q)
}

// A takeover that fails leaves the state that was handed over, whose cursor is before the delayed record. If the
// takeover had copied that record to the schedule, it would be delivered from both the log and the schedule.
func TestFailedTakeoverDoesNotDuplicateDelayedRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		withoutRuns(t)
		fs := vfs.NewMem()
		start := func(blocked bool) (*session, *takeoverBroker) {
			b := &takeoverBroker{}
			b.blockTakeover.Store(blocked)
			return openAs(t, fs, 0, coordinator.Config{MaxLine: 2}, func(inner *host) coordinator.Broker {
				b.host = inner
				return b
			}), b
		}
		d, b := start(false)
		d.create("t")
		d.set("order", "key")
		d.produce("t", "a1", "a2")
		d.produceDelayed(time.Minute, "a3") // stays in the log, because its key has two records in memory
		first := d.await(1)
		b.down.Store(true)
		d.settle(ack, first...)
		d.settle(ack, d.await(1)...)
		d.Coordinator.HandOver(t.Context(), func(context.Context) {})
		d.close()

		d, _ = start(true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := d.Handle(ctx, wire.TypeClaimRequest, &quirev1.ClaimRequest{Topic: "t", Queue: "q"}); err == nil {
			t.Fatal("the takeover was not blocked")
		}
		d.close()

		pass(time.Minute)
		d, _ = start(false)
		d.describe() // loads the queue, which then reads the log before any claim scans the schedule
		pass(time.Second)
		delayed := d.await(1)
		if len(delayed) != 1 || string(delayed[0].Value) != "a3" {
			t.Fatalf("claimed %v, want a3", delayed)
		}
		d.settle(ack, delayed...)
		d.close()

		d, _ = start(false)
		d.want(d.await(1))
	})
}

package coordinator_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// The ack of a delayed record saves the queue's state and then deletes the record from the schedule. If the
// second step fails, only this coordinator knows that the record is settled, so it must finish the ack before
// another coordinator reads the schedule.
func TestInterruptedAckSurvivesHandover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		d := interruptAck(t, fs, coordinator.Config{MaintenanceEvery: 10 * time.Millisecond})
		d.Coordinator.HandOver(t.Context(), func(context.Context) {})
		d.close()
		d = openAt(t, fs, 2*time.Hour)
		d.want(d.claim(1, 0))
	})
}

func TestInterruptedAckSurvivesSharding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const often = 50 * time.Millisecond
		d := interruptAck(t, vfs.NewMem(), coordinator.Config{SweepEvery: often, MaintenanceEvery: often, BusyFor: 1})
		d.cut()
		d.wantAll()
	})
}

// interruptAck returns a queue whose only record is acked but still in the schedule.
func interruptAck(t *testing.T, fs vfs.FS, cfg coordinator.Config) *session {
	withoutRuns(t)
	b := &noDeleteBroker{}
	d := openAs(t, fs, 0, cfg, func(inner *host) coordinator.Broker {
		b.threeNodeBroker = threeNodeBroker{inner}
		return b
	})
	d.create("t")
	d.later("t", "job", time.Hour)
	d.want(d.claim(1, 0))
	eventually(t, "the job in the schedule", func() bool { return d.delayedAtRest() == 1 })
	b.skew.Store((2 * time.Hour).Microseconds())
	m := &quirev1.SettleRequest{Topic: "t", Queue: "q", Verdict: ack}
	m.Receipts = append(m.Receipts, d.await(1)[0].Receipt)

	b.failDeletes.Store(true)
	defer b.failDeletes.Store(false)
	if _, err := d.Handle(t.Context(), wire.TypeSettleRequest, m); status.CodeOf(err) != status.Unknown {
		t.Fatalf("the ack returned %v, want an unknown outcome", err)
	}
	return d
}

// noDeleteBroker is a broker whose state store can be made to reject deletions.
type noDeleteBroker struct {
	threeNodeBroker
	skew        atomic.Int64 // microseconds added to the coordinator's clock
	failDeletes atomic.Bool
}

func (b *noDeleteBroker) Now() ident.Timestamp {
	return b.host.Now() + ident.Timestamp(b.skew.Load())
}

func (b *noDeleteBroker) StateStore(ctx context.Context, name string) (*statestore.Store, error) {
	own, err := b.Keys.OpenInternalCache(ctx, name)
	return statestore.New(noDeleteKeys{own, &b.failDeletes}), err
}

type noDeleteKeys struct {
	*kv.InternalCache
	fail *atomic.Bool
}

var errDeleteRejected = status.New(status.DiskFull, "the test rejects deletions") // the store does not retry this code

func (k noDeleteKeys) Change(w leader.KeyWrite, done func(kv.KeyResult, error)) {
	if k.fail.Load() && w.Change == leader.KeyDelete {
		done(kv.KeyResult{}, errDeleteRejected)
		return
	}
	k.InternalCache.Change(w, done)
}

func (k noDeleteKeys) ChangeEach(writes []leader.KeyWrite, done func(int, kv.KeyResult, error)) {
	for i, w := range writes {
		k.Change(w, func(res kv.KeyResult, err error) { done(i, res, err) })
	}
}

func (k noDeleteKeys) ChangeAll(changes []kv.Change, done func(error)) {
	if k.fail.Load() && slices.ContainsFunc(changes, func(c kv.Change) bool { return c.Value == nil }) {
		done(errDeleteRejected)
		return
	}
	k.InternalCache.ChangeAll(changes, done)
}

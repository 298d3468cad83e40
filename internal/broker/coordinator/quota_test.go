package coordinator_test

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// switchQuota is a storage quota whose state the test sets.
type switchQuota struct{ full, overdrawn atomic.Bool }

func (q *switchQuota) ReserveStorage(_ context.Context, _ string, _ int, overdraft bool) error {
	if q.overdrawn.Load() || q.full.Load() && !overdraft {
		return status.New(status.Quota, "storage is used up")
	}
	return nil
}

func (d *session) fillQuota() *switchQuota {
	d.quota.full.Store(true)
	return d.quota
}

func (d *session) wantError(t wire.Type, m wire.Message, want status.Code) {
	d.t.Helper()
	if _, err := d.Handle(d.t.Context(), t, m); status.CodeOf(err) != want {
		d.t.Errorf("%v: got %v, want %s", m, err, want)
	}
}

func TestDeadLetterWaitsForStorage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		d := open(t, fs)
		d.create("t")
		d.produce("t", "a", "b")
		d.fillQuota()
		d.settle(quirev1.SettleRequest_VERDICT_REJECT, d.await(1)...)
		d.settle(ack, d.await(1)...)
		if dead := d.dead(); len(dead) > 0 {
			t.Fatalf("stored %v beyond the quota", dead)
		}
		d.close()
		d = open(t, fs)
		quota := d.fillQuota()
		if got := d.describe(); got.Depth != 1 || got.OverQuota != 1 || got.QuotaError != "storage is used up" {
			t.Errorf("after a restart: %v", got)
		}
		d.want(d.claim(1, 0))
		quota.full.Store(false)
		eventually(t, "the dead letter", func() bool { return len(d.dead()) == 1 })

		quota.overdrawn.Store(true)
		m := &quirev1.SettleDeadLettersRequest{Topic: "t", Queue: "q", Ids: []string{d.dead()[0].Id}, Redrive: true}
		d.wantError(wire.TypeSettleDeadLettersRequest, m, status.Quota)
		m.Redrive = false
		if unknown := d.redrive(m); len(unknown) > 0 || len(d.dead()) > 0 {
			t.Error("the dead letter was not discarded")
		}
	})
}

func TestHeldRecordWithStoredLetterCanBeDiscarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, b := openFaulty(t, vfs.NewMem())
		d.create("t")
		d.produce("t", "poison")
		b.holdValue.Store(new("poison"))
		d.settle(quirev1.SettleRequest_VERDICT_REJECT, d.await(1)...)
		apply := <-b.held
		d.fillQuota()
		apply()
		eventually(t, "the discard", func() bool {
			dead := d.dead()
			return len(dead) == 1 && len(d.redrive(&quirev1.SettleDeadLettersRequest{Topic: "t", Queue: "q", Ids: []string{dead[0].Id}})) == 0
		})
		if got := d.describe(); got.Depth > 0 || len(d.dead()) > 0 {
			t.Errorf("after the discard: %v", got)
		}
	})
}

func TestFullQuotaDoesNotBlockOrderedKey(t *testing.T) {
	d := open(t, vfs.NewMem())
	d.create("t")
	d.set("order", "key")
	d.produce("t", "a1", "a2")
	d.fillQuota()
	d.settle(quirev1.SettleRequest_VERDICT_REJECT, d.await(1)...)
	d.want(d.await(1), "a2/1")
}

func TestHeldRecordsDoNotBlockWindow(t *testing.T) {
	d := open(t, vfs.NewMem())
	d.create("t")
	d.fillQuota()
	b, now := batch.NewBuilder(batch.Options{}), d.Now()
	for range queue.Window {
		if err := b.Add(&batch.Record{Time: now, NotBefore: now + ident.Timestamp(time.Hour.Microseconds())}); err != nil {
			t.Fatal(err)
		}
	}
	d.append("t", b)
	d.produce("t", "now")
	d.want(d.await(1), "now/1")
}

func TestDelayedRecordIsDeliveredWithoutStorage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, order := range []string{"none", "key"} {
			d, b := openFaulty(t, vfs.NewMem())
			d.create("t")
			d.set("order", order)
			d.fillQuota()
			d.later("t", "late", time.Hour)
			d.produce("t", "now")
			claimed := d.await(2)
			d.want(claimed, "now/1")
			d.settle(ack, claimed...)
			if got := d.describe(); got.OverQuota != 1 {
				t.Errorf("while the record is delayed: %v", got)
			}
			d.awaitEmpty(statestore.Schedule)
			b.skew.Store(int64(time.Hour))
			claimed = d.await(1)
			d.want(claimed, "late/1")
			if d.settle(ack, claimed...); d.describe().Depth > 0 {
				t.Errorf("after the ack: %v", d.describe())
			}
		}
	})
}

func TestStoredBytesIncludeCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 100_000
		for _, maxStored := range []int{0, size / 2} {
			d := openWith(t, vfs.NewMem(), 0, coordinator.Config{MaxStored: maxStored})
			d.create("t")
			d.produce("t", strings.Repeat("a", size))
			d.later("t", strings.Repeat("b", size), time.Hour)
			log := d.node.Tenants.StoredBytes(t.Context(), d.node.Tenants.TopicsOf("default"))
			hasCopies := func(n uint64) func() bool {
				return func() bool {
					extra := d.node.Tenants.StoredBytes(t.Context(), d.node.Tenants.TopicsOf("default")) - log
					return extra > n*size && extra < n*size+1000
				}
			}
			m := d.reject(d.await(1)...)
			eventually(t, "a dead letter and a scheduled copy", hasCopies(2))
			m.Redrive = false
			d.redrive(m)
			eventually(t, "only the scheduled copy", hasCopies(1))
		}
	})
}

func TestQueuesAndGroupsPerTopicAreLimited(t *testing.T) {
	fs := vfs.NewMem()
	d := openWith(t, fs, 0, coordinator.Config{MaxReaders: 3})
	d.create("t")
	claim := func(queue string) wire.Message { return &quirev1.ClaimRequest{Topic: "t", Queue: queue} }
	reset := func(group string) wire.Message { return &quirev1.ResetGroupRequest{Topic: "t", Group: "g" + group} }
	for _, name := range []string{"a", "b", "c"} {
		ask[wire.Message](d, wire.TypeClaimRequest, claim(name))
		ask[wire.Message](d, wire.TypeResetGroupRequest, reset(name))
	}
	d.wantError(wire.TypeClaimRequest, claim("d"), status.LimitReached)
	d.wantError(wire.TypeResetGroupRequest, reset("d"), status.LimitReached)
	ask[wire.Message](d, wire.TypeDeleteReaderRequest, &quirev1.DeleteReaderRequest{Topic: "t", Queue: "a"})
	ask[wire.Message](d, wire.TypeClaimRequest, claim("d"))
	d.close()
	d = openWith(t, fs, 0, coordinator.Config{MaxReaders: 1})
	ask[wire.Message](d, wire.TypeClaimRequest, claim("c"))
	ask[wire.Message](d, wire.TypeResetGroupRequest, reset("c"))
}

func TestOverdrawnTopicGetsOnlyFreeQueuesAndMembers(t *testing.T) {
	d := open(t, vfs.NewMem())
	d.create("t")
	d.fillQuota().overdrawn.Store(true)
	join := func(id uint64) wire.Message {
		return &quirev1.SyncGroupRequest{Topic: "t", Group: "g", Member: id, Join: true, SessionMs: 3_600_000}
	}
	for i := range 100 {
		ask[wire.Message](d, wire.TypeClaimRequest, &quirev1.ClaimRequest{Topic: "t", Queue: strconv.Itoa(i)})
		ask[wire.Message](d, wire.TypeSyncGroupRequest, join(uint64(i+1)))
	}
	d.wantError(wire.TypeClaimRequest, &quirev1.ClaimRequest{Topic: "t", Queue: "q"}, status.Quota)
	d.wantError(wire.TypeSyncGroupRequest, join(101), status.Quota)
}

func TestWaitingClaimsAreLimited(t *testing.T) {
	d := openWith(t, vfs.NewMem(), 0, coordinator.Config{MaxWaiting: 1})
	d.create("t")
	results := make(chan error, 2)
	for range 2 {
		go func() {
			_, err := d.Handle(t.Context(), wire.TypeClaimRequest, &quirev1.ClaimRequest{Topic: "t", Queue: "q", WaitMs: 60_000})
			results <- err
		}()
	}
	if err := <-results; status.CodeOf(err) != status.Overloaded {
		t.Fatalf("got %v, want overloaded", err)
	}
	d.produce("t", "a", "b")
	if err := <-results; err != nil {
		t.Fatal(err)
	}
	d.want(d.await(1), "b/1")
}

func TestShardedQueueWaitsForStorage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openTrio(t, vfs.NewMem(), 0)
		d.create("t")
		quota := d.fillQuota()
		rejectOnePerShard := func(suffix string) {
			d.produce("t", oneEach('a', suffix)...)
			d.settle(quirev1.SettleRequest_VERDICT_REJECT, d.wantAll(oneEach('a', suffix)...)...)
		}
		rejectOnePerShard("1")
		d.cut()
		rejectOnePerShard("2")
		if got := d.describe(); got.OverQuota != 6 || len(d.dead()) > 0 {
			t.Errorf("while the quota is used up: %v", got)
		}
		quota.full.Store(false)
		eventually(t, "six dead letters", func() bool { return len(d.dead()) == 6 && d.describe().Depth == 0 })
	})
}

func TestFinishedRetriesAreNotOverQuota(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, _ vfs.FS) {
		const n = queue.MaxWaitingInMemory + 1 // so many that the parker keeps trying until they are due
		d.produce("t", slices.Repeat([]string{"a"}, n)...)
		jobs := d.all()
		d.fillQuota()
		for some := range slices.Chunk(jobs, 500) {
			d.retryAfter(5500*time.Millisecond, some...)
		}
		eventually(t, "the failed write", func() bool { return d.describe().OverQuota == n })
		d.each(n, func(jobs []*quirev1.QueueRecord) { d.settle(ack, jobs...) })
		if got := d.describe(); got.OverQuota != 0 || got.QuotaError != "" {
			t.Errorf("after the acks: %v", got)
		}
	})
}

package coordinator_test

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/replication/leader"
)

// meteredBroker counts the bytes of the values that are written to its state stores one at a time.
type meteredBroker struct {
	*host
	written *atomic.Int64
}

type meteredKeys struct {
	*kv.InternalCache
	written *atomic.Int64
}

func (b meteredBroker) StateStore(ctx context.Context, name string) (*statestore.Store, error) {
	keys, err := b.Keys.OpenInternalCache(ctx, name)
	return statestore.New(meteredKeys{keys, b.written}), err
}

func (k meteredKeys) Change(w leader.KeyWrite, done func(kv.KeyResult, error)) {
	k.written.Add(int64(len(w.Value)))
	k.InternalCache.Change(w, done)
}

func openMetered(t testing.TB, fs vfs.FS, minBaseBytes int) (*session, *atomic.Int64) {
	written := new(atomic.Int64)
	cfg := coordinator.Config{MinBaseBytes: minBaseBytes, MaintenanceEvery: time.Hour}
	return openAs(t, fs, 0, cfg, func(b *host) coordinator.Broker { return meteredBroker{b, written} }), written
}

// leaseMany creates the queue q, and leases the given number of records with distinct keys. It returns them shuffled.
func (d *session) leaseMany(order string, records int) (leased []*quirev1.QueueRecord) {
	d.create("t")
	d.set("order", order)
	d.backlog(records, records)
	for len(leased) < records {
		leased = append(leased, d.claim(1000, time.Hour)...)
	}
	rand.New(rand.NewPCG(1, 1)).Shuffle(len(leased), func(i, j int) { leased[i], leased[j] = leased[j], leased[i] })
	return leased
}

// storedBases returns the number of bases in the directory.
func (d *session) storedBases() int {
	store, err := d.StateStore(d.t.Context(), statestore.Readers)
	if err != nil {
		d.t.Fatal(err)
	}
	n, err := store.Count(d.t.Context(), statestore.BasePrefix(nil))
	if err != nil {
		d.t.Fatal(err)
	}
	return n
}

func TestAckOfLargeQueueWritesDifference(t *testing.T) {
	const records, acks = 3000, 200
	fs := vfs.NewMem()
	d, written := openMetered(t, fs, 0)
	leased := d.leaseMany("key", records)
	written.Store(0)
	for _, r := range leased[:acks] {
		d.settle(ack, r)
	}
	if each := written.Load() / acks; each > 2000 { // the whole state has 11 bytes per record
		t.Errorf("an ack writes %d bytes on average", each)
	}
	d.close()

	d, _ = openMetered(t, fs, 0)
	if depth := d.describe().Depth; depth != records-acks {
		t.Errorf("depth after a restart is %d, want %d", depth, records-acks)
	}
	for range 2 {
		d.settle(ack, d.await(1)...)
	}
	if d.storedBases() == 0 {
		t.Fatal("the state has no base")
	}
	ask[*quirev1.DeleteReaderResponse](d, wire.TypeDeleteReaderRequest, &quirev1.DeleteReaderRequest{Topic: "t", Queue: "q"})
	if n := d.storedBases(); n != 0 {
		t.Errorf("the deleted queue has left %d bases", n)
	}
}

// eachStorageMode runs a benchmark with states that are always stored whole, and with the default.
func eachStorageMode(b *testing.B, name string, prepare func(*testing.B, *session) (operation func(i int))) {
	for _, mode := range []struct {
		name         string
		minBaseBytes int
	}{{"whole", math.MaxInt}, {"default", 0}} {
		b.Run(name+","+mode.name, func(b *testing.B) {
			d, written := openMetered(b, vfs.NewMem(), mode.minBaseBytes)
			operation := prepare(b, d)
			written.Store(0)
			for i := 0; b.Loop(); i++ {
				operation(i)
			}
			b.ReportMetric(float64(written.Load())/float64(b.N), "written-B/op")
		})
	}
}

// BenchmarkAckOfLargeQueue acks leased records one by one in random order. Run it with -benchtime 1000x.
func BenchmarkAckOfLargeQueue(b *testing.B) {
	for _, order := range []string{"none", "key"} {
		eachStorageMode(b, "order="+order, func(_ *testing.B, d *session) func(int) {
			leased := d.leaseMany(order, 9000)
			return func(i int) { d.settle(ack, leased[i%len(leased)]) }
		})
	}
}

// BenchmarkCommitOfLargeGroup lets the members of a group, on a topic with 16 ranges, commit new positions in turn.
func BenchmarkCommitOfLargeGroup(b *testing.B) {
	for _, members := range []int{100, 1000} {
		eachStorageMode(b, fmt.Sprint("members=", members), func(b *testing.B, d *session) func(int) {
			d.create("t")
			for range 15 {
				if err := d.Topics.Admin().SplitTopic(b.Context(), "t", nil); err != nil {
					b.Fatal(err)
				}
			}
			d.backlog(50_000, 50_000)
			turns, at := make([]uint64, members), make([]string, members)
			sync := func(i int, m *quirev1.SyncGroupRequest) {
				m.Topic, m.Group, m.Member, m.Turn, m.HeardTurn = "t", "g", uint64(i+1)*0x9e3779b97f4a7c15, turns[i], turns[i]
				if r := ask[*quirev1.SyncGroupResponse](d, wire.TypeSyncGroupRequest, m); r.Cursor != "" {
					turns[i], at[i] = r.Turn, r.Cursor
				}
			}
			for i := range members {
				sync(i, &quirev1.SyncGroupRequest{Join: true, Name: fmt.Sprint("worker-", i), SessionMs: 3_600_000})
			}
			// Rebalancing is rate-limited, so send heartbeats until the assignments have stopped changing.
			for changed := time.Now(); time.Since(changed) < 2*time.Second; {
				for i, before := range slices.Clone(turns) {
					if sync(i, &quirev1.SyncGroupRequest{}); turns[i] != before {
						changed = time.Now()
					}
				}
			}
			return func(i int) {
				i %= members
				got, err := d.Fetch(b.Context(), logreader.FetchRequest{
					Topic: "t", Start: logreader.Start{Kind: logreader.StartCursor, Cursor: at[i]}, MaxRecords: 1,
				})
				if err != nil || len(got.Slices) == 0 {
					b.Fatalf("member %d read no record: %v", i, err)
				}
				at[i] = got.Cursor
				got.Release()
				sync(i, &quirev1.SyncGroupRequest{Cursor: at[i]})
			}
		})
	}
}

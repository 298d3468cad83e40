package coordinator_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/replication/leader"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// produceTo appends to one partition, as a Kafka producer does. Each value starts with its key.
func (d *session) produceTo(partition int, values ...string) {
	d.t.Helper()
	fields := batch.KafkaMark{}.Producer()
	b := batch.NewBuilder(batch.Options{Producer: &fields})
	for i, v := range values {
		if err := b.Add(&batch.Record{Key: []byte(v[:1]), Value: []byte(v), Sequence: fields.First + uint64(i)}); err != nil {
			d.t.Fatal(err)
		}
	}
	topic, err := d.Topics.Lookup("t")
	if err != nil {
		d.t.Fatal(err)
	}
	p, err := topic.Partition(int32(partition))
	if err != nil {
		d.t.Fatal(err)
	}
	done := make(chan error, 1)
	p.Append([][]byte{b.Finish()}, func(_ leader.Result, err error) { done <- err })
	if err := <-done; err != nil {
		d.t.Fatal(err)
	}
}

// produceElsewhere appends values from oneEach to a topic with three partitions, each to one that does not contain its hash.
func (d *session) produceElsewhere(values []string) {
	d.t.Helper()
	for i, v := range values {
		d.produceTo((i+1)%3, v)
	}
}

// drainInOrder acknowledges the jobs "a0", "a1" and so on, and those of the other keys, and fails if any is missing or repeated.
func (d *session) drainInOrder(next map[byte]int, jobs int) {
	d.t.Helper()
	for jobs > 0 {
		records := d.await(uint32(jobs))
		if len(records) == 0 {
			d.t.Fatalf("%d jobs were not delivered", jobs)
		}
		for _, r := range records {
			key := r.Value[0]
			if want := fmt.Sprintf("%c%d", key, next[key]); string(r.Value) != want {
				d.t.Fatalf("got job %s, want %s", r.Value, want)
			}
			next[key]++
		}
		d.settle(ack, records...)
		jobs -= len(records)
	}
}

func TestOrderedQueueDeliversBacklogOfKafkaKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, cfg, next := vfs.NewMem(), coordinator.Config{MaxLine: 4}, map[byte]int{}
		d := openWith(t, fs, 0, cfg)
		d.createPartitioned("t", 3)
		d.set("order", "key")
		for n := range 20 {
			d.produceElsewhere(oneEach('a', fmt.Sprint(n)))
		}
		const finished = 6
		d.drainInOrder(next, finished)
		d.close()
		d = openWith(t, fs, 0, cfg)
		if got := d.describe(); got.Depth != 60-finished {
			t.Errorf("after %d of 60 jobs and a restart: %v", finished, got)
		}
		d.drainInOrder(next, 60-finished)
		d.wantAll()
	})
}

// restartWithQueueState restarts the broker, and replaces the stored state of its only queue.
func (d *session) restartWithQueueState(fs vfs.FS, replace func(*rq.State) *rq.State) *session {
	d.t.Helper()
	return d.restartDamaged(fs, statestore.QueueKind, func(value []byte) []byte {
		for header := range value {
			if s, err := rq.Load(value[header:], 1, 0); err == nil {
				return replace(s).Store(slices.Clone(value[:header]), 1, s.StoredAt)
			}
		}
		d.t.Fatal("the stored value has no state")
		return nil
	})
}

// The state is damaged as release 8033b700 did it: the key's cursor entry is at its hash, and after its first skipped record.
func TestStuckQueueRecoversWhenLoaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		d := open(t, fs)
		d.createPartitioned("t", 3)
		d.set("order", "key")
		key := oneEach('a', "")[0]
		for n := range 10 {
			d.produceTo(1, fmt.Sprint(key, n))
		}
		d.drainInOrder(map[byte]int{}, 10)
		info := d.TopicInfo(d.topicID("t"))
		d = d.restartWithQueueState(fs, func(s *rq.State) *rq.State {
			hash, at := keyspace.PositionOf([]byte(key)), s.Cursor()
			misplaced := at.Share([]keyspace.KeyRange{{First: hash, Last: hash}})
			misplaced.Entries[1].Place = at.Share([]keyspace.KeyRange{info.Partitions()[1].KeyRange}).Entries[1].Place
			return rq.New(s.Settings, at.With(misplaced))
		})
		if got := d.describe(); got.Holds.GetRewoundKeys() != 1 || got.Depth != 10 {
			t.Errorf("after the repair: %v", got)
		}
		d.drainInOrder(map[byte]int{}, 10)
		if d.wantAll(); d.describe().Holds != nil {
			t.Error("the repair is still reported after the key has caught up")
		}
	})
}

func TestShardsKeepOrderOfKafkaKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openTrio(t, vfs.NewMem(), 0)
		d.createPartitioned("t", 3)
		d.set("order", "key")
		d.produceElsewhere(oneEach('0', "0"))
		d.settle(reject, d.wantAll(oneEach('0', "0")...)...)
		d.produceElsewhere(oneEach('q', "0"))
		retry := &quirev1.SettleRequest{Topic: "t", Queue: "q", Verdict: nack, DelayMs: uint64(time.Minute.Milliseconds())}
		for _, r := range d.wantAll(oneEach('q', "0")...) {
			retry.Receipts = append(retry.Receipts, r.Receipt)
		}
		ask[*quirev1.SettleResponse](d, wire.TypeSettleRequest, retry)
		virtual.Sleep(5 * time.Second) // the retries move to a run
		d.produceElsewhere(oneEach('a', "0"))
		leased := d.wantAll(oneEach('a', "0")...)
		d.cut()

		// Leased and parked jobs still hold their keys.
		d.produceElsewhere(oneEach('a', "1"))
		d.produceElsewhere(oneEach('q', "1"))
		if d.wantAll(); d.settle(ack, leased...) > 0 {
			t.Error("a receipt from before the sharding was rejected")
		}
		d.settle(ack, d.wantAll(oneEach('a', "1")...)...)
		virtual.Sleep(time.Minute)
		d.drainInOrder(map[byte]int{}, 6)

		// A redriven job waits for the job that holds its key.
		d.produceElsewhere(oneEach('0', "1"))
		leased = d.wantAll(oneEach('0', "1")...)
		d.redrive(d.redriveOfAll())
		d.wantAll()
		d.settle(ack, leased...)
		var got []string
		for len(got) < 3 {
			records := d.await(3)
			if len(records) == 0 {
				t.Fatalf("only %v were redriven", got)
			}
			got = append(got, values(records)...)
		}
		if !slices.Contains(got, oneEach('0', "0/1")[0]) {
			t.Errorf("redriven jobs = %v", got)
		}
	})
}

func TestOrderedQueueOnPartitionsIsNotShardedDuringUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := coordinator.Config{MaintenanceEvery: 50 * time.Millisecond, BusyFor: 1}
		d := openAs(t, vfs.NewMem(), 0, cfg, func(b *host) coordinator.Broker {
			b.level = feature.Partitions.Level()
			return threeNodeBroker{b}
		})
		d.createPartitioned("t", 3)
		d.create("busy")
		d.set("order", "key")
		for range 50 {
			d.produceElsewhere(oneEach('a', ""))
			d.settle(ack, d.wantAll(oneEach('a', "")...)...)
			virtual.Sleep(20 * time.Millisecond)
		}
		if n := len(d.describe().Brokers); n != 1 {
			t.Errorf("the queue has %d shards", n)
		}
	})
}

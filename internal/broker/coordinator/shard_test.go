package coordinator_test

import (
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// threeNodeBroker is a single broker that reports three nodes. It considers a queue busy while a topic named
// "busy" exists.
type threeNodeBroker struct{ *host }

func (threeNodeBroker) NodeCount() int   { return 3 }
func (threeNodeBroker) NodeName() string { return "n" }

func (b threeNodeBroker) BusyQueueRate() int {
	if _, err := b.TopicID("busy"); err != nil {
		return math.MaxInt
	}
	return 0
}

func openTrio(t *testing.T, fs vfs.FS, ahead time.Duration) *session {
	cfg := coordinator.Config{SweepEvery: 50 * time.Millisecond, MaintenanceEvery: 50 * time.Millisecond, BusyFor: 1}
	return openAs(t, fs, ahead, cfg, func(b *host) coordinator.Broker { return threeNodeBroker{b} })
}

// oneEach returns one value for each of three parts. Each value starts with its key, a letter at or after from.
func oneEach(from byte, suffix string) []string {
	list := make([]string, 3)
	for key := from; slices.Contains(list, ""); key++ {
		list[rq.SlotOf(uint64(keyspace.PositionOf([]byte{key}))).Part(3)] = string(key) + suffix
	}
	return list
}

// all claims all available records.
func (d *session) all() (records []*quirev1.QueueRecord) {
	d.t.Helper()
	for {
		more := d.claim(1000, time.Hour)
		if len(more) == 0 {
			return records
		}
		records = append(records, more...)
	}
}

// wantAll claims all available records and checks that they have the wanted values, in any order.
func (d *session) wantAll(want ...string) []*quirev1.QueueRecord {
	d.t.Helper()
	records := d.all()
	got := slices.Sorted(slices.Values(values(records)))
	if !slices.EqualFunc(got, slices.Sorted(slices.Values(want)), func(got, want string) bool { return got == want+"/1" }) {
		d.t.Fatalf("claimed %q, want the first attempts of %q", got, want)
	}
	return records
}

// cut keeps the queue busy until it is sharded.
func (d *session) cut() {
	d.t.Helper()
	d.create("busy")
	eventually(d.t, "a cut", func() bool {
		d.produce("t", oneEach('A', "")...)
		if d.settle(ack, d.wantAll(oneEach('A', "")...)...) > 0 {
			d.t.Fatal("valid receipt was rejected")
		}
		return len(d.describe().Brokers) == 3
	})
	if err := d.Topics.Admin().DeleteTopic(d.t.Context(), "busy"); err != nil {
		d.t.Fatal(err)
	}
}

func openCut(t *testing.T) *session {
	d := openTrio(t, vfs.NewMem(), 0)
	d.create("t")
	d.cut()
	return d
}

func TestReceiptsAndOrderSurviveSharding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, order := range []string{"none", "key"} {
			d := openTrio(t, vfs.NewMem(), 0)
			d.create("t")
			d.set("order", order)
			first, second := oneEach('a', "1"), oneEach('a', "2")
			d.produce("t", first...)
			held := d.wantAll(first...)
			d.cut()
			if d.produce("t", second...); order == "key" {
				d.wantAll()
			}
			if got := d.describe(); got.InFlight != 3 || got.Depth != 6 {
				t.Errorf("order %s: %v", order, got)
			}
			m := &quirev1.SettleRequest{Topic: "t", Queue: "q", Verdict: ack, Receipts: []string{held[0].Receipt, held[1].Receipt, "r?", held[2].Receipt}}
			if got := ask[*quirev1.SettleResponse](d, wire.TypeSettleRequest, m).Refused; !slices.Equal(got, []uint32{2}) {
				t.Errorf("order %s: rejected receipts = %v, want [2]", order, got)
			}
			d.wantAll(second...)
		}
	})
}

func TestPartBacklogDoesNotStarveOtherParts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openCut(t)
		each := oneEach('a', "")
		flood := func() {
			for range 10 {
				d.produce("t", slices.Repeat(each[:1], 10_000)...)
			}
		}
		flood()
		d.produce("t", each[1:]...)
		var got []string
		eventually(t, "a record of each part", func() bool {
			got = append(got, values(d.claim(1, time.Hour))...)
			return slices.Contains(got, each[1]+"/1") && slices.Contains(got, each[2]+"/1")
		})
		if depth := d.describe().Depth; depth != 100_002 || len(got) >= rq.Window {
			t.Errorf("depth = %d after %d claims, want 100002 in less than a window", depth, len(got))
		}
		// Put more records between the parts' cursors than unread counts exactly.
		flood()
		d.produce("t", each[1])
		eventually(t, "the last record", func() bool { return slices.Contains(values(d.claim(1, time.Hour)), each[1]+"/1") })
		if depth := d.describe().Depth; depth < 199_000 || depth > 201_000 {
			t.Errorf("depth = %d, want about 200003", depth)
		}
	})
}

func TestAllPartsShareSettingsAndDeadLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openCut(t)
		each := oneEach('a', "")
		d.set("max-attempts", "1")
		d.produce("t", each...)
		d.settle(nack, d.wantAll(each...)...)
		redrive := &quirev1.SettleDeadLettersRequest{Topic: "t", Queue: "q", Redrive: true}
		eventually(t, "three dead letters", func() bool { return len(d.dead()) == 3 && d.describe().Dead == 3 })
		for _, letter := range d.dead()[:2] {
			redrive.Ids = append(redrive.Ids, letter.Id)
		}
		ask[*quirev1.SettleDeadLettersResponse](d, wire.TypeSettleDeadLettersRequest, redrive)
		if got := d.describe(); got.Dead != 1 || got.Depth != 2 {
			t.Errorf("after two were redriven: %v", got)
		}
		eventually(t, "the same metrics", func() bool {
			return d.gauge("quire_queue_dead_letters") == 1 && d.gauge("quire_queue_unsettled_records") == 2
		})
		list := ask[*quirev1.ListReadersResponse](d, wire.TypeListReadersRequest, &quirev1.ListReadersRequest{Topic: "t", Queues: true})
		if !slices.Equal(list.Names, []string{"q"}) {
			t.Errorf("the queues are %q", list.Names)
		}
	})
}

func TestShardedQueueChangesOrderOnlyWhenEmpty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openCut(t)
		d.produce("t", oneEach('a', "0")[2])
		held := d.all()
		m := &quirev1.AlterQueueRequest{Topic: "t", Queue: "q", Settings: &quirev1.QueueSettings{Values: map[string]string{"order": "key"}}}
		if _, err := d.Handle(t.Context(), wire.TypeAlterQueueRequest, m); status.CodeOf(err) != status.ConditionFailed {
			t.Errorf("altering the queue while the last shard has a record = %v, want condition_failed", err)
		}
		d.settle(ack, held...)
		d.set("order", "key")
		d.produce("t", append(oneEach('a', "1"), oneEach('a', "2")...)...)
		d.wantAll(oneEach('a', "1")...)
	})
}

func TestDelayedRecordsAreDeliveredOnceAcrossSharding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, order := range []string{"none", "key"} {
			fs := vfs.NewMem()
			d := openTrio(t, fs, 0)
			d.create("t")
			d.set("order", order)
			want := strings.Split("abcdefghijklmnopqrst", "")
			for i, value := range want {
				if d.later("t", value, time.Hour); i == len(want)/2 {
					d.cut()
				}
			}
			// The count of delayed records is only an estimate after sharding, so list them.
			eventually(t, "all in the schedule", func() bool { return len(d.all()) == 0 && len(d.peekAll(true)) == len(want) })
			virtual.Sleep(time.Second)
			d.close()
			d = openTrio(t, fs, 2*time.Hour)
			var got []string
			eventually(t, "an empty queue", func() bool {
				for _, r := range d.all() {
					got = append(got, string(r.Value))
					d.settle(ack, r)
				}
				return d.describe().Depth == 0
			})
			if slices.Sort(got); !slices.Equal(got, want) {
				t.Errorf("order %s: claimed %q", order, got)
			}
		}
	})
}

func TestRetentionWaitsForEachPart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openTrio(t, vfs.NewMem(), 0)
		settings := map[string]string{"segment-bytes": "64KiB", "retention-bytes": "64KiB", "retention-hold-bytes": "10MiB"}
		if _, err := d.node.Tenants.CreateTopic(t.Context(), "t", catalog.Log, settings); err != nil {
			t.Fatal(err)
		}
		d.cut()
		last := oneEach('a', strings.Repeat("x", 10_000))[2]
		for range 40 {
			d.produce("t", last)
		}
		held := d.all()
		d.set("max-attempts", "9") // makes the first part save its cursor, which is past all of them
		d.passes()
		d.settle(nack, held...)
		before := d.start()
		if held = d.all(); len(held) != 40 {
			t.Fatalf("claimed %d records, want 40", len(held))
		}
		d.settle(ack, held...)
		eventually(t, "retention", func() bool { return d.start() > before+10 })
	})
}

func TestDeleteQueueRemovesAllParts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openCut(t)
		d.produce("t", oneEach('a', "")...)
		d.settle(quirev1.SettleRequest_VERDICT_REJECT, d.all()...)
		eventually(t, "dead letters", func() bool { return len(d.dead()) == 3 })
		ask[*quirev1.DeleteReaderResponse](d, wire.TypeDeleteReaderRequest, &quirev1.DeleteReaderRequest{Topic: "t", Queue: "q"})
		d.awaitEmpty(slices.Concat(statestore.StateTopics(), letterStores)...)
		again := d.all()
		if got := d.describe(); len(got.Brokers) != 1 || len(again) < 6 || got.Depth != uint64(len(again)) {
			t.Errorf("recreated queue delivered %d records: %v", len(again), got)
		}
		d.cut()
		if err := d.Topics.Admin().DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		d.awaitEmpty(statestore.StateTopics()...)
	})
}

func TestWaitingClaimWakesForAnyPart(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		newWorker(c).shardQueue()
		for _, idle := range []time.Duration{0, 300 * time.Millisecond, 7 * time.Second} { // the last outlasts a long poll
			for _, value := range oneEach('a', "") {
				due := time.Now().Add(idle)
				time.AfterFunc(idle, func() { c.produce("t", value) })
				records := c.await(1)
				if late := time.Since(due); len(records) != 1 || late > 200*time.Millisecond {
					t.Fatalf("after an idle %v, the claim returned %v, %v after the append", idle, records, late)
				}
				c.settle(ack, records...)
			}
		}
	})
}

func TestNackAcrossShardsKeepsDefaultDelay(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		newWorker(c).shardQueue()
		c.produce("t", oneEach('A', "")...)
		m := &quirev1.SettleRequest{Topic: "t", Queue: "q", Verdict: nack, DefaultDelayMs: 3_600_000}
		for _, r := range c.all() {
			m.Receipts = append(m.Receipts, r.Receipt)
		}
		ask[*quirev1.SettleResponse](c.session, wire.TypeSettleRequest, m)
		c.wantAll()
	})
}

package coordinator_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// flood writes far more to a topic than its retention keeps.
func (d *session) flood(settings map[string]string) {
	d.t.Helper()
	settings["segment-bytes"], settings["retention-bytes"] = "64KiB", "64KiB"
	if _, err := d.node.Tenants.CreateTopic(d.t.Context(), "t", catalog.Log, settings); err != nil {
		d.t.Fatal(err)
	}
	d.claim(1, 0) // the queue starts at this position
	ask[*quirev1.SyncGroupResponse](d, wire.TypeSyncGroupRequest, &quirev1.SyncGroupRequest{Topic: "t", Group: "g", Member: 1, Join: true})
	pad := strings.Repeat("x", 10_000)
	for range 40 {
		d.produce("t", "a"+pad)
	}
}

// passes waits for a complete retention pass, which it detects by another topic being trimmed twice.
func (d *session) passes() {
	d.t.Helper()
	settings := map[string]string{"segment-bytes": "64KiB", "retention-bytes": "64KiB"}
	if _, err := d.node.Tenants.CreateTopic(d.t.Context(), "other", catalog.Log, settings); err != nil {
		d.t.Fatal(err)
	}
	for range 2 {
		before := d.startOf("other")
		for range 40 {
			d.produce("other", "a"+strings.Repeat("x", 10_000))
		}
		eventually(d.t, "retention of another topic", func() bool { return d.startOf("other") > before+20 })
	}
}

func (d *session) start() uint64 { return d.startOf("t") }

func (d *session) startOf(topic string) uint64 {
	d.t.Helper()
	info, err := d.node.Health.DescribeTopic(d.t.Context(), topic)
	if err != nil {
		d.t.Fatal(err)
	}
	return uint64(info.Ranges[0].Start)
}

// Records that retention removes before the queue has delivered them are counted as missed.
func TestQueueCountsRecordsMissedToRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := open(t, vfs.NewMem())
		d.flood(map[string]string{})
		eventually(t, "retention", func() bool { return d.start() > 10 })
		start := d.start()
		if got := d.describe(); got.Missed < start || got.Depth < 40-start-10 || got.Depth > 40-10 {
			t.Errorf("before the first claim: %v", got)
		}
		first := d.await(1)
		if got := d.describe(); len(first) != 1 || got.Missed < start || got.Missed+got.Depth != 40 {
			t.Errorf("after retention deleted %d records: %v", start, got)
		}
	})
}

// Retention holds records back for groups and queues only up to the configured limit.
func TestRetentionWaitsUpToItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := open(t, vfs.NewMem())
		d.flood(map[string]string{"retention-hold-bytes": "192KiB"})
		eventually(t, "retention", func() bool { return d.start() > 0 })
		d.passes()
		if left := 40 - d.start(); left < 12 || left > 30 {
			t.Errorf("%d records of 10 kB remain, want 12 to 30", left)
		}
	})
}

// A topic can be configured to keep the records that its groups and queues have not read yet.
func TestRetentionWaitsForGroupsAndQueues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := open(t, vfs.NewMem())
		d.flood(map[string]string{"retention-hold-bytes": "10MiB"})
		d.passes()
		all := d.claim(1000, 0)
		if len(all) != 40 || d.start() > 0 {
			t.Fatalf("got %d records from offset %d, want 40 from 0", len(all), d.start())
		}
		d.settle(ack, all...)
		ask[*quirev1.ResetGroupResponse](d, wire.TypeResetGroupRequest, &quirev1.ResetGroupRequest{
			Topic: "t", Group: "g", Start: &quirev1.Start{At: &quirev1.Start_End{End: true}},
		})
		eventually(t, "retention", func() bool { return d.start() > 10 })
	})
}

// When retention removes records of a lagging key, only those count as missed, not the acked records of other
// keys in the same span.
func TestOnlyDeferredRecordsCountAsMissed(t *testing.T) {
	for _, unread := range []int{0, 40} {
		t.Run(fmt.Sprint(unread, " others are not read"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { missBehindAKey(t, unread) })
		})
	}
}

func missBehindAKey(t *testing.T, unread int) {
	t.Helper()
	d := openWith(t, vfs.NewMem(), 0, coordinator.Config{MaintenanceEvery: 10 * time.Millisecond, MaxLine: 2})
	settings := map[string]string{"segment-bytes": "64KiB", "retention-bytes": "64KiB"}
	if _, err := d.node.Tenants.CreateTopic(t.Context(), "t", catalog.Log, settings); err != nil {
		t.Fatal(err)
	}
	d.set("order", "key")
	d.produce("t", "h0", "h1", "h2", "h3", "h4", "h5", "h6", "h7", "h8", "h9")
	held := d.await(1)
	d.want(held, "h0/1")
	pad := strings.Repeat("x", 10_000)
	for range 40 {
		d.produce("t", "c"+pad)
		d.settle(ack, d.await(1)...)
	}
	eventually(t, "retention", func() bool { return d.start() > 20 })
	for i := range unread {
		d.produce("t", string(rune('A'+i))+pad) // none of these keys lags
	}
	if unread > 0 {
		eventually(t, "retention of what was not read", func() bool { return d.start() > 60 })
	}
	acked := 41
	for range min(unread, 4) { // the other keys are read first
		d.settle(ack, d.await(1)...)
		acked++
	}
	d.settle(ack, held...)
	d.produce("t", "h10")
	for last := ""; last != "h10"; acked++ {
		got := d.await(1)
		if len(got) == 0 {
			t.Fatal("delivery of the key did not resume")
		}
		last = string(got[0].Value)
		d.settle(ack, got...)
	}
	for got := d.claim(1, 0); len(got) > 0; got = d.claim(1, 0) {
		d.settle(ack, got...)
		acked++
	}
	// The key's last record was deferred too, and may be miscounted as missed.
	if got, want := d.describe(), uint64(51+unread-acked); got.Missed < want || got.Missed > want+1 || got.Depth != 0 {
		t.Errorf("%d records, %d acked: Missed = %d, Depth = %d", 51+unread, acked, got.Missed, got.Depth)
	}
}

// The fetch returns a gap and no record.
func TestQueueCountsMissedRecordsOfEmptiedRange(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, _ vfs.FS) {
		d.set("order", "none") // creates the queue
		d.produce("t", "a", "b", "c")
		d.trimAll()
		d.wantAll()
		if got := d.describe(); got.Missed != 3 || got.Depth != 0 {
			t.Errorf("queue = %v, want 3 missed records and no others", got)
		}
	})
}

func (d *session) trimAll() {
	d.t.Helper()
	topic, err := d.Topics.Lookup("t")
	if err != nil {
		d.t.Fatal(err)
	}
	plan, err := topic.PlanTrim(d.t.Context(), logreader.Start{Kind: logreader.StartEnd})
	if err == nil {
		_, err = topic.Trim(d.t.Context(), logreader.Start{Kind: logreader.StartCursor, Cursor: plan.Before})
	}
	if err != nil {
		d.t.Fatal(err)
	}
}

func TestRecordsTrimmedAfterTheyWereReadCountAsMissed(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.drop(func(op operation) bool { return op.writesTo(statestore.Schedule) || op.writesLetters() })
		c.produceDelayed(time.Hour, "delayed")
		c.settle(reject, c.lease("rejected"))
		c.settle(nack, c.lease("nacked"))
		c.trimAll()
		c.crashAndHeal()
		c.want(c.await(10))
		if got := c.describe(); got.Missed != 3 || got.Depth != 0 {
			t.Errorf("queue = %v, want 3 missed records and no others", got)
		}
	})
}

package coordinator_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/testing/virtual"
)

var clearMissed = &quirev1.AlterQueueRequest{Topic: "t", Queue: "q", ClearMissed: true}

// listed returns the first group or queue in the list of readers, which is computed from the stored states.
func (d *session) listed(queue bool) *quirev1.ReaderLag {
	d.t.Helper()
	m := &quirev1.ListReaderLagRequest{OmitGroups: queue, OmitQueues: !queue}
	page, err := d.ListReaderLag(d.t.Context(), m, func(string) bool { return true })
	if err != nil {
		d.t.Fatal(err)
	}
	return page.Readers[0]
}

func (d *session) wantMissed(missed, depth uint64) {
	d.t.Helper()
	if got, listed := d.describe(), d.listed(true); got.Missed != missed || got.Depth != depth || listed.Missed != missed || listed.Lag.Records != depth {
		d.t.Errorf("the queue is described as %v and listed as %v, want %d missed and a depth of %d", got, listed, missed, depth)
	}
}

func TestMissedJobsShowWithoutClaimUntilCleared(t *testing.T) {
	for _, paused := range []bool{false, true} {
		inBubble(t, func(t *testing.T, d *session, fs vfs.FS) {
			d.produce("t", "a retried")
			d.settle(nack, d.await(1)...)
			d.close()
			d = open(t, fs)
			d.produce("t", "b unread", "c unread")
			ask[*quirev1.PauseResponse](d, wire.TypePauseRequest, &quirev1.PauseRequest{Topic: "t", Queue: "q", Resume: !paused})
			d.trimAll()
			d.produce("t", "d kept")
			d.wantMissed(3, 1)
			eventually(t, "the metric", func() bool { return d.gauge("quire_queue_missed_records") == 3 })

			ask[*quirev1.AlterQueueResponse](d, wire.TypeAlterQueueRequest, clearMissed)
			d.wantMissed(0, 1)
			d.close()
			d = open(t, fs)
			ask[*quirev1.PauseResponse](d, wire.TypePauseRequest, &quirev1.PauseRequest{Topic: "t", Queue: "q", Resume: true})
			d.settle(ack, d.wantAll("d kept")...)
			d.wantMissed(0, 0)
		})
	}
}

func TestMissedJobsOfShardedQueueAreCleared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openCut(t)
		d.wantAll()
		synctest.Wait()
		d.produce("t", oneEach('a', "")...)
		d.trimAll()
		if got := d.describe(); got.Missed == 0 || d.listed(true).Missed == 0 {
			t.Errorf("the queue is described as %v and listed as %v, want missed jobs", got, d.listed(true))
		}
		ask[*quirev1.AlterQueueResponse](d, wire.TypeAlterQueueRequest, clearMissed)
		d.wantAll()
		d.wantMissed(0, 0)
	})
}

func TestRetentionIsReportedBeforeAndAfterItDeletes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := open(t, vfs.NewMem())
		if _, err := d.node.Tenants.CreateTopic(t.Context(), "t", catalog.Log, map[string]string{"retention-age": "10s"}); err != nil {
			t.Fatal(err)
		}
		ask[*quirev1.ResetGroupResponse](d, wire.TypeResetGroupRequest, &quirev1.ResetGroupRequest{Topic: "t", Group: "g"})
		d.produce("t", "a redriven")
		d.redrive(d.reject(d.await(1)...))
		group := func() *quirev1.DescribeGroupResponse {
			return ask[*quirev1.DescribeGroupResponse](d, wire.TypeDescribeGroupRequest, &quirev1.DescribeGroupRequest{Topic: "t", Group: "g"})
		}
		virtual.Sleep(7 * time.Second)
		if risk := group().Retention; risk != nil {
			t.Errorf("the risk is %v at 70%% of the retention", risk)
		}
		virtual.Sleep(time.Second)
		if risk := group().Retention; risk.GetPercent() != 80 || risk.Limit != "10s" || d.listed(false).Retention.GetPercent() != 80 {
			t.Errorf("the risk is %v at 80%% of the retention", risk)
		}
		if d.describe().Retention != nil || d.listed(true).Retention != nil {
			t.Error("a redriven job is at risk, although it is not in the log")
		}
		// The copy that the redrive has appended is not among the missed records.
		eventually(t, "retention", func() bool { return group().Missed == 1 && d.listed(false).Missed == 1 })
		d.wantAll("a redriven")
		if missed := d.describe().Missed; missed != 0 {
			t.Errorf("the queue has missed %d jobs", missed)
		}
	})
}

func TestLongestLeaseCoversOnlyCurrentDelivery(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, _ vfs.FS) {
		d.produce("t", "a")
		job := d.await(1)
		for range 3 {
			virtual.Sleep(time.Second)
			d.settle(quirev1.SettleRequest_VERDICT_EXTEND, job...)
		}
		if l := d.describe().LongestLease; l.GetExtensions() != 3 || l.HeldMs != 3000 {
			t.Errorf("the longest lease is %v, want 3 extensions in 3 s", l)
		}
		d.settle(nack, job...)
		if d.await(1); d.describe().LongestLease != nil {
			t.Errorf("the next delivery has inherited the extensions: %v", d.describe().LongestLease)
		}
	})
}

package coordinator_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// blockHotKey leaves an ordered queue with 100 parked jobs of one key, and 200 more in the log.
func (d *session) blockHotKey() {
	d.t.Helper()
	d.set("order", "key")
	d.produce("t", slices.Repeat([]string{"h"}, 300)...)
	d.retryAfter(time.Hour, d.await(1)...)
	virtual.Sleep(time.Second) // in virtual time, until the jobs are parked
}

// finishOthers produces and acknowledges 20 rounds of jobs with other keys.
func (d *session) finishOthers() {
	d.t.Helper()
	for range 20 {
		d.produce("t", oneEach('A', "")...)
		d.settle(ack, d.wantAll(oneEach('A', "")...)...)
	}
}

func TestRetentionOfHotKeyIsReportedWithoutClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		d := open(t, fs)
		if _, err := d.node.Tenants.CreateTopic(t.Context(), "t", catalog.Log, map[string]string{"retention-age": "10s"}); err != nil {
			t.Fatal(err)
		}
		d.blockHotKey()
		d.finishOthers()
		virtual.Sleep(7 * time.Second)
		if got, listed := d.describe(), d.listed(true); got.Retention == nil || listed.Retention == nil {
			t.Errorf("the queue is described as %v and listed as %v, want a risk", got, listed)
		}
		d.wantMissed(0, 300)
		d.setPaused(true)
		eventually(t, "retention", func() bool { return d.start() >= 360 })
		d.wantMissed(200, 100)
		d.close()
		d = open(t, fs)
		eventually(t, "the metric", func() bool { return d.gauge("quire_queue_missed_records") == 200 })
		if got := d.describe(); got.Retention != nil || got.Counts.Blocked != 99 || got.Counts.Estimated {
			t.Errorf("after the loss: %v", got)
		}
		ask[*quirev1.AlterQueueResponse](d, wire.TypeAlterQueueRequest, clearMissed)
		d.wantMissed(0, 100)
	})
}

func TestPartlyRemovedHotKeyMissesOnlyItsOwnJobs(t *testing.T) {
	inBubble(t, func(t *testing.T, d *session, _ vfs.FS) {
		d.blockHotKey()
		d.finishOthers()
		topic, err := d.Topics.Lookup("t")
		if err != nil {
			t.Fatal(err)
		}
		plan, err := topic.PlanTrim(t.Context(), logreader.Start{Kind: logreader.StartEnd})
		if err != nil {
			t.Fatal(err)
		}
		d.produce("t", slices.Repeat([]string{"h kept"}, 30)...)
		d.finishOthers()
		if _, err = topic.Trim(t.Context(), logreader.Start{Kind: logreader.StartCursor, Cursor: plan.Before}); err != nil {
			t.Fatal(err)
		}
		// The trim also removes the parked jobs, in the background.
		eventually(t, "the trim", func() bool { return d.describe().Depth == 30 })
		if got := d.describe(); got.Missed != 300 {
			t.Errorf("before a claim: %v", got)
		}
		for range 30 {
			d.settle(ack, d.await(1)...)
		}
		d.wantMissed(300, 0)
	})
}

func TestPurgeKeepsCountOfMissedJobs(t *testing.T) {
	for _, sharded := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			d := openTrio(t, vfs.NewMem(), 0)
			if _, err := d.node.Tenants.CreateTopic(t.Context(), "t", catalog.Log, map[string]string{"retention-age": "10s"}); err != nil {
				t.Fatal(err)
			}
			if d.set("order", "key"); sharded {
				d.cut()
			}
			d.blockHotKey()
			d.finishOthers()
			eventually(t, "retention", func() bool { return d.start() >= 360 })
			d.wantMissed(200, 100)
			if got := d.describe(); got.Counts.Estimated != sharded {
				t.Errorf("sharded is %v, and the counts are %v", sharded, got.Counts)
			}
			ask[*quirev1.ResetQueueResponse](d, wire.TypeResetQueueRequest, &quirev1.ResetQueueRequest{
				Topic: "t", Queue: "q", Id: 1, Start: &quirev1.Start{At: &quirev1.Start_End{End: true}},
			})
			d.wantMissed(200, 0)
		})
	}
}

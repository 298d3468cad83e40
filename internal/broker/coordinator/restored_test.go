package coordinator_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// A backup can catch a queue while it is handed over with its leases. The original cluster then issues further receipts
// with the same nonce, which must not be valid in the restored one.
func TestRestoreEndsHandedOverReceipts(t *testing.T) {
	for _, restored := range []bool{false, true} {
		withCluster(t, func(t *testing.T, c *cluster) {
			c.produce("t", "a1")
			job := c.claim(1, time.Hour)[0]
			c.nodes[0].Load().coordinator.HandOver(t.Context(), func(context.Context) {})
			if restored {
				c.epoch.Add(2 * catalog.MinRestoreEpochs)
			}
			c.crash()
			if acked := c.confirms(quirev1.SettleRequest_VERDICT_ACK, job); acked == restored {
				t.Errorf("restored = %v: the receipt was accepted = %v", restored, acked)
			}
		})
	}
}

// After a restart, the payloads of the open records are read again, some from the schedule and some from the log.
func TestClaimRereadsManyScheduledRecordsAndThenLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 70
		fs := vfs.NewMem()
		d := open(t, fs)
		d.create("t")
		d.produceDelayed(11*time.Second, slices.Repeat([]string{"late"}, n)...)
		d.want(d.claim(1, 0))
		virtual.Sleep(12 * time.Second)
		leased := d.await(n)
		d.produce("t", "plain", "acked")
		if leased = append(leased, d.await(2)...); len(leased) != n+2 {
			t.Fatalf("leased %d records", len(leased))
		}
		d.settle(quirev1.SettleRequest_VERDICT_ACK, leased[n+1])
		d.close()
		if got := open(t, fs).await(100); len(got) != n+1 {
			t.Errorf("claimed %d records, want %d", len(got), n+1)
		}
	})
}

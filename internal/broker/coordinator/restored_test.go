package coordinator_test

import (
	"context"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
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

//go:build ci

package kafka_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/testing/virtual"
)

func TestDeadNodeStaysInMetadataAfterItsGroupsHaveMoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := startCluster(t)
		c, dead := nodes[0].dial(), nodes[2].admin.Kafka().Brokers().Self
		listed := func() int {
			return len(roundTrip[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{Version: 9}).Brokers)
		}
		check(t, nodes[2].node.Close())
		virtual.Sleep(8 * time.Second)
		if n := listed(); n != 3 {
			t.Errorf("metadata lists %d nodes after 8 s, want 3", n)
		}
		for group := range 30 {
			req := &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: fmt.Sprint(group)}
			if roundTrip[*kmsg.FindCoordinatorResponse](c, req).NodeID == dead {
				t.Errorf("the dead node coordinates group %d", group)
			}
		}
		virtual.Sleep(4 * time.Second)
		if n := listed(); n != 2 {
			t.Errorf("metadata lists %d nodes after 12 s, want 2", n)
		}
	})
}

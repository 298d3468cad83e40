//go:build ci

package node_test

import (
	"fmt"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
)

// HandOver moves leadership of all ranges to other brokers, and writes continue.
func TestHandOverTransfersAllRanges(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		const topics = 5
		for i := range topics {
			create(t, c.nodes[0].Broker, fmt.Sprint("t", i), nil)
			produceAll(t, c.nodes[0].Broker, fmt.Sprint("t", i), numbers(0, 5))
		}
		leaders := func() map[ident.StoreID]int {
			n := map[ident.StoreID]int{}
			for i := range topics {
				topic, err := c.nodes[0].Topics.Lookup(fmt.Sprint("t", i))
				if err != nil {
					t.Fatal(err)
				}
				topic.Refresh()
				n[topic.Info().Ranges[0].Owner.Store]++
			}
			return n
		}
		before := leaders()
		c.nodes[0].HandOver(t.Context())
		after := leaders()
		if len(before) != 1 || len(after) == 0 {
			t.Fatalf("leaders = %v before the transfer and %v after", before, after)
		}
		for store := range before {
			if after[store] > 0 {
				t.Errorf("stopping node still leads %d ranges", after[store])
			}
		}
		for i := range topics {
			topic := fmt.Sprint("t", i)
			produceAll(t, c.nodes[0].Broker, topic, numbers(5, 7)) // forwarded to the new leader
			got, _ := readAll(t, c.nodes[2].Broker, topic, logreader.Start{}, 0)
			same(t, got, numbers(0, 7))
		}
	})
}

package sim

import (
	"testing"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/testing/testscale"
)

func TestTransactionsApplyExactlyOnceUnderFaults(t *testing.T) {
	t.Parallel()
	var sum Counts
	for _, topic := range []catalog.TopicType{catalog.Log, catalog.Cache, catalog.Counter} {
		for i := range testscale.Pick[uint64](3, 20) {
			cfg := Config{Seed: 1 + i + i%2*firstPlanned, Faults: shortFaults, Type: topic, Scenario: "transactions"}
			counts, err := Run(cfg)
			if err != nil {
				t.Fatalf("%v\n\treplay it: go run ./internal/testing/sim/cmd -scenario transactions -seeds 1 -from %d -type %v -faults %v -trace",
					err, cfg.Seed, topic, shortFaults)
			}
			sum.Add(counts)
		}
	}
	t.Log(sum)
	if min(sum.Transactions, sum.HeldConditions, sum.RejectedTransactions, sum.LateDeliveries, sum.Splits, sum.Merges, sum.Trims) == 0 {
		t.Errorf("the runs lack an event that the test depends on: %v", sum)
	}
}

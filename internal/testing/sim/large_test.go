//go:build scale

package sim

import (
	"fmt"
	"testing"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

func TestHundredNodesKeepInvariantsUnderFaults(t *testing.T) {
	for seed, topic := range map[uint64]catalog.TopicType{
		1: catalog.Log, 2: catalog.Cache, firstPlanned: catalog.Counter, firstSharded: catalog.Log,
	} {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			counts, err := Run(Config{Seed: seed, Faults: shortFaults, Type: topic, Scenario: "large"})
			if err != nil {
				t.Fatalf("%v\n\treplay it: go run ./internal/testing/sim/cmd -scenario large -seeds 1 -from %d -type %v -faults %v -trace",
					err, seed, topic, shortFaults)
			}
			if t.Log(counts); counts.Appended == 0 || counts.Blocked > 0 {
				t.Error("the run appended nothing, or ended without a majority of replicas")
			}
		})
	}
}

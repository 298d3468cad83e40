package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/testing/testscale"
)

// shortFaults is the length of the fault phase in tests. Use internal/testing/sim/cmd for longer searches.
const shortFaults = 15 * time.Second

func TestClusterKeepsInvariantsUnderFaults(t *testing.T) {
	t.Parallel()
	var sum Counts
	for _, c := range []struct {
		topic       catalog.TopicType
		from, seeds uint64
	}{
		{catalog.Log, 1, 80},
		{catalog.Cache, 1, 30},
		{catalog.Counter, 1, 30},
		{catalog.Log, firstPlanned, 20},
		{catalog.Cache, firstPlanned, 20},
		{catalog.Log, firstSharded, 20},
	} {
		for seed := c.from; seed < c.from+testscale.Pick(c.seeds/10, c.seeds); seed++ {
			counts, err := Run(Config{Seed: seed, Faults: shortFaults, Type: c.topic})
			if err != nil {
				t.Errorf("%v\n\treplay it: go run ./internal/testing/sim/cmd -seeds 1 -from %d -type %v -faults %v -trace", err, seed, c.topic, shortFaults)
			}
			sum.Add(counts)
		}
	}
	t.Log(sum)
	if missing := sum.Missing(); testscale.Long() && len(missing) > 0 {
		t.Errorf("no run had the events %v", missing)
	}
}

func TestRunIsDeterministic(t *testing.T) {
	t.Parallel()
	for seed := testscale.Pick[uint64](3, 1); seed <= 4; seed++ {
		topic := catalog.Log
		if seed == 4 {
			topic = catalog.Cache
		}
		var traces [2][]string
		var counts [2]Counts
		for i := range traces {
			s := newSim(Config{Seed: seed, Trace: true, Type: topic})
			if err := s.simulate(shortFaults); err != nil {
				t.Fatal(err)
			}
			traces[i], counts[i] = s.Trace, s.counts
		}
		if counts[0] != counts[1] || !slices.Equal(traces[0], traces[1]) {
			t.Errorf("seed %d is not deterministic:\n%v\n%v", seed, counts[0], counts[1])
		}
	}
}

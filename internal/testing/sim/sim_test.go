package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

// shortFaults is a fault phase short enough to keep the tests under a minute on one core. Use internal/testing/sim/cmd
// for longer searches.
const shortFaults = 15 * time.Second

func TestClusterKeepsInvariantsUnderFaults(t *testing.T) {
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
		for seed := c.from; seed < c.from+c.seeds; seed++ {
			counts, err := Run(Config{Seed: seed, Faults: shortFaults, Type: c.topic})
			if err != nil {
				t.Errorf("%v\n\treplay it: go run ./internal/testing/sim/cmd -seeds 1 -from %d -type %v -faults %v -trace", err, seed, c.topic, shortFaults)
			}
			sum.Add(counts)
		}
	}
	t.Log(sum)
	for _, name := range sum.Missing() {
		t.Errorf("in all the runs there was no %s", name)
	}
}

func TestRunIsDeterministic(t *testing.T) {
	for seed := uint64(1); seed <= 4; seed++ {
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
			t.Errorf("seed %d gives two runs:\n%v\n%v", seed, counts[0], counts[1])
		}
	}
}

//go:build ci && strength

package repolint

import (
	"flag"
	"regexp"
	"testing"
	"time"
)

var (
	firstSeed = flag.Int("from", 1, "the first seed that TestSimulationStrength tries")
	maxSeeds  = flag.Int("seeds", 200, "the maximum number of seeds that TestSimulationStrength tries for each mutant")
)

// clusterCode matches the files that implement replication, consensus, failover and coordination.
var clusterCode = regexp.MustCompile(
	`^internal/(replication|metadata/(controlplane|multiraft)|broker/(coordinator|membership|repair|topics)|state/outbox)/`)

// TestSimulationStrength reports how many seeds the whole-broker simulation needs to detect each mutant of cluster
// behaviour. It is a measurement: a survivor calls for a better workload, and does not fail the test.
func TestSimulationStrength(t *testing.T) {
	builds := planBuilds(t, selectedGuarantees(t))
	// Map order varies, so runs that reach their time limit do not all omit the same mutants.
	for mutant := range clusterMutants(t) {
		t.Run(mutant, func(t *testing.T) {
			t.Parallel()
			if outOfTime(t) {
				t.Logf("%s: not measured, because the time limit is near", mutant)
				return
			}
			sim := simulation{builds.of(t, mutant).binary(t, simulationPackage), mutant}
			tried := 0
			for ; tried < *maxSeeds && !outOfTime(t); tried++ {
				if seed := *firstSeed + tried; sim.fails(t, seed) {
					t.Logf("%s: detected after %d seeds, by seed %d", mutant, tried+1, seed)
					return
				}
			}
			t.Logf("%s: survived %d seeds", mutant, tried)
		})
	}
}

// outOfTime reports whether another seed could exceed the test's time limit. A seed that hangs takes five minutes.
func outOfTime(t *testing.T) bool {
	deadline, ok := t.Deadline()
	return ok && time.Until(deadline) < 6*time.Minute
}

// clusterMutants returns the selected mutants that change clusterCode or are killed by a script.
func clusterMutants(t *testing.T) map[string]bool {
	mutants := map[string]bool{}
	for _, g := range selectedGuarantees(t) {
		for _, p := range g.proofs {
			for file := range mutatedFiles(t, p.mutant) {
				if p.pkg == simulationPackage || clusterCode.MatchString(file) {
					mutants[p.mutant] = true
				}
			}
		}
	}
	return mutants
}

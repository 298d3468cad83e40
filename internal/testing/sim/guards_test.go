//go:build guards

package sim

import (
	"errors"
	"flag"
	"slices"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/testing/seedhint"
)

var update = flag.Bool("update", false, "rewrite testdata/hints.txt")

// maxSearchSeeds limits the search for one rule. A run takes about 0.1 s.
const maxSearchSeeds = 5000

// elsewhere lists the rules whose removal this simulation does not detect within the search limit, each with
// the test that covers it instead.
var elsewhere = map[string]string{
	"C5 a context of a read is used once":               "multiraft.TestReadContextsAreUnique",
	"R4 how the segment ended is read from the catalog": "the simulation of internal/replication/quorum",
	"R6 the promise is durable before the answer":       "the simulation of internal/replication/quorum",
	"I4 a sealed segment takes nothing":                 "quorum.TestSealedSegmentRejectsAppendPastItsEnd",
	"K7 what leaves the log leaves the index":           "leader.TestDiskFullRollsBackKeyIndex",
	"R9 a refusal is current":                           "leader.TestRejectionWithoutLeaseWaitsForCommit",
}

// scenarioFor names a scenario for each rule that the default mix of faults rarely exercises.
var scenarioFor = map[string]string{
	"K6 an expiry is told when the log has it":    "clocks",
	"P only who ended a range hands its state on": "rolls",
	"R4 an unknown outcome does not unfreeze":     "rolls",
}

// The simulation must fail when any one rule is disabled. The seeds in testdata/hints.txt only shorten the search.
// If a change makes this test slow, store new ones:
//
//	go test -tags guards ./internal/testing/sim -run DisabledRule -update
//
// If a rule takes hundreds of seeds, give it a scenario. This command shows how many seeds detect it:
//
//	go run -tags guards ./internal/testing/sim/cmd -faults 15s -broken RULE -scenario NAME
func TestSimulationDetectsEachDisabledRule(t *testing.T) {
	var rules []seedhint.Rule
	for _, name := range Rules() {
		if elsewhere[name] != "" {
			continue
		}
		first := uint64(1)
		if strings.HasPrefix(name, "C3 ") {
			first = firstSharded
		}
		rules = append(rules, seedhint.Rule{Name: name, First: first, Seeds: maxSearchSeeds, Detects: func(seed uint64) bool {
			_, err := Run(Config{Seed: seed, Faults: shortFaults, Broken: name, Scenario: scenarioFor[name]})
			var v *Violation
			if err != nil && !errors.As(err, &v) {
				t.Errorf("%s: %v", name, err)
			}
			return err != nil
		}})
	}
	seedhint.Check(t, "testdata/hints.txt", *update, rules)
}

// A scenario must fail only because of the disabled rule, so it has to pass with all rules enabled.
func TestScenariosKeepInvariants(t *testing.T) {
	for _, name := range slices.DeleteFunc(Scenarios(), func(name string) bool { return name == "large" }) { // see large_test.go
		for seed := uint64(1); seed <= 6; seed++ {
			topic := []catalog.TopicType{catalog.Log, catalog.Cache, catalog.Counter}[seed%3]
			if _, err := Run(Config{Seed: seed, Faults: shortFaults, Type: topic, Scenario: name}); err != nil {
				t.Errorf("scenario %s, %v: %v", name, topic, err)
			}
		}
	}
}

// Package seedhint checks that a seeded simulation detects the removal of each protocol rule.
//
// Which seed detects a missing rule depends on the simulation's schedule, and almost any change to the simulated
// code shifts that schedule. A stored seed is therefore only a hint. It is tried first; if it misses, a bounded
// search follows, and the check fails only if no seed detects the missing rule.
//
// A hint file has one line for each rule: the seed, a tab and the rule's name.
package seedhint

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
)

// Rule is a rule that a simulation can disable.
type Rule struct {
	Name string
	// The search tries Seeds seeds, starting at First.
	First, Seeds uint64
	// Detects runs the simulation without the rule and reports whether it found a violation. Different rules
	// run concurrently.
	Detects func(seed uint64) bool
}

// Check runs a subtest for each rule, with the hints in file. If update is set, it then stores the seeds that
// detected the rules.
func Check(t *testing.T, file string, update bool, rules []Rule) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	hints, err := parse(string(text))
	if err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	seeds := make([]uint64, len(rules))
	for i, r := range rules {
		seeds[i] = hints[r.Name] // kept if -run excludes the rule
		t.Run(r.Name, func(t *testing.T) {
			t.Parallel()
			seed, ok := r.search(seeds[i])
			if !ok {
				t.Fatalf("none of the %d seeds from %d detects that the rule is disabled", r.Seeds, r.First)
			}
			if seed != seeds[i] {
				t.Logf("hint %d missed and seed %d detects the rule; run with -update to store it", seeds[i], seed)
			}
			seeds[i] = seed
		})
	}
	if update {
		t.Cleanup(func() { // runs after the parallel subtests
			var out []byte
			for i, r := range rules {
				out = fmt.Appendf(out, "%d\t%s\n", seeds[i], r.Name)
			}
			if err := os.WriteFile(file, out, 0o644); err != nil {
				t.Error(err)
			}
		})
	}
}

// search returns a seed that detects the missing rule, trying hint first. A hint of 0 means that there is none.
func (r Rule) search(hint uint64) (seed uint64, ok bool) {
	if hint != 0 && r.Detects(hint) {
		return hint, true
	}
	for seed := r.First; seed < r.First+r.Seeds; seed++ {
		if seed != hint && r.Detects(seed) {
			return seed, true
		}
	}
	return 0, false
}

func parse(text string) (map[string]uint64, error) {
	hints := map[string]uint64{}
	for line := range strings.Lines(text) {
		number, name, ok := strings.Cut(strings.TrimSpace(line), "\t")
		seed, err := strconv.ParseUint(number, 10, 64)
		if !ok || err != nil {
			return nil, fmt.Errorf("a line must have a seed, a tab and a rule name, got %q", line)
		}
		hints[name] = seed
	}
	return hints, nil
}

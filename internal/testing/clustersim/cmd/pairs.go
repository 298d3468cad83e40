package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"slices"
	"strings"
)

// sampledPlans is the number of plans from which the runner learns which pairs of features a seed can combine. The rarest
// pairs occur in about one plan of 2,000.
const sampledPlans = 50_000

// pairSet holds pairs of features, each in alphabetical order.
type pairSet map[[2]string]bool

// addRuns adds the pairs in each of the simulation's lines "FEATURES NAME...".
func (s pairSet) addRuns(output string) {
	for line := range strings.Lines(output) {
		if list, ok := strings.CutPrefix(line, "FEATURES "); ok {
			names := slices.Sorted(strings.FieldsSeq(list))
			for i, first := range names {
				for _, second := range names[i+1:] {
					s[[2]string{first, second}] = true
				}
			}
		}
	}
}

// possiblePairs returns the pairs of features that the plans of many seeds contain.
func (r *runner) possiblePairs(ctx context.Context) (pairSet, error) {
	out, err := exec.CommandContext(ctx, r.program, append([]string{fmt.Sprint("-sample-plans=", sampledPlans)}, r.reduction...)...).Output()
	if err != nil {
		return nil, fmt.Errorf("cannot sample the plans: %w", err)
	}
	possible := pairSet{}
	possible.addRuns(string(out))
	return possible, nil
}

// reportMissing lists the possible pairs that are not in s. Each appears once, in the line of the feature that lacks more.
func (s pairSet) reportMissing(out io.Writer, possible pairSet) {
	missing := slices.DeleteFunc(slices.Collect(maps.Keys(possible)), func(pair [2]string) bool { return s[pair] })
	fmt.Fprintf(out, "%d of %d possible pairs of features were never combined\n", len(missing), len(possible))
	counts, partners := map[string]int{}, map[string][]string{}
	for _, pair := range missing {
		counts[pair[0]]++
		counts[pair[1]]++
	}
	for _, pair := range missing {
		first, second := pair[0], pair[1]
		if counts[second] > counts[first] {
			first, second = second, first
		}
		partners[first] = append(partners[first], second)
	}
	for _, name := range slices.Sorted(maps.Keys(partners)) {
		fmt.Fprintf(out, "    %s with %s\n", name, strings.Join(slices.Sorted(slices.Values(partners[name])), ", "))
	}
}

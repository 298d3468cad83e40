//go:build simruntime

package clustersim

import (
	"fmt"
	"slices"
	"strings"
)

// features returns the names of all that the plan combines. The runner reports the pairs that no run has combined.
func (p plan) features() (names []string) {
	add := func(kind string, list ...string) {
		for _, name := range list {
			names = append(names, kind+":"+name)
		}
	}
	add("fault", p.faults...)
	add("operation", p.operations...)
	add("sequel", splitList(p.sequel)...)
	add("workload", p.workloads...)
	add("mix", p.traits...)
	return slices.Compact(names)
}

// exercisedFeatures returns the plan's features without the faults that were not injected, the operations that never succeeded,
// and the sharding of a queue that was not busy enough.
func (w *world) exercisedFeatures() []string {
	return slices.DeleteFunc(w.features(), func(name string) bool {
		optional := strings.HasPrefix(name, "fault:") || strings.HasPrefix(name, "operation:") || name == "mix:sharded-jobs"
		return optional && !w.exercised[name]
	})
}

// printFeatures prints the line that the runner reads.
func printFeatures(names []string) { fmt.Println("FEATURES", strings.Join(names, " ")) }

//go:build ci

package e2e

import (
	"iter"
	"os"
)

// upgradeSteps yields the steps of a rolling upgrade from the program in QUIRE_RELEASED: each node, and the program to restart it with.
// The last steps have "" for the current build. If the release is below the floor, QUIRE_FLOOR names the program to pass through.
func (c *cluster) upgradeSteps() iter.Seq2[*machine, string] {
	programs := []string{""}
	if floor := os.Getenv("QUIRE_FLOOR"); floor != "" {
		programs = []string{floor, ""}
	}
	return func(yield func(*machine, string) bool) {
		for _, program := range programs {
			for _, m := range c.nodes {
				if !yield(m, program) {
					return
				}
			}
		}
	}
}

// secretFlags returns the flags that give a program of upgradeSteps the cluster secret, which file holds too.
func secretFlags(program, secret, file string) []string {
	if program == "" {
		return []string{"--secret", secret}
	}
	return []string{"--secret-file", file}
}

//go:build ci

package repolint

import (
	"errors"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
)

// scriptSeeds is the number of seeds under which a script must kill its mutant. A script forces the dangerous
// order of events, so it must not depend on a lucky schedule.
const scriptSeeds = 5

// killWithScript runs the proof's script against its mutant, and expects it to fail under every seed.
func killWithScript(t *testing.T, p proof) {
	sim := buildSimulation(t, p.mutant)
	for seed := 1; seed <= scriptSeeds; seed++ {
		if !sim.fails(t, seed, "--scripts", "^"+p.test+"$") {
			t.Errorf("%s still passes with the mutant %s under seed %d", p.test, p.mutant, seed)
		}
	}
}

// A simulation is a build of the whole-broker simulation.
type simulation struct{ binary string }

// buildSimulation builds the simulation with a mutant applied. Building is a step of its own, so that a mutant
// that does not compile is not counted as killed.
func buildSimulation(t *testing.T, mutant string) simulation {
	binary := filepath.Join(t.TempDir(), "simulation")
	run(t, nil, "tools/simulate", "--overlay", writeOverlay(t, mutatedFiles(t, mutant)), "--build", binary)
	return simulation{binary}
}

// fails runs one seed, with more arguments for tools/simulate, and reports whether it found a violation.
func (s simulation) fails(t *testing.T, seed int, args ...string) bool {
	args = append([]string{"--binary", s.binary, "--from", strconv.Itoa(seed), "--seeds", "1"}, args...)
	cmd := exec.CommandContext(t.Context(), "tools/simulate", args...)
	cmd.Dir = root()
	out, err := cmd.CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 1 {
		return true
	}
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return false
}

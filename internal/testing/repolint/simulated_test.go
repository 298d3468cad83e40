//go:build ci

package repolint

import (
	"errors"
	"os/exec"
	"strconv"
	"testing"
)

// scriptSeeds is the number of seeds under which a script must kill its mutant. A script forces the dangerous
// order of events, so it must not depend on a lucky schedule.
const scriptSeeds = 5

// killWithScript runs the proof's script against its mutant, and expects it to fail under every seed.
func killWithScript(t *testing.T, b *build, p proof) {
	binary, script := b.binary(t, p.pkg), []string{"--scripts", "^" + p.test + "$"}
	if b.combined && (simulation{binary: binary}).fails(t, 1, script...) {
		t.Fatalf("%s fails even without a mutant", p.test)
	}
	sim := simulation{binary, p.mutant}
	for seed := 1; seed <= scriptSeeds; seed++ {
		if !sim.fails(t, seed, script...) {
			t.Errorf("%s still passes with the mutant %s under seed %d", p.test, p.mutant, seed)
		}
	}
}

// A simulation is a build of the whole-broker simulation, and the mutant to turn on in it.
type simulation struct{ binary, mutant string }

// fails runs one seed, with more arguments for tools/simulate, and reports whether it found a violation.
func (s simulation) fails(t *testing.T, seed int, args ...string) bool {
	args = append([]string{"--binary", s.binary, "--from", strconv.Itoa(seed), "--seeds", "1"}, args...)
	cmd := exec.CommandContext(t.Context(), "tools/simulate", args...)
	cmd.Dir = root()
	cmd.Env = append(cmd.Environ(), activeVariable+"="+s.mutant)
	out, err := cmd.CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 1 {
		return true
	}
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return false
}

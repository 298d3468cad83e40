//go:build ci

package repolint

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// mutantsVariable is the environment variable that selects mutants by name, separated by commas or spaces. By
// default all mutants are selected.
const mutantsVariable = "QUIRE_MUTANTS"

// TestMutantsAreKilled checks that the test cited for each guarantee fails when the guarantee's mutant is
// applied.
func TestMutantsAreKilled(t *testing.T) {
	guarantees := selectedGuarantees(t)
	builds := planBuilds(t, guarantees)
	for _, g := range guarantees {
		for _, p := range g.proofs {
			t.Run(g.id+"/"+p.mutant, func(t *testing.T) {
				t.Parallel()
				b, kill := builds.of(t, p.mutant), killWithTest
				if p.pkg == simulationPackage {
					kill = killWithScript
				}
				kill(t, b, p)
			})
		}
	}
}

// selectedGuarantees returns the guarantees, each with only the proofs that cite a selected mutant.
func selectedGuarantees(t *testing.T) []guarantee {
	tree := repository(t)
	names := strings.Fields(strings.ReplaceAll(os.Getenv(mutantsVariable), ",", " "))
	guarantees, _ := parseGuarantees(string(tree.files[guaranteesIndex]))
	cited := map[string]bool{}
	for i, g := range guarantees {
		guarantees[i].proofs = slices.DeleteFunc(g.proofs, func(p proof) bool {
			cited[p.mutant] = true
			return p.mutant == "" || len(names) > 0 && !slices.Contains(names, p.mutant)
		})
	}
	for _, name := range names {
		if !cited[name] {
			t.Errorf("%s names the mutant %s, which %s does not cite", mutantsVariable, name, guaranteesIndex)
		}
	}
	return guarantees
}

// mutatedFiles returns the files that a mutant changes, with their new content.
func mutatedFiles(t *testing.T, mutant string) map[string][]byte {
	tree := repository(t)
	text, ok := tree.files[mutantPath(mutant)]
	if !ok {
		t.Fatalf("no mutant %s", mutant)
	}
	changed, err := mutate(tree, string(text))
	if err != nil {
		t.Fatal(err)
	}
	return changed
}

// killWithTest runs the proof's test against its mutant and expects it to fail.
func killWithTest(t *testing.T, b *build, p proof) {
	if b.combined {
		if out, failed := runProof(t, b, p, nil); failed {
			t.Fatalf("%s fails even without a mutant:\n%s", p.test, out)
		}
	}
	var args []string
	if repository(t).importedByTests(p.pkg, "pgregory.net/rapid") {
		// Run enough checks to make a rare failure reliable. The counterexample is not needed, so skip
		// shrinking.
		args = append(args, "-rapid.checks=5000", "-rapid.shrinktime=0s", "-rapid.nofailfile")
	}
	// Whether a test hits the bug can depend on scheduling. A hang counts as a failure, so each attempt needs its own timeout.
	const attempts = 5
	for attempt := 1; ; attempt++ {
		out, failed := runProof(t, b, p, []string{activeVariable + "=" + p.mutant, "QUIRE_LONG=1"}, args...)
		if failed {
			return
		}
		if attempt == attempts {
			t.Fatalf("%s still passes with the mutant %s:\n%s", p.test, p.mutant, out)
		}
	}
}

// runProof runs the proof's test with more environment variables and arguments.
func runProof(t *testing.T, b *build, p proof, env []string, args ...string) (output string, failed bool) {
	pattern := "^" + p.test + "$"
	if p.sub != "" {
		pattern += "/^" + p.sub + "$"
	}
	args = append([]string{"-test.v", "-test.failfast", "-test.timeout=3m", "-test.run=" + pattern}, args...)
	cmd := exec.CommandContext(t.Context(), b.binary(t, p.pkg), args...)
	cmd.Dir = filepath.Join(root(), p.pkg)
	cmd.Env = slices.Concat(cmd.Environ(), env, []string{overlayVariable + "=" + b.overlay})
	out, err := cmd.CombinedOutput()
	if !strings.Contains(string(out), "=== RUN") {
		t.Fatalf("%s did not start: %v\n%s", p.test, err, out)
	}
	return string(out), err != nil
}

// importedByTests reports whether the tests of pkg import the given package.
func (t *tree) importedByTests(pkg, imported string) bool {
	return slices.ContainsFunc(t.packages()[pkg], func(s source) bool {
		return s.test && slices.Contains(s.imports(), imported)
	})
}

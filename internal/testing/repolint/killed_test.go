//go:build ci

package repolint

import (
	"bytes"
	"encoding/json"
	"errors"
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
// applied. Each mutant needs its own build.
func TestMutantsAreKilled(t *testing.T) {
	for _, g := range selectedGuarantees(t) {
		for _, p := range g.proofs {
			t.Run(g.id+"/"+p.mutant, func(t *testing.T) {
				t.Parallel() // a build uses only about one CPU
				if p.pkg == simulationPackage {
					killWithScript(t, p)
				} else {
					killWithTest(t, p)
				}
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

// killWithTest runs the proof's test against its mutant and expects it to fail. The mutant is applied through a
// build overlay, so the working tree is not modified.
func killWithTest(t *testing.T, p proof) {
	overlay := writeOverlay(t, mutatedFiles(t, p.mutant))
	pattern := "^" + p.test + "$"
	if p.sub != "" {
		pattern += "/^" + p.sub + "$"
	}
	args := []string{
		"test", "-tags=ci", "-overlay=" + overlay, "-count=1", "-failfast", "-vet=off", "-timeout=3m",
		"-run=" + pattern, "./" + p.pkg,
	}
	if repository(t).importedByTests(p.pkg, "pgregory.net/rapid") {
		// Run enough checks to make a rare failure reliable. The counterexample is not needed, so skip
		// shrinking.
		args = append(args, "-rapid.checks=5000", "-rapid.shrinktime=0s", "-rapid.nofailfile")
	}
	if p.pkg == "internal/testing/e2e" {
		// Whether a multi-process test hits the bug can depend on timing, so repeat it.
		args = append(args, "-count=5")
	}
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Dir = root()
	cmd.Env = append(os.Environ(), overlayVariable+"="+overlay, "QUIRE_LONG=1")
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	switch {
	case err == nil:
		t.Errorf("%s still passes with the mutant %s:\n%s", p.test, p.mutant, out)
	case !errors.As(err, &exit):
		t.Fatal(err)
	case bytes.Contains(out, []byte("[build failed]")) || bytes.Contains(out, []byte("[setup failed]")):
		t.Errorf("the mutant %s does not build:\n%s", p.mutant, out)
	case !bytes.Contains(out, []byte("FAIL")):
		t.Errorf("the test of the mutant %s was not run:\n%s", p.mutant, out)
	}
}

// importedByTests reports whether the tests of pkg import the given package.
func (t *tree) importedByTests(pkg, imported string) bool {
	return slices.ContainsFunc(t.packages()[pkg], func(s source) bool {
		return s.test && slices.Contains(s.imports(), imported)
	})
}

// writeOverlay writes the changed files and an overlay file for the go command, and returns the overlay's path.
func writeOverlay(t *testing.T, changed map[string][]byte) string {
	t.Helper()
	dir := t.TempDir()
	base, err := filepath.Abs(root())
	if err != nil {
		t.Fatal(err)
	}
	replace := map[string]string{}
	for name, content := range changed {
		file := filepath.Join(dir, strings.ReplaceAll(name, "/", "_"))
		if err := os.WriteFile(file, content, 0o600); err != nil {
			t.Fatal(err)
		}
		replace[filepath.Join(base, filepath.FromSlash(name))] = file
	}
	list, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(file, list, 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

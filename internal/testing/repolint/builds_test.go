//go:build ci

package repolint

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// A build compiles tests with some source files replaced. It uses an overlay, so the working tree is not modified.
// Compiling is a step of its own, so that a mutant that does not compile is not counted as killed.
type build struct {
	dir, overlay string
	combined     bool     // the mutants are off unless activeVariable names one
	compiled     sync.Map // for each package, a func() error that compiles it once
}

func newBuild(t *testing.T, changed map[string][]byte) *build {
	return &build{dir: t.TempDir(), overlay: writeOverlay(t, changed)}
}

// binary returns the path of the program that runs a package's tests.
func (b *build) binary(t *testing.T, pkg string) string {
	binary := filepath.Join(b.dir, strings.ReplaceAll(pkg, "/", "_")+".test")
	compile, _ := b.compiled.LoadOrStore(pkg, sync.OnceValue(func() error {
		cmd := exec.CommandContext(t.Context(), "go", "test", "-c", "-tags=ci", "-vet=off", "-overlay", b.overlay, "-o", binary, "./"+pkg)
		if pkg == simulationPackage {
			cmd = exec.CommandContext(t.Context(), "tools/simulate", "--overlay", b.overlay, "--build", binary)
		}
		cmd.Dir = root()
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s does not build: %w\n%s", pkg, err, out)
		}
		return nil
	}))
	if err := compile.(func() error)(); err != nil {
		t.Fatal(err)
	}
	return binary
}

// mutantBuilds knows which build contains each mutant.
type mutantBuilds struct {
	shared   *build
	isShared map[string]bool
}

func planBuilds(t *testing.T, guarantees []guarantee) mutantBuilds {
	c, isShared := newCombination(repository(t).files), map[string]bool{}
	for _, g := range guarantees {
		for _, p := range g.proofs {
			// This package's rules read the sources, where they would see the inactive mutants too.
			if !isShared[p.mutant] && p.pkg != "internal/testing/repolint" {
				isShared[p.mutant] = c.add(p.mutant, mutatedFiles(t, p.mutant))
			}
		}
	}
	shared := newBuild(t, c.files())
	shared.combined = true
	return mutantBuilds{shared, isShared}
}

func (m mutantBuilds) of(t *testing.T, mutant string) *build {
	if m.isShared[mutant] {
		return m.shared
	}
	return newBuild(t, mutatedFiles(t, mutant))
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

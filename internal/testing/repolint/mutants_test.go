package repolint

import (
	"fmt"
	"go/parser"
	"go/token"
	"path"
	"strings"
	"testing"
)

// mutantsDir holds one patch per mutant. A mutant is a small change that breaks a guarantee.
const mutantsDir = "internal/testing/repolint/testdata/mutants"

func mutantPath(name string) string { return mutantsDir + "/" + name + ".patch" }

// TestMutantsStillApply checks that each mutant applies to the current sources and that the result parses.
func TestMutantsStillApply(t *testing.T) {
	tree := repository(t)
	for name, content := range tree.files {
		if path.Dir(name) != mutantsDir {
			continue
		}
		if _, err := mutate(tree, string(content)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// mutate applies a mutant and returns the changed files.
func mutate(t *tree, text string) (map[string][]byte, error) {
	p, err := parsePatch(text)
	if err != nil {
		return nil, err
	}
	changed, err := p.apply(t.files)
	if err != nil {
		return nil, err
	}
	for name, content := range changed {
		if strings.HasSuffix(name, "_test.go") {
			return nil, fmt.Errorf("%s: a mutant must not change a test file", name)
		}
		if _, err := parser.ParseFile(token.NewFileSet(), name, content, 0); err != nil {
			return nil, err
		}
	}
	return changed, nil
}

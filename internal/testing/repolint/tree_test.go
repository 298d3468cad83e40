package repolint

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

const module = "github.com/quirelog/quire"

// rulesDir holds fixtures that break the rules on purpose. It is excluded from the checks.
const rulesDir = "internal/testing/repolint/testdata/rules"

// A tree holds the repository's files, keyed by slash-separated path from the root.
type tree struct {
	files map[string][]byte
	// sources holds the Go files, sorted by path.
	sources []source
	fset    *token.FileSet
}

// A source is one Go file.
type source struct {
	path string
	// dir is the package's directory, "." for the root.
	dir string
	// test is set for _test.go files.
	test bool
	// generated is set for generated code.
	generated bool
	text      []byte
	file      *ast.File
}

// at formats p as file:line.
func (t *tree) at(p token.Pos) string {
	pos := t.fset.Position(p)
	return fmt.Sprintf("%s:%d", pos.Filename, pos.Line)
}

// newTree parses the Go files among files.
func newTree(files map[string][]byte) (*tree, error) {
	t := &tree{files: files, fset: token.NewFileSet()}
	for _, p := range slices.Sorted(maps.Keys(files)) {
		if path.Ext(p) != ".go" {
			continue
		}
		f, err := parser.ParseFile(t.fset, p, files[p], parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return nil, fmt.Errorf("parse %s: %w", p, err)
		}
		t.sources = append(t.sources, source{
			path: p, dir: path.Dir(p), test: strings.HasSuffix(p, "_test.go"),
			generated: ast.IsGenerated(f), text: files[p], file: f,
		})
	}
	return t, nil
}

// ofModule returns the sources of the main module. It excludes the directories that hold separate modules.
func (t *tree) ofModule() []source {
	return slices.DeleteFunc(slices.Clone(t.sources), func(s source) bool {
		top, _, _ := strings.Cut(s.path, "/")
		return slices.Contains([]string{"bench", "clients", "examples", "tools"}, top)
	})
}

// packages returns the main module's sources, grouped by directory.
func (t *tree) packages() map[string][]source {
	pkgs := map[string][]source{}
	for _, s := range t.ofModule() {
		pkgs[s.dir] = append(pkgs[s.dir], s)
	}
	return pkgs
}

// root returns the path of the repository root.
func root() string { return filepath.Join("..", "..", "..") }

// repository returns the repository's tree, which is read once and shared by all tests.
func repository(tb testing.TB) *tree {
	tb.Helper()
	t, err := readRepository()
	if err != nil {
		tb.Fatal(err)
	}
	return t
}

var readRepository = sync.OnceValues(func() (*tree, error) {
	files := map[string][]byte{}
	err := filepath.WalkDir(root(), func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(root(), name)
		if err != nil {
			return err
		}
		rel = filepath.ToSlash(rel)
		if ignored(rel) {
			if d.IsDir() {
				return fs.SkipDir
			}
			return nil
		}
		if !d.Type().IsRegular() {
			return nil
		}
		files[rel], err = os.ReadFile(name)
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := applyOverlay(files); err != nil {
		return nil, err
	}
	return newTree(files)
})

// overlayVariable is the environment variable with the path of a mutant's build overlay. It lets the rules,
// which read files from disk, see the same sources as the compiler.
const overlayVariable = "QUIRE_REPOLINT_OVERLAY"

// applyOverlay replaces entries in files with their versions from the overlay, if there is one.
func applyOverlay(files map[string][]byte) error {
	name := os.Getenv(overlayVariable)
	if name == "" {
		return nil
	}
	base, err := filepath.Abs(root())
	if err != nil {
		return err
	}
	content, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	var overlay struct{ Replace map[string]string }
	if err := json.Unmarshal(content, &overlay); err != nil {
		return err
	}
	for old, by := range overlay.Replace {
		rel, err := filepath.Rel(base, old)
		if err != nil {
			return err
		}
		if files[filepath.ToSlash(rel)], err = os.ReadFile(by); err != nil {
			return err
		}
	}
	return nil
}

// ignored reports whether a path is excluded from the tree. This covers the entries of .gitignore and the rule
// fixtures.
func ignored(rel string) bool {
	switch rel {
	case ".git", "quire", "quire-data", rulesDir:
		return true
	}
	switch path.Base(rel) {
	case "node_modules", "dist", "screenshots", "__pycache__", ".mypy_cache", ".ruff_cache", ".pytest_cache":
		return true
	}
	switch path.Ext(rel) {
	case ".test", ".out", ".prof":
		return true
	}
	return false
}

// isText reports whether content has no NUL bytes.
func isText(content []byte) bool { return !bytes.ContainsRune(content, 0) }

// report fails the test once for each problem.
func report(tb testing.TB, problems []string) {
	tb.Helper()
	for _, p := range problems {
		tb.Error(p)
	}
}

//go:build ci

package repolint

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// activeVariable is the environment variable that turns on one mutant of a combination.
const activeVariable = "ACTIVE_MUTANT"

// A combination puts many mutants into one build, because compiling a mutant takes much longer than killing it.
// A mutated function starts with a branch for each of its mutants, which runs that mutant's body instead.
type combination struct {
	original map[string][]byte
	branches map[string][]branch // by file
}

// A branch is source text to insert at a position of the original file.
type branch struct {
	at   token.Position
	text string
}

func newCombination(original map[string][]byte) combination {
	return combination{original, map[string][]branch{}}
}

// add adds a mutant, given the files that it changes. It reports false if the mutant needs a build of its own.
func (c combination) add(mutant string, changed map[string][]byte) bool {
	found := map[string][]branch{}
	for name, content := range changed {
		if found[name] = branchesOf(mutant, c.original[name], content); found[name] == nil {
			return false
		}
	}
	for name, branches := range found {
		c.branches[name] = append(c.branches[name], branches...)
	}
	return true
}

// files returns the changed files, and a new file in each of their packages that reads activeVariable.
func (c combination) files() map[string][]byte {
	files := map[string][]byte{}
	for name, branches := range c.branches {
		content := slices.Clone(c.original[name])
		slices.SortStableFunc(branches, func(a, b branch) int { return b.at.Offset - a.at.Offset })
		for _, b := range branches {
			text := fmt.Sprintf("%s /*line %s:%d*/", b.text, path.Base(name), b.at.Line)
			content = slices.Insert(content, b.at.Offset, []byte(text)...)
		}
		files[name] = content
		files[path.Join(path.Dir(name), "activemutant.go")] = fmt.Appendf(nil,
			"package %s\nimport \"os\"\nvar activeMutant = os.Getenv(%q)\n", outlineOf(c.original[name]).pkg, activeVariable)
	}
	return files
}

// branchesOf returns a branch for each function whose body differs, or nil if branches cannot express the change.
func branchesOf(mutant string, original, mutated []byte) []branch {
	before, after := outlineOf(original), outlineOf(mutated)
	isNew := func(imported string) bool { return !slices.Contains(before.imports, imported) }
	if !slices.Equal(before.declarations, after.declarations) || slices.ContainsFunc(after.imports, isNew) {
		return nil
	}
	var branches []branch
	for i, f := range after.functions {
		old := before.functions[i].Body
		if after.text(f.Body) == before.text(old) {
			continue
		}
		if strings.Contains(after.text(f.Body), "recover()") { // it has no effect in a nested call
			return nil
		}
		// The line directive makes compile errors and stack traces name the mutant.
		text := fmt.Sprintf("/*line %s.patch:1*/ if activeMutant == %q { %s };", mutant, mutant, after.delegation(f))
		branches = append(branches, branch{before.positions.Position(old.Lbrace + 1), text})
	}
	return branches
}

// An outline separates the bodies of a file's functions from everything else.
type outline struct {
	content      []byte
	positions    *token.FileSet
	pkg          string
	imports      []string
	declarations []string // without the bodies of functions
	functions    []*ast.FuncDecl
}

// outlineOf takes a file that is known to parse.
func outlineOf(content []byte) outline {
	o := outline{content: content, positions: token.NewFileSet()}
	file, err := parser.ParseFile(o.positions, "", content, parser.SkipObjectResolution)
	if err != nil {
		panic(err)
	}
	o.pkg = file.Name.Name
	for _, spec := range file.Imports {
		o.imports = append(o.imports, o.text(spec))
	}
	for _, declaration := range file.Decls {
		switch d := declaration.(type) {
		case *ast.FuncDecl:
			o.declarations = append(o.declarations, o.text(d.Type))
			o.functions = append(o.functions, d)
		case *ast.GenDecl:
			if d.Tok != token.IMPORT {
				o.declarations = append(o.declarations, o.text(d))
			}
		}
	}
	return o
}

func (o outline) text(n ast.Node) string {
	return string(o.content[o.positions.Position(n.Pos()).Offset:o.positions.Position(n.End()).Offset])
}

// delegation returns statements that run the body of f as a function literal, and return its results. In a plain
// block, := would shadow a named result instead of assigning to it.
func (o outline) delegation(f *ast.FuncDecl) string {
	var parameters, arguments []string
	for _, field := range f.Type.Params.List {
		for _, name := range field.Names {
			if name.Name == "_" {
				continue
			}
			argument := name.Name
			if _, variadic := field.Type.(*ast.Ellipsis); variadic {
				argument += "..."
			}
			parameters, arguments = append(parameters, name.Name+" "+o.text(field.Type)), append(arguments, argument)
		}
	}
	head, tail := "func("+strings.Join(parameters, ", ")+") ", o.text(f.Body)+"("+strings.Join(arguments, ", ")+")"
	if f.Type.Results == nil {
		return head + tail + "; return"
	}
	return "return " + head + o.text(f.Type.Results) + tail
}

func TestCombinationRunsOnlyTheActiveMutant(t *testing.T) {
	program := []byte(`package main
import "fmt"
const unit = "m"
func total(_ bool, terms ...int) (sum int) {
	sum, last := terms[0], terms[1]
	sum += last
	return
}
func main() { fmt.Print(total(true, 5, 3), unit) }
`)
	c := newCombination(map[string][]byte{"main.go": program})
	for _, m := range []struct {
		name, from, to string
		combines       bool
	}{
		{"minus", "+=", "-=", true},
		{"times", "+=", "*=", true},
		{"caller", "5, 3", "1, 3", true},
		{"constant", `"m"`, `"km"`, false},
		{"signature", "_ bool", "_ any", false},
		{"recovers", "sum += last", "sum = last; recover()", false},
	} {
		changed := map[string][]byte{"main.go": bytes.Replace(program, []byte(m.from), []byte(m.to), 1)}
		if got := c.add(m.name, changed); got != m.combines {
			t.Errorf("adding %s: got %t, want %t", m.name, got, m.combines)
		}
	}
	dir, files := t.TempDir(), c.files()
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	run(t, nil, "go", slices.AppendSeq([]string{"-C", dir, "build", "-o", "program"}, maps.Keys(files))...)
	for mutant, want := range map[string]string{"": "8m", "minus": "2m", "times": "15m", "caller": "4m", "constant": "8m"} {
		if got := run(t, []string{activeVariable + "=" + mutant}, filepath.Join(dir, "program")); got != want {
			t.Errorf("with the mutant %q: got %s, want %s", mutant, got, want)
		}
	}
}

package repolint

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestReadmeHasDemoAndTestCommands(t *testing.T) {
	readme := string(repository(t).files["README.md"])
	for _, command := range []string{"go run ./cmd/quire demo", "go test ./..."} {
		if !strings.Contains(readme, command) {
			t.Errorf("README.md: does not mention %q", command)
		}
	}
}

// TestArchitectureListsEveryPackage checks that the section of each group lists all of its packages.
func TestArchitectureListsEveryPackage(t *testing.T) {
	tree := repository(t)
	text := string(tree.files["ARCHITECTURE.md"])
	for pkg := range tree.packages() {
		group := groupOf(pkg)
		_, section, _ := strings.Cut(text, "\n### "+group+":")
		section, _, _ = strings.Cut(section, "\n#")
		name := strings.TrimPrefix(pkg, "internal/"+group+"/")
		if pkg == "." {
			name = "quire"
		}
		if !strings.Contains(section, "`"+name+"`") {
			t.Errorf("ARCHITECTURE.md: the section of the group %s does not list `%s`", group, name)
		}
	}
}

// TestDependenciesAreDocumented compares what the sources import with the
// table of CONTRIBUTING.md, in both directions.
func TestDependenciesAreDocumented(t *testing.T) {
	report(t, dependencyProblems(repository(t)))
}

// dependencyRow matches a row of the dependency table: the modules, followed by the reason for using them.
var (
	dependencyRow = regexp.MustCompile("(?m)^\\| (`[a-z0-9.]+\\.[a-z]+/[^|]+) \\| *[^ |]")
	quoted        = regexp.MustCompile("`([^`]+)`")
)

// requirement matches a required module in go.mod.
var requirement = regexp.MustCompile(`(?m)^\s*(?:require )?([a-z0-9.]+\.[a-z]+/\S+) v`)

func dependencyProblems(t *tree) (problems []string) {
	var modules []string
	for _, m := range requirement.FindAllStringSubmatch(string(t.files["go.mod"]), -1) {
		modules = append(modules, m[1])
	}
	used := map[string]string{}
	for _, s := range t.ofModule() {
		for _, imp := range s.imports() {
			if m := moduleOf(imp, modules); m != "" {
				used[m] = s.path
			}
		}
	}
	listed := map[string]bool{}
	for _, row := range dependencyRow.FindAllStringSubmatch(string(t.files["CONTRIBUTING.md"]), -1) {
		for _, m := range quoted.FindAllStringSubmatch(row[1], -1) {
			listed[m[1]] = true
			if used[m[1]] == "" {
				problems = append(problems, fmt.Sprintf("CONTRIBUTING.md: lists %s, which nothing imports", m[1]))
			}
		}
	}
	for m, by := range used {
		if !listed[m] {
			problems = append(problems, fmt.Sprintf("CONTRIBUTING.md: the dependency table lacks %s, which %s imports", m, by))
		}
	}
	slices.Sort(problems)
	return problems
}

// moduleOf returns the longest module path that contains pkg, or "".
func moduleOf(pkg string, modules []string) (best string) {
	for _, m := range modules {
		if (pkg == m || strings.HasPrefix(pkg, m+"/")) && len(m) > len(best) {
			best = m
		}
	}
	return best
}

// has reports whether the tree contains a file or directory with the given path.
func (t *tree) has(name string) bool {
	for p := range t.files {
		if p == name || strings.HasPrefix(p, name+"/") {
			return true
		}
	}
	return false
}

// documentName matches a reference to a document in a comment.
var documentName = regexp.MustCompile(`\b(?:(?:docs|internal)/[\w./-]+\.md|[A-Z]{4,}\.md)\b`)

func TestDocumentsCitedInCommentsExist(t *testing.T) {
	report(t, documentNameProblems(repository(t)))
}

// documentNameProblems finds comments that refer to a missing document. Names are resolved against the
// repository root and the source file's directory.
func documentNameProblems(t *tree) (problems []string) {
	for _, s := range t.ofModule() {
		if s.generated {
			continue
		}
		for _, group := range s.file.Comments {
			for _, name := range documentName.FindAllString(group.Text(), -1) {
				if !t.has(name) && !t.has(path.Join(s.dir, name)) {
					problems = append(problems, fmt.Sprintf("%s: refers to %s, which does not exist", t.at(group.Pos()), name))
				}
			}
		}
	}
	return problems
}

// TestGoInDocumentsIsTested checks that each Go snippet in a document is either a complete program or an
// excerpt from a test.
func TestGoInDocumentsIsTested(t *testing.T) {
	tree := repository(t)
	var tests strings.Builder
	for _, s := range tree.sources {
		if s.test {
			tests.WriteString(strings.Join(strings.Fields(string(s.text)), " "))
		}
	}
	for name, content := range tree.files {
		if path.Ext(name) != ".md" {
			continue
		}
		for _, block := range regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(string(content), -1) {
			if !strings.Contains(block[1], "package main") && !strings.Contains(tests.String(), strings.Join(strings.Fields(block[1]), " ")) {
				t.Errorf("%s: this Go snippet is neither a program nor an excerpt from a test:\n%s", name, block[1])
			}
		}
	}
}

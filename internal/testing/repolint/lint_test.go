//go:build ci

package repolint

import (
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The tests in this file build and run the linters. `.ci/run lint` runs them.

func TestGofumptIsSilent(t *testing.T) {
	t.Parallel()
	var names []string
	for _, s := range repository(t).sources {
		if !s.generated {
			names = append(names, s.path)
		}
	}
	out := tool(t, append([]string{"gofumpt", "-l"}, names...)...)
	for _, name := range strings.Fields(out) {
		t.Errorf("%s: not formatted; run `go tool -modfile=tools/go.mod gofumpt -w %s`", name, name)
	}
}

func TestVetIsSilent(t *testing.T) {
	t.Parallel()
	lintModules(t, "go", "vet")
}

func TestStaticcheckIsSilent(t *testing.T) {
	t.Parallel()
	program := filepath.Join(t.TempDir(), "staticcheck")
	run(t, nil, "go", "-C", "tools", "build", "-o", program, "honnef.co/go/tools/cmd/staticcheck")
	lintModules(t, program, "-checks", strings.Join(staticChecks, ","))
}

// staticChecks enables all staticcheck checks except quick fixes and those that conflict with this repository's
// style. Package comments have their own rule here, doc comments need not start with the name, and initialisms
// follow the usage of their domain.
var staticChecks = []string{"all", "-ST1000", "-ST1020", "-ST1021", "-ST1022", "-ST1003", "-QF*"}

// lintModules runs a linter on the packages of every module, with all of the repository's build tags.
func lintModules(t *testing.T, linter string, args ...string) {
	tree := repository(t)
	args = append(args, "-tags="+strings.Join(buildTags(t, tree), ","), "./...")
	for name := range tree.files {
		if path.Base(name) != "go.mod" {
			continue
		}
		cmd := exec.CommandContext(t.Context(), linter, args...)
		cmd.Dir = filepath.Join(root(), path.Dir(name))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("in %s: %s: %v\n%s", path.Dir(name), cmd, err, out)
		}
	}
}

var (
	buildConstraint = regexp.MustCompile(`(?m)^//go:build (.*)`)
	buildTag        = regexp.MustCompile(`[\w.]+`)
)

// buildTags returns the tags in the tree's build constraints, except those that the toolchain defines.
func buildTags(t *testing.T, tree *tree) (tags []string) {
	predefined := buildTag.FindAllString(run(t, nil, "go", "tool", "dist", "list")+" unix race cgo ignore", -1)
	for _, s := range tree.sources {
		if m := buildConstraint.FindSubmatch(s.text); m != nil {
			tags = append(tags, buildTag.FindAllString(string(m[1]), -1)...)
		}
	}
	slices.Sort(tags)
	return slices.DeleteFunc(slices.Compact(tags), func(tag string) bool { return slices.Contains(predefined, tag) })
}

// tool runs a program from the tools module. The tools have their own module so that they do not appear among
// the product's dependencies.
func tool(t *testing.T, args ...string) string {
	t.Helper()
	return run(t, nil, "go", slices.Concat([]string{"tool", "-modfile=tools/go.mod"}, args)...)
}

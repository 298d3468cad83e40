package repolint

import (
	"bytes"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func TestSourcesAreFormatted(t *testing.T) {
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

// tool runs a program from the tools module. The tools have their own module so that they do not appear among
// the product's dependencies.
func tool(t *testing.T, args ...string) string {
	t.Helper()
	return run(t, nil, "go", slices.Concat([]string{"tool", "-modfile=tools/go.mod"}, args)...)
}

// run runs a program in the repository root and returns its standard output. If the program fails, the test
// fails with its output.
func run(t *testing.T, env []string, name string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir = root()
	cmd.Env = append(os.Environ(), env...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		t.Fatalf("%s %s: %v\n%s%s", name, strings.Join(args, " "), err, stdout.Bytes(), stderr.Bytes())
	}
	return stdout.String()
}

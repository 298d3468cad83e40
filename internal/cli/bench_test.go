//go:build ci

package cli_test

import (
	"maps"
	"regexp"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
)

// TestBenchScripts runs each benchmark briefly and checks its output format and exit status, but not its
// figures. It also runs the demo with a persistent data directory.
func TestBenchScripts(t *testing.T) {
	commands := maps.Clone(scriptCommands)
	commands["tells"] = printsStderr
	testscript.Run(t, testscript.Params{
		Dir:                 "testdata/bench",
		RequireExplicitExec: true,
		Cmds:                commands,
		Setup: func(e *testscript.Env) error {
			e.Setenv("QUIRE_ADDR", "127.0.0.1:1")
			e.Values[processKey{}] = &processes{}
			return nil
		},
	})
}

// printsStderr implements "tells PATTERN", which waits until the background program's stderr matches.
func printsStderr(ts *testscript.TestScript, _ bool, args []string) {
	p := scriptProcesses(ts).other
	p.stderr.match(ts, p, regexp.MustCompile("(?m)"+args[0]))
}

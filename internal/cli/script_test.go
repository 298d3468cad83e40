//go:build ci

package cli_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/quirelog/quire/internal/cli"
	"github.com/quirelog/quire/internal/testing/testscale"
)

// The soak runs the scripts of released commits with these; see .ci/released.sh.
var (
	releasedScripts = flag.String("released-scripts", "", "run the scripts in this directory, and continue after a line that fails")
	releasedClient  = os.Getenv("RELEASED_CLIENT") // a program that runs every command except serve
)

func TestMain(m *testing.M) {
	testscale.Overlap(4)
	testscript.Main(m, map[string]func(){
		"quire": func() {
			if releasedClient != "" && !slices.Contains(os.Args, "serve") {
				panic(syscall.Exec(releasedClient, os.Args, os.Environ()))
			}
			os.Exit(cli.Main(context.Background(), os.Args[1:], os.Stdin, os.Stdout, os.Stderr, os.Environ()))
		},
	})
}

// TestScripts runs the scripts in testdata/script. They can use scriptCommands in addition to testscript's
// built-in commands.
func TestScripts(t *testing.T) {
	// A shell's background jobs ignore SIGINT. The scripts' processes would inherit that, unless it is handled here.
	if signal.Ignored(os.Interrupt) {
		signal.Notify(make(chan os.Signal, 1), os.Interrupt)
	}
	testscript.Run(t, testscript.Params{
		Dir:                 cmp.Or(*releasedScripts, "testdata/script"),
		ContinueOnError:     *releasedScripts != "",
		RequireExplicitExec: true,
		Cmds:                scriptCommands,
		Setup: func(e *testscript.Env) error {
			e.Setenv("LONG", strings.Repeat("x", 5000))
			e.Setenv("QUIRE_ADDR", "127.0.0.1:1")
			e.Setenv("RELEASED_CLIENT", releasedClient)
			e.Setenv("ACTIVE_MUTANT", os.Getenv("ACTIVE_MUTANT")) // set by repolint's TestMutantsAreKilled
			e.Values[processKey{}] = &processes{}
			return nil
		},
	})
}

// scriptCommands holds the custom commands available to the scripts.
var scriptCommands = map[string]func(ts *testscript.TestScript, neg bool, args []string){
	"exits":      exits,
	"serve":      serve,
	"shutdown":   shutdown,
	"kill9":      kill9,
	"pause":      pause,
	"background": background,
	"say":        say,
	"flood":      flood,
	"prints":     prints,
	"interrupt":  interrupt,
	"interrupts": interrupts,
	"ended":      ended,
	"firstline":  firstline,
	"cursor":     cursor,
	"field":      field,
	"cmpnames":   cmpnames,
	"recordid":   recordID,
	"envsubst":   envsubst,
	"numbers":    numbers,
	"flip":       flip,
	"empty":      empty,
	"ports":      ports,
	"killother":  killOther,
	"killnode":   killNode,
	"until":      until,
	"gone":       gone,
}

// exits STATUS PROGRAM ARGS… is like exec, but requires the exit status STATUS.
func exits(ts *testscript.TestScript, _ bool, args []string) {
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	got := 0
	var exit *exec.ExitError
	line := args[1:]
	if *releasedScripts != "" { // a broker that the release refused to start may run now
		line = append([]string{"timeout", fmt.Sprint(waitTimeout.Seconds())}, line...)
	}
	err = ts.Exec(line[0], line[1:]...)
	if errors.As(err, &exit) {
		got = exit.ExitCode()
	} else {
		ts.Check(err)
	}
	if got != want {
		ts.Fatalf("exit status %d, want %d", got, want)
	}
}

// cursor NAME puts the cursor that the last command printed, with or without
// --json, into the variable NAME.
func cursor(ts *testscript.TestScript, _ bool, args []string) {
	out := strings.TrimSpace(ts.ReadFile("stderr"))
	last := out[strings.LastIndexByte(out, '\n')+1:]
	if m := jsonCursor.FindStringSubmatch(ts.ReadFile("stdout")); m != nil {
		last = m[1]
	}
	if !plainCursor.MatchString(last) {
		ts.Fatalf("last line is not a cursor: %q", last)
	}
	ts.Setenv(args[0], last)
}

// field N NAME sets the variable NAME to the N-th tab-separated field of the first line of stdout.
func field(ts *testscript.TestScript, _ bool, args []string) {
	n, err := strconv.Atoi(args[0])
	ts.Check(err)
	line, _, _ := strings.Cut(ts.ReadFile("stdout"), "\n")
	fields := strings.Split(line, "\t")
	if n > len(fields) {
		ts.Fatalf("no field %d in %q", n, line)
	}
	ts.Setenv(args[1], fields[n-1])
}

var (
	jsonCursor  = regexp.MustCompile(`\{"type":"cursor","cursor":"([^"]*)"\}\n$`)
	plainCursor = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_-]*$`)
)

// cmpnames NAMES… compares the first column of stdout, below its heading, with NAMES. It ignores the prefix
// "default/default/".
func cmpnames(ts *testscript.TestScript, _ bool, args []string) {
	var got []string
	for line := range strings.Lines(ts.ReadFile("stdout")) {
		name, _, _ := strings.Cut(line, " ")
		got = append(got, strings.TrimPrefix(name, "default/default/"))
	}
	if want := append([]string{"NAME"}, args...); strings.Join(got, " ") != strings.Join(want, " ") {
		ts.Fatalf("names are %v, want %v", got, want)
	}
}

// recordID NAME sets the variable NAME to the first record_id in stdout.
func recordID(ts *testscript.TestScript, _ bool, args []string) {
	_, rest, ok := strings.Cut(ts.ReadFile("stdout"), `"record_id":"`)
	if !ok {
		ts.Fatalf("stdout has no record_id")
	}
	id, _, _ := strings.Cut(rest, `"`)
	ts.Setenv(args[0], id)
}

// envsubst FILE replaces $LONG in FILE.
func envsubst(ts *testscript.TestScript, _ bool, args []string) {
	text := strings.ReplaceAll(ts.ReadFile(args[0]), "$LONG", ts.Getenv("LONG"))
	ts.Check(os.WriteFile(ts.MkAbs(args[0]), []byte(text), 0o666))
}

// numbers FILE N writes the numbers from 1 to N to FILE, one per line.
func numbers(ts *testscript.TestScript, _ bool, args []string) {
	n, err := strconv.Atoi(args[1])
	ts.Check(err)
	var b strings.Builder
	for i := range n {
		fmt.Fprintln(&b, i+1)
	}
	ts.Check(os.WriteFile(ts.MkAbs(args[0]), []byte(b.String()), 0o666))
}

// flip DIR TEXT flips a bit in the first occurrence of TEXT in a non-journal file under DIR.
func flip(ts *testscript.TestScript, _ bool, args []string) {
	flipped := false
	ts.Check(filepath.WalkDir(ts.MkAbs(args[0]), func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || flipped || strings.Contains(d.Name(), "journal") {
			return err
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if at := bytes.Index(b, []byte(args[1])); at >= 0 {
			b[at] ^= 1
			flipped = true
			return os.WriteFile(path, b, 0o666)
		}
		return nil
	}))
	if !flipped {
		ts.Fatalf("no file below %s has %q in it", args[0], args[1])
	}
}

// empty DIR fails unless DIR is empty.
func empty(ts *testscript.TestScript, _ bool, args []string) {
	entries, err := os.ReadDir(ts.MkAbs(args[0]))
	ts.Check(err)
	if len(entries) > 0 {
		ts.Fatalf("%s is not empty: %v", args[0], entries)
	}
}

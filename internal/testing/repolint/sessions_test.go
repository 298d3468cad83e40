//go:build ci

package repolint

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// step is a shell command in a document, with its expected output.
type step struct {
	command string
	output  []string
	// from and to delimit the output's lines in the document.
	from, to int
}

// TestDocumentSessionsMatchOutput replays the terminal sessions in the README and under docs, each in its own
// directory, and compares the output. Times, addresses and cursors are ignored in the comparison. Where a
// command uses a cursor printed earlier, the cursor from this run is substituted. With -update, the test writes
// the actual output to the documents.
func TestDocumentSessionsMatchOutput(t *testing.T) {
	pages := 0
	program := filepath.Join(t.TempDir(), "quire")
	run(t, nil, "go", "build", "-o", program, "./cmd/quire")
	for name, content := range repository(t).files {
		lines := strings.Split(string(content), "\n")
		steps := parseSteps(lines)
		if name != "README.md" && !strings.HasPrefix(name, "docs/") || len(steps) == 0 {
			continue
		}
		pages++
		t.Run(strings.TrimSuffix(filepath.Base(name), ".md"), func(t *testing.T) {
			t.Parallel()
			r := newSessionRunner(t, name, program, programsOf(string(content)))
			for i := range steps {
				r.do(&steps[i])
			}
			if *update {
				r.write(lines, steps)
			}
		})
	}
	if pages < 5 {
		t.Errorf("only %d pages have commands", pages)
	}
}

// parseSteps extracts the commands, marked by a $ prompt, from a document's indented blocks.
func parseSteps(lines []string) (steps []step) {
	fenced, session := false, false
	for i, line := range lines {
		if strings.HasPrefix(line, "```") {
			fenced = !fenced
		}
		line, code := strings.CutPrefix(line, "    ")
		command, ok := strings.CutPrefix(line, "$ ")
		switch {
		case fenced || !code:
			session = false
		case ok:
			session = true
			steps = append(steps, step{command: command, from: i + 1, to: i + 1})
		case session:
			last := &steps[len(steps)-1]
			last.output, last.to = append(last.output, line), i+1
		}
	}
	return steps
}

// write updates the document with the commands' actual output.
func (r *sessionRunner) write(lines []string, steps []step) {
	for _, s := range slices.Backward(steps) {
		output := make([]string, len(s.output))
		for i, line := range s.output {
			output[i] = strings.TrimRight("    "+line, " ")
		}
		lines = slices.Concat(lines[:s.from], output, lines[s.to:])
	}
	page := strings.Join(lines, "\n")
	for was, now := range r.tokens {
		if strings.Contains(page, now) {
			page = strings.ReplaceAll(page, was, now)
		}
	}
	if err := os.WriteFile(filepath.Join(root(), r.page), []byte(page), 0o644); err != nil {
		r.t.Fatal(err)
	}
}

// program matches a Go program in a document: a fenced block whose first line is a comment with the file name.
var program = regexp.MustCompile("(?s)```go\n// (\\w+\\.go)\n(package main\n.*?)\n```")

func programsOf(page string) map[string]string {
	programs := map[string]string{}
	for _, m := range program.FindAllStringSubmatch(page, -1) {
		programs[m[1]] = m[2]
	}
	return programs
}

// sessionRunner runs a document's commands in a temporary directory.
type sessionRunner struct {
	t         *testing.T
	page, dir string
	programs  map[string]string
	// address is the broker's address, on a free port.
	address string
	// background holds the running background processes. The last one is $!.
	background []*exec.Cmd
	// tokens maps the cursors and receipts in the document to their values in this run.
	tokens map[string]string
}

func newSessionRunner(t *testing.T, page, program string, programs map[string]string) *sessionRunner {
	r := &sessionRunner{t: t, page: page, dir: t.TempDir(), programs: programs, address: "127.0.0.1:1", tokens: map[string]string{}}
	base, err := filepath.Abs(root())
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(filepath.Join(base, "internal"), filepath.Join(r.dir, "internal")); err != nil {
		t.Fatal(err)
	}
	if err := os.Link(program, filepath.Join(r.dir, "quire")); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		for len(r.background) > 0 {
			r.kill(os.Kill)
		}
	})
	return r
}

// commandTimeout is the time limit for one command.
const commandTimeout = 30 * time.Second

// kills maps the supported kill commands to the signal sent to the latest background process.
var kills = map[string]os.Signal{"kill -9 $!": os.Kill, "kill -INT $!": os.Interrupt, "kill $!": syscall.SIGTERM}

func (r *sessionRunner) do(s *step) {
	r.t.Helper()
	var got []string
	command, background := strings.CutSuffix(s.command, " &")
	signal, kills := kills[s.command]
	file, isProgram := strings.CutPrefix(command, "go run ")
	switch {
	case s.command == "go build -o quire ./cmd/quire":
	case kills:
		r.kill(signal)
	case background && isProgram:
		r.goRun(file)
	case background && strings.HasPrefix(command, "./quire serve"):
		ports := " --listen 127.0.0.1:0 --http 127.0.0.1:0"
		if strings.Contains(command, "--redis") {
			ports += " --redis 127.0.0.1:0"
		}
		got = r.serve(command + ports)
	case background && strings.HasPrefix(command, "./quire cluster dev"):
		got = r.cluster(command)
	case background:
		r.t.Fatalf("%s: $ %s is not a background command that this test supports", r.page, s.command)
	default:
		got = r.shell(s.command)
	}
	same := slices.EqualFunc(got, s.output, func(got, want string) bool {
		return maskVariableOutput(got) == maskVariableOutput(want)
	})
	if !same && !*update {
		r.t.Fatalf("%s: $ %s\ngot:\n%s\nwant:\n%s", r.page, s.command, strings.Join(got, "\n"), strings.Join(s.output, "\n"))
	}
	for i, want := range s.output {
		if c := opaque.FindString(want); c != "" && i < len(got) {
			r.tokens[c] = opaque.FindString(got[i])
		}
	}
	if !same {
		s.output = got
	}
}

// start runs a program in the background.
func (r *sessionRunner) start(args ...string) *bufio.Scanner {
	r.t.Helper()
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Env = r.dir, append(os.Environ(), "QUIRE_ADDR="+r.address)
	stderr, err := cmd.StderrPipe()
	if err != nil {
		r.t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		r.t.Fatal(err)
	}
	r.background = append(r.background, cmd)
	return bufio.NewScanner(stderr)
}

// serve starts the broker and returns its ready line.
func (r *sessionRunner) serve(command string) []string {
	lines := r.start(strings.Fields(command)...)
	var output []string
	for lines.Scan() {
		if _, rest, ok := strings.Cut(lines.Text(), "quire ready listen="); ok {
			r.address, _, _ = strings.Cut(rest, " ")
			return []string{lines.Text()}
		}
		output = append(output, lines.Text())
	}
	r.t.Fatalf("the broker is not ready: %v\n%s", lines.Err(), strings.Join(output, "\n"))
	return nil
}

// cluster starts a three-process cluster on free ports and returns one output line per broker.
func (r *sessionRunner) cluster(command string) (output []string) {
	args := append(strings.Fields(command), "--listen-from", fmt.Sprint(freePorts(r.t, 30)))
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = r.dir
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		r.t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		r.t.Fatal(err)
	}
	r.background = append(r.background, cmd)
	for lines := bufio.NewScanner(stdout); len(output) < 3 && lines.Scan(); {
		output = append(output, lines.Text())
	}
	if len(output) < 3 {
		r.t.Fatalf("the cluster did not start: %v", output)
	}
	slices.Sort(output)
	_, rest, _ := strings.Cut(output[0], "listen=")
	r.address, _, _ = strings.Cut(rest, " ")
	return output
}

// freePorts returns the first of n consecutive free ports.
func freePorts(t *testing.T, n int) int {
	t.Helper()
	for first := 20_000; first < 60_000; first += n {
		free := true
		for port := first; port < first+n && free; port++ {
			ln, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
			if free = err == nil; free {
				_ = ln.Close()
			}
		}
		if free {
			return first
		}
	}
	t.Fatal("found no free ports")
	return 0
}

// goRun builds one of the document's programs against this module and starts it.
func (r *sessionRunner) goRun(file string) {
	text, ok := r.programs[file]
	if !ok {
		r.t.Fatalf("%s has no program %s", r.page, file)
	}
	source, built := filepath.Join(r.dir, file), filepath.Join(r.dir, strings.TrimSuffix(file, ".go"))
	if err := os.WriteFile(source, []byte(text), 0o644); err != nil {
		r.t.Fatal(err)
	}
	run(r.t, nil, "go", "vet", source)
	run(r.t, nil, "go", "build", "-o", built, source)
	r.start(built)
}

// kill signals the latest background process and waits for it. Unless the signal is SIGKILL, the process must
// exit successfully.
func (r *sessionRunner) kill(signal os.Signal) {
	last := len(r.background) - 1
	cmd := r.background[last]
	r.background = r.background[:last]
	_ = cmd.Process.Signal(signal)
	if err := cmd.Wait(); err != nil && signal != os.Kill {
		r.t.Errorf("%s: %v after %v", r.page, fmt.Sprint(cmd.Args), err)
	}
}

// shell runs a command and returns its combined output as lines.
func (r *sessionRunner) shell(command string) []string {
	for page, now := range r.tokens {
		command = strings.ReplaceAll(command, page, now)
	}
	ctx, cancel := context.WithTimeout(r.t.Context(), commandTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-c", command)
	cmd.Dir, cmd.WaitDelay = r.dir, time.Second
	cmd.Env = append(os.Environ(), "QUIRE_ADDR="+r.address)
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		r.t.Fatal(err)
	}
	if len(out) == 0 {
		return nil
	}
	return strings.Split(strings.TrimRight(string(out), "\n"), "\n")
}

// opaque matches a printed cursor or receipt.
var opaque = regexp.MustCompile(`\b(c[A-Za-z0-9_-]{30,}|r[A-Za-z0-9_-]{14,})`)

// variableOutput matches output that varies between runs.
var variableOutput = regexp.MustCompile(opaque.String() + `|127\.0\.0\.1:\d+|pid=\d+|seconds=[0-9.]+|\d{4}-\d\d-\d\dT[0-9:.]+Z|\b[0-9a-f]{32}\b| \d+\.\d$`)

func maskVariableOutput(line string) string { return variableOutput.ReplaceAllString(line, "…") }

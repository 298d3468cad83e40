//go:build ci

package cli_test

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
)

// processes holds a script's broker and its background program.
type processes struct{ broker, other *process }

type processKey struct{}

func scriptProcesses(ts *testscript.TestScript) *processes {
	return ts.Value(processKey{}).(*processes)
}

// process is a process in the background whose output can be waited for.
type process struct {
	cmd            *exec.Cmd
	stdin          io.WriteCloser
	stdout, stderr *transcript
	exited         chan error
}

// start starts a program in the script's environment.
func start(ts *testscript.TestScript, args []string) *process {
	p := &process{cmd: exec.Command(args[0], args[1:]...), exited: make(chan error, 1)}
	p.stdout, p.stderr = newTranscript(), newTranscript()
	p.cmd.Dir = ts.MkAbs(".")
	p.cmd.Env = append(os.Environ(), "QUIRE_ADDR="+ts.Getenv("QUIRE_ADDR"),
		"QUIRE_DATA="+ts.Getenv("QUIRE_DATA"), "QUIRE_CONFIG="+ts.Getenv("QUIRE_CONFIG"))
	p.cmd.Stdout, p.cmd.Stderr = p.stdout, p.stderr
	var err error
	p.stdin, err = p.cmd.StdinPipe()
	ts.Check(err)
	ts.Check(p.cmd.Start())
	go func() { p.exited <- p.cmd.Wait() }()
	ts.Defer(func() { _ = p.cmd.Process.Kill() })
	return p
}

// wait waits for p to exit, copies its output to the script, and returns its exit status.
func (p *process) wait(ts *testscript.TestScript) (status int) {
	select {
	case err := <-p.exited:
		var exit *exec.ExitError
		if errors.As(err, &exit) {
			status = exit.ExitCode()
		} else {
			ts.Check(err)
		}
	case <-time.After(waitTimeout):
		ts.Fatalf("process did not exit; stderr:\n%s", p.stderr)
	}
	_, _ = io.WriteString(ts.Stdout(), p.stdout.String())
	_, _ = io.WriteString(ts.Stderr(), p.stderr.String())
	return status
}

// serve FLAGS… starts a broker on free ports and waits until it is ready. The data directory is "data" unless
// the flags override it.
func serve(ts *testscript.TestScript, _ bool, args []string) {
	line := []string{"quire", "serve"}
	if !slices.Contains(args, "--listen") && !slices.Contains(args, "--config") {
		line = append(line, "--listen", "127.0.0.1:0")
	}
	if !slices.Contains(args, "--config") {
		line = append(line, "--http", "127.0.0.1:0")
		if !slices.Contains(args, "--data") {
			line = append(line, "--data", "data")
		}
	}
	p := start(ts, append(line, args...))
	scriptProcesses(ts).broker = p
	m := p.stderr.match(ts, p, regexp.MustCompile(`(?m)^(?:{.*"msg":")?quire ready listen=\S+:(\d+) http=([^ "\n]+)(?:",.*})?$`))
	ts.Setenv("QUIRE_ADDR", "127.0.0.1:"+m[1])
	ts.Setenv("HTTP_ADDR", m[2])
}

// shutdown sends SIGTERM to the broker and requires a clean exit.
func shutdown(ts *testscript.TestScript, _ bool, _ []string) {
	p := scriptProcesses(ts).broker
	ts.Check(p.cmd.Process.Signal(syscall.SIGTERM))
	if got := p.wait(ts); got != 0 {
		ts.Fatalf("the broker ended with status %d; stderr:\n%s", got, p.stderr)
	}
}

// kill9 sends SIGKILL to the broker and waits for it.
func kill9(ts *testscript.TestScript, _ bool, _ []string) {
	p := scriptProcesses(ts).broker
	ts.Check(p.cmd.Process.Kill())
	p.wait(ts)
}

// pause suspends the broker with SIGSTOP for the rest of the script. Its connections stay open but get no
// responses.
func pause(ts *testscript.TestScript, _ bool, _ []string) {
	ts.Check(scriptProcesses(ts).broker.cmd.Process.Signal(syscall.SIGSTOP))
}

// background PROGRAM ARGS… starts the background program.
func background(ts *testscript.TestScript, _ bool, args []string) {
	scriptProcesses(ts).other = start(ts, args)
}

// say TEXT writes a line to the background program's stdin.
func say(ts *testscript.TestScript, _ bool, args []string) {
	_, err := io.WriteString(scriptProcesses(ts).other.stdin, args[0]+"\n")
	ts.Check(err)
}

// flood writes more input to the background program than the pipe, the line reader and the chunks can buffer.
// When it returns, the program must therefore have processed the first lines.
func flood(ts *testscript.TestScript, _ bool, _ []string) {
	const bytes = 1 << 20
	_, err := io.WriteString(scriptProcesses(ts).other.stdin, strings.Repeat("a line of a flood\n", bytes/18))
	ts.Check(err)
}

// prints PATTERN waits until the background program's stdout matches.
func prints(ts *testscript.TestScript, _ bool, args []string) {
	p := scriptProcesses(ts).other
	p.stdout.match(ts, p, regexp.MustCompile(args[0]))
}

// interrupt STATUS sends SIGINT to the background program, which must exit with STATUS.
func interrupt(ts *testscript.TestScript, neg bool, args []string) {
	ts.Check(scriptProcesses(ts).other.cmd.Process.Signal(os.Interrupt))
	ended(ts, neg, args)
}

// interrupts sends SIGINT repeatedly until the background program exits. It must be killed by the signal rather
// than shut down cleanly.
func interrupts(ts *testscript.TestScript, _ bool, _ []string) {
	p := scriptProcesses(ts).other
	again := time.NewTicker(50 * time.Millisecond)
	defer again.Stop()
	for gone := false; !gone; {
		select {
		case <-again.C:
			_ = p.cmd.Process.Signal(os.Interrupt) // fails only if the process has exited
		case err := <-p.exited:
			p.exited <- err
			gone = true
		}
	}
	if got := p.wait(ts); got != -1 {
		ts.Fatalf("exit status %d, want termination by the signal", got)
	}
}

// ended STATUS waits for the background program, which must exit with STATUS.
func ended(ts *testscript.TestScript, _ bool, args []string) {
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	if got := scriptProcesses(ts).other.wait(ts); got != want {
		ts.Fatalf("exit status %d, want %d", got, want)
	}
}

// firstline PROGRAM ARGS… reads the first line of a program and then closes
// its stdout. The program must end with status 0.
func firstline(ts *testscript.TestScript, _ bool, args []string) {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = append(os.Environ(), "QUIRE_ADDR="+ts.Getenv("QUIRE_ADDR"))
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.StdoutPipe()
	ts.Check(err)
	ts.Check(cmd.Start())
	line, err := bufio.NewReader(out).ReadString('\n')
	ts.Check(err)
	ts.Check(out.Close())
	err = cmd.Wait()
	_, _ = io.WriteString(ts.Stdout(), line)
	_, _ = io.WriteString(ts.Stderr(), stderr.String())
	ts.Check(err)
}

// transcript captures a process's output and lets a test wait for a pattern in it.
type transcript struct {
	mu   sync.Mutex
	text bytes.Buffer
	more chan struct{}
}

func newTranscript() *transcript { return &transcript{more: make(chan struct{})} }

func (t *transcript) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	close(t.more)
	t.more = make(chan struct{})
	return t.text.Write(b)
}

func (t *transcript) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.text.String()
}

// match waits until the output of p matches.
func (t *transcript) match(ts *testscript.TestScript, p *process, pattern *regexp.Regexp) []string {
	late := time.After(waitTimeout)
	for {
		t.mu.Lock()
		more, m := t.more, pattern.FindStringSubmatch(t.text.String())
		t.mu.Unlock()
		if m != nil {
			return m
		}
		select {
		case <-more:
		case err := <-p.exited:
			p.exited <- err
			if m := pattern.FindStringSubmatch(t.String()); m != nil {
				return m
			}
			ts.Fatalf("the process ended without %s: %v; stderr:\n%s", pattern, err, p.stderr)
		case <-late:
			ts.Fatalf("timed out waiting for %s; stderr:\n%s", pattern, p.stderr)
		}
	}
}

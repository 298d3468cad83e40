package devcluster

import (
	"bytes"
	"context"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/status"
)

// Command describes how to start a broker process.
type Command struct {
	// Line is the program and its arguments.
	Line []string
	Env  []string
	// Log is the file to which the process's stderr is appended.
	Log string
}

// Process is a broker running as a child process. Its stderr goes directly to a file rather than a pipe, so it
// never blocks on a reader.
type Process struct {
	cmd *exec.Cmd
	log string
	// from is the offset in the log file at which this process's output starts.
	from   int64
	exited chan struct{}
	err    error // result of Wait; set before exited is closed
}

// Start starts a child process. On Linux, the child is killed when the parent exits, even if the parent is
// killed.
func Start(c Command) (*Process, error) {
	log, err := os.OpenFile(c.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, status.New(status.Internal, "start a broker: %w", err)
	}
	defer log.Close()
	from, err := log.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, status.New(status.Internal, "start a broker: %w", err)
	}
	p := &Process{cmd: exec.Command(c.Line[0], c.Line[1:]...), log: c.Log, from: from, exited: make(chan struct{})}
	p.cmd.Env, p.cmd.Stderr, p.cmd.SysProcAttr = c.Env, log, attributes()
	started := make(chan error)
	go func() {
		// Linux sends Pdeathsig when the thread that started the child exits, so keep this thread alive until
		// the child is gone.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := p.cmd.Start()
		if started <- err; err == nil {
			p.err = p.cmd.Wait()
			close(p.exited)
		}
	}()
	if err := <-started; err != nil {
		return nil, status.New(status.Internal, "start a broker: %w", err)
	}
	return p, nil
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Exited returns a channel that is closed when the process has exited.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Err waits for the process to exit and returns its exit error, or nil for a clean exit.
func (p *Process) Err() error {
	<-p.exited
	return p.err
}

// Signal sends a signal to the process.
func (p *Process) Signal(s os.Signal) error { return p.cmd.Process.Signal(s) }

// Kill kills the process and waits for it to exit.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill()
	<-p.exited
}

// Stop sends SIGTERM, and kills the process if it is still running after limit. It returns the exit error, or
// nil if the process had already exited.
func (p *Process) Stop(limit time.Duration) error {
	late := time.NewTimer(limit)
	defer late.Stop()
	if p.Signal(terminate) != nil {
		p.Kill() // already exited, or the signal is not supported
		return nil
	}
	select {
	case <-p.exited:
	case <-late.C:
		p.Kill()
	}
	return p.err
}

// logPollInterval is how often Ready checks the log.
const logPollInterval = 2 * time.Millisecond

// Ready waits until the broker logs its ready line, and returns that line's fields, such as the addresses
// "listen" and "http".
func (p *Process) Ready(ctx context.Context) (map[string]string, error) {
	ticker := time.NewTicker(logPollInterval)
	defer ticker.Stop()
	for {
		over := false
		select {
		case <-p.exited:
			over = true
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-ticker.C:
		}
		said, err := p.output()
		if err != nil {
			return nil, err
		}
		if facts := readyLine(said); facts != nil {
			return facts, nil
		}
		if over {
			return nil, status.New(status.Unavailable, "the broker exited before it was ready: %s", logTail(said, 3))
		}
	}
}

// LogTail returns the last lines of the process's output, without the ready line, or an error message if the
// log cannot be read.
func (p *Process) LogTail(lines int) string {
	said, err := p.output()
	if err != nil {
		return err.Error()
	}
	return logTail(said, lines)
}

// output returns everything that this process has logged.
func (p *Process) output() ([]byte, error) {
	f, err := os.Open(p.log)
	if err != nil {
		return nil, status.New(status.Internal, "read the log of a broker: %w", err)
	}
	defer f.Close()
	said, err := io.ReadAll(io.NewSectionReader(f, p.from, 1<<62))
	if err != nil {
		return nil, status.New(status.Internal, "read the log of a broker: %w", err)
	}
	return said, nil
}

// readyPrefix starts the line that a broker prints once it is serving.
const readyPrefix = "quire ready "

// readyLine returns the name=value fields of the ready line, or nil if there is no complete ready line yet.
func readyLine(output []byte) map[string]string {
	for line := range bytes.Lines(output) {
		rest, ok := bytes.CutPrefix(line, []byte(readyPrefix))
		if !ok || !bytes.HasSuffix(line, []byte("\n")) {
			continue
		}
		facts := map[string]string{}
		for _, field := range strings.Fields(string(rest)) {
			name, value, _ := strings.Cut(field, "=")
			facts[name] = value
		}
		return facts
	}
	return nil
}

// logTail joins the last n lines of output, except the ready line, into one line.
func logTail(output []byte, n int) string {
	lines := strings.Split(strings.TrimSpace(string(output)), "\n")
	lines = slices.DeleteFunc(lines, func(line string) bool { return strings.HasPrefix(line, readyPrefix) })
	return strings.Join(lines[max(0, len(lines)-n):], " | ")
}

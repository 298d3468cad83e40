package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
)

// interrupt is the signal that requests a graceful shutdown.
const interrupt = syscall.SIGTERM

// server is a running server process of a peer system.
type server struct {
	cmd    *exec.Cmd
	url    string
	exited chan struct{}
}

const (
	// serverTimeout is the timeout for stopping and waiting on a server.
	serverTimeout = 30 * time.Second
	// startTimeout allows for RabbitMQ on a busy machine.
	startTimeout = 2 * time.Minute
	// logTailLines is the number of log lines in the error for a server that did not start.
	logTailLines = 20
)

func serverName(i int) string { return fmt.Sprint("n", i+1) }

func stopAll(servers []*server) {
	var stopping sync.WaitGroup
	for _, s := range servers {
		stopping.Go(s.stop)
	}
	stopping.Wait()
}

// start starts cmd and waits until it is ready. It passes each log line to ready, which returns the server's
// address once it is up.
func start(ctx context.Context, cmd *exec.Cmd, ready func(line string) string) (*server, error) {
	s := &server{cmd: cmd, exited: make(chan struct{})}
	log, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	urls := make(chan string, 1)
	var lastLines []string // read only after the server has exited
	go func() {
		defer close(s.exited)
		for lines := bufio.NewScanner(log); lines.Scan(); {
			lastLines = append(lastLines[max(0, len(lastLines)-logTailLines+1):], lines.Text())
			if url := ready(lines.Text()); url != "" {
				urls <- url
				break
			}
		}
		_, _ = io.Copy(io.Discard, log)
		_ = cmd.Wait()
	}()
	name := filepath.Base(cmd.Path)
	select {
	case s.url = <-urls:
		return s, nil
	case <-s.exited:
		return nil, fmt.Errorf("%s exited before it was ready:\n%s", name, strings.Join(lastLines, "\n"))
	case <-time.After(startTimeout):
		err = fmt.Errorf("%s was not ready after %s", name, startTimeout)
	case <-ctx.Done():
		err = ctx.Err()
	}
	s.stop()
	return nil, err
}

// stop shuts the server down gracefully, and kills it after serverTimeout.
func (s *server) stop() {
	_ = s.cmd.Process.Signal(interrupt)
	select {
	case <-s.exited:
	case <-time.After(serverTimeout):
		_ = s.cmd.Process.Kill()
		<-s.exited
	}
}

// usageOf returns the servers' total CPU time and resident memory.
func usageOf(servers []*server) (cpu time.Duration, memory uint64, err error) {
	for _, s := range servers {
		c, m, err := processUsage(s.cmd.Process.Pid)
		if err != nil {
			return 0, 0, err
		}
		cpu, memory = cpu+c, memory+m
	}
	return cpu, memory, nil
}

// processUsage returns the CPU time and resident memory of a process.
func processUsage(pid int) (cpu time.Duration, memory uint64, err error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return 0, 0, err
	}
	stat, err := p.Stat()
	if err != nil {
		return 0, 0, err
	}
	return time.Duration(stat.CPUTime() * float64(time.Second)), uint64(stat.ResidentMemory()), nil
}

// peakMemory returns the highest resident memory of a process so far.
func peakMemory(pid int) (uint64, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return 0, err
	}
	status, err := p.NewStatus()
	return status.VmHWM, err
}

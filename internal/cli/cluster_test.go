//go:build ci

package cli_test

import (
	"fmt"
	"net"
	"os"
	"regexp"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
)

// ports NAME sets the variable NAME to the first port of a free block below the ephemeral range.
func ports(ts *testscript.TestScript, _ bool, args []string) {
	for range 200 {
		first := 10000 + 100*((os.Getpid()+int(portBlocks.Add(1)))%200) // a different block for each script
		if free(first, 40) {
			ts.Setenv(args[0], fmt.Sprint(first))
			return
		}
	}
	ts.Fatalf("found no free ports")
}

// portBlocks counts the port blocks tried by the scripts, which run in parallel.
var portBlocks atomic.Int64

func free(first, n int) bool {
	for port := first; port < first+n; port++ {
		l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
		if err != nil {
			return false
		}
		_ = l.Close()
	}
	return true
}

// killOther sends SIGKILL to the background program and waits for it.
func killOther(ts *testscript.TestScript, _ bool, _ []string) {
	p := scriptProcesses(ts).other
	ts.Check(p.cmd.Process.Kill())
	p.wait(ts)
}

// gone ADDR… waits until the addresses no longer accept connections.
func gone(ts *testscript.TestScript, _ bool, args []string) {
	again := time.NewTicker(20 * time.Millisecond)
	defer again.Stop()
	late := time.After(waitTimeout)
	for _, addr := range args {
		for {
			c, err := net.Dial("tcp", addr)
			if err != nil {
				break
			}
			_ = c.Close()
			select {
			case <-again.C:
			case <-late:
				ts.Fatalf("%s is still accepting connections", addr)
			}
		}
	}
}

// killNode NAME… sends SIGKILL to the named nodes of the background cluster.
func killNode(ts *testscript.TestScript, _ bool, args []string) {
	p := scriptProcesses(ts).other
	for _, name := range args {
		found := p.stdout.match(ts, p, regexp.MustCompile(`(?m)^`+name+` .* pid=(\d+) `))
		pid, err := strconv.Atoi(found[1])
		ts.Check(err)
		node, err := os.FindProcess(pid)
		ts.Check(err)
		ts.Check(node.Kill())
	}
}

// until PATTERN PROGRAM ARGS… reruns a program until its stdout matches.
func until(ts *testscript.TestScript, _ bool, args []string) {
	pattern := regexp.MustCompile(args[0])
	again := time.NewTicker(100 * time.Millisecond)
	defer again.Stop()
	for late := time.After(waitTimeout); ; {
		_ = ts.Exec(args[1], args[2:]...) // only the output matters, not the exit status
		out := ts.ReadFile("stdout")
		if pattern.MatchString(out) {
			return
		}
		select {
		case <-again.C:
		case <-late:
			ts.Fatalf("timed out waiting for %s; output: %s", pattern, out)
		}
	}
}

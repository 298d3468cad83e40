package redis

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
)

// write sends raw bytes.
func (c *pipeClient) write(raw string) {
	c.t.Helper()
	if _, err := io.WriteString(c.nc, raw); err != nil {
		c.t.Fatal(err)
	}
}

// expectClosed checks that the server closes the connection without sending anything more.
func (c *pipeClient) expectClosed() {
	c.t.Helper()
	if rest, err := io.ReadAll(c.in); len(rest) > 0 || err != nil {
		c.t.Errorf("got %.100q, %v, want a closed connection", rest, err)
	}
}

func (c *pipeClient) expectNoReservedMemory() {
	c.t.Helper()
	synctest.Wait()
	if n := c.server.reserved.Load(); n != 0 {
		c.t.Errorf("%d bytes are still reserved", n)
	}
}

func TestPipelineCanBeWrittenBeforeReading(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: serviceOf(openBroker(t))})
		const n = 30_000
		var pipeline strings.Builder
		for i := range n {
			fmt.Fprintf(&pipeline, "echo %d\r\n", i)
		}
		c.write(pipeline.String())
		for i := range n {
			if got := c.read(); got != strconv.Itoa(i) {
				t.Fatalf("reply %d is %s", i, got)
			}
		}
		synctest.Wait()
		if got := c.server.reserved.Load(); got != pipelineBufferBytes-idleBufferBytes {
			t.Errorf("%d bytes are reserved, want only the grown read buffer", got)
		}
		_ = c.nc.Close()
		c.expectNoReservedMemory()
	})
}

func TestPipelineOverLimitEndsWithError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		c := newServer(t, Config{Service: serviceOf(openBroker(t)), CommandMemory: 128 << 10, Log: slog.New(slog.NewTextHandler(&log, nil))})
		c.write(strings.Repeat("incr "+strings.Repeat("n", 100)+"\r\n", 5000))
		answered, got := 0, c.read()
		for ; got == strconv.Itoa(answered+1); got = c.read() {
			answered++
		}
		if !strings.HasPrefix(got, "-ERR pipeline limit reached") || answered == 0 {
			t.Errorf("after %d replies: %s", answered, got)
		}
		c.expectClosed()
		connect(t, c.server).expect("get "+strings.Repeat("n", 100), strconv.Itoa(answered))
		c.expectNoReservedMemory()
		if !strings.Contains(log.String(), "pipeline limit reached") {
			t.Errorf("log: %s", &log)
		}
	})
}

func TestReadingClientMayExceedPipelineLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: serviceOf(openBroker(t)), CommandMemory: 64 << 10})
		const n = 50_000
		go func() { _, _ = io.WriteString(c.nc, strings.Repeat("ping\r\n", n)) }() // a failure shows in the replies
		synctest.Wait()
		for i := range n {
			if got := c.read(); got != "PONG" {
				t.Fatalf("reply %d is %s", i, got)
			}
		}
	})
}

func TestOversizedCommandIsSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: serviceOf(openBroker(t)), CommandMemory: 256 << 10})
		for command, want := range map[string]string{
			"set k " + strings.Repeat("v", maxArgumentBytes+1) + " ex 10": "-ERR string exceeds maximum allowed size",
			"set k " + strings.Repeat("v", 1<<20) + " ex 10":              "-ERR command memory limit reached",
			"mset" + strings.Repeat(" k v", 2000):                         "-ERR command memory limit reached",
		} {
			c.expect(command, want)
			c.expect("exists k", "0")
			c.expectNoReservedMemory()
		}
		c.expect("set k "+strings.Repeat("v", 200<<10), "OK")
		c.expect("exists"+strings.Repeat(" k", 600), "600")
		c.expectNoReservedMemory()
	})
}

func TestShutdownAnswersReceivedCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		c := newServer(t, Config{Service: serviceOf(broker)})
		const n = 1500
		c.write(strings.Repeat("incr n\r\nxadd s * f v\r\n", n) + "dbsize\r\n*2\r\n$4\r\nincr\r\n$1\r\n")
		synctest.Wait()
		stopped := make(chan error)
		go func() { stopped <- c.server.Shutdown(context.Background()) }()
		synctest.Wait()
		c.write("n\r\n")
		for i := range n {
			if count, id := c.read(), c.read(); count != strconv.Itoa(i+1) || id[0] == '-' {
				t.Fatalf("replies %d are %s and %s", i, count, id)
			}
		}
		if got := c.read(); got != "2" {
			t.Errorf("dbsize: %s", got)
		}
		c.expectClosed()
		if err := <-stopped; err != nil {
			t.Error(err)
		}
		next := newServer(t, Config{Service: serviceOf(broker)})
		next.expect("get n", strconv.Itoa(n))
		next.expect("xlen s", strconv.Itoa(n))
	})
}

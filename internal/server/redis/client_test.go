package redis_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/server/daemon"
	server "github.com/quirelog/quire/internal/server/redis"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

// This is how long a test waits for a condition before it fails.
const commandTimeout = time.Minute

// start runs a broker on an in-memory disk and returns its Redis address.
func start(t *testing.T) (redis string) {
	t.Helper()
	redis, _ = startBoth(t)
	return redis
}

func startBoth(t *testing.T, prefixes ...server.Prefix) (redis, native string) {
	t.Helper()
	ready, ended := make(chan [2]net.Addr, 1), make(chan error, 1)
	cfg := daemon.Config{
		Node:   node.Config{Dir: "data", FS: faultfs.New(faultfs.Config{}), Store: storage.Config{JournalFileBytes: 1 << 20}},
		Name:   "quire/test",
		Listen: "127.0.0.1:0", Redis: "127.0.0.1:0", RedisPrefixes: prefixes,
		Ready: func(at daemon.Addresses) { ready <- [2]net.Addr{at.Native, at.Redis} },
	}
	go func() { ended <- daemon.Run(t.Context(), cfg) }()
	select {
	case addrs := <-ready:
		t.Cleanup(func() { <-ended })
		return addrs[1].String(), addrs[0].String()
	case err := <-ended:
		t.Fatalf("the daemon ended: %v", err)
		return "", ""
	}
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for until := time.Now().Add(commandTimeout); !ok(); {
		if time.Now().After(until) {
			t.Fatalf("after %s still not: %s", commandTimeout, what)
		}
	}
}

// client is a minimal Redis client that renders replies as short strings.
type client struct {
	t  *testing.T
	nc net.Conn
	in *bufio.Reader
}

func dial(t *testing.T, addr string) *client {
	t.Helper()
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nc.Close() })
	if err := nc.SetDeadline(time.Now().Add(2 * commandTimeout)); err != nil {
		t.Fatal(err)
	}
	return &client{t, nc, bufio.NewReader(nc)}
}

func encode(args ...string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "*%d\r\n", len(args))
	for _, a := range args {
		fmt.Fprintf(&b, "$%d\r\n%s\r\n", len(a), a)
	}
	return b.String()
}

func (c *client) send(raw string) {
	c.t.Helper()
	if _, err := io.WriteString(c.nc, raw); err != nil {
		c.t.Fatal(err)
	}
}

// do sends a command and returns its reply.
func (c *client) do(args ...string) string {
	c.t.Helper()
	c.send(encode(args...))
	return c.readReply()
}

func (c *client) readReply() string {
	c.t.Helper()
	text, err := readReply(c.in)
	if err != nil {
		c.t.Fatal(err)
	}
	return text
}

// readReply reads one reply and renders it: strings in quotes, arrays in brackets, maps in braces, and errors
// with a leading minus.
func readReply(in *bufio.Reader) (string, error) {
	line, err := in.ReadString('\n')
	if err != nil {
		return "", err
	}
	kind, rest := line[0], strings.TrimSuffix(line[1:], "\r\n")
	switch kind {
	case '+', ':', ',', '#':
		return rest, nil
	case '-':
		return "-" + rest, nil
	case '_':
		return "nil", nil
	}
	n, err := strconv.Atoi(rest)
	if err != nil {
		return "", fmt.Errorf("%q is no answer", line)
	}
	if n < 0 {
		return "nil", nil
	}
	open, end := "[", "]"
	switch kind {
	case '$':
		b := make([]byte, n+2)
		if _, err := io.ReadFull(in, b); err != nil {
			return "", err
		}
		return strconv.Quote(string(b[:n])), nil
	case '%':
		open, end, n = "{", "}", 2*n
	case '>':
		open = ">["
	}
	items := make([]string, n)
	for i := range items {
		if items[i], err = readReply(in); err != nil {
			return "", err
		}
	}
	return open + strings.Join(items, " ") + end, nil
}

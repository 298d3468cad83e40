package cli_test

import (
	"bytes"
	"context"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/cli"
)

// line is a TCP proxy that can simulate an outage of the broker.
type line struct {
	net.Listener
	target string

	mu    sync.Mutex
	away  bool
	conns []net.Conn
}

func (l *line) serve() {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		b, err := net.Dial("tcp", l.target)
		if err != nil {
			_ = c.Close()
			return
		}
		l.mu.Lock()
		if l.conns = append(l.conns, c, b); l.away {
			l.hangUp()
		}
		l.mu.Unlock()
		go func() { _, _ = io.Copy(b, c); _ = b.Close() }()
		go func() { _, _ = io.Copy(c, b); _ = c.Close() }()
	}
}

// cut starts or ends an outage, during which all existing and new connections are closed.
func (l *line) cut(away bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.away = away; away {
		l.hangUp()
	}
}

func (l *line) hangUp() {
	for _, c := range l.conns {
		_ = c.Close()
	}
	l.conns = nil
}

func TestFollowSurvivesOutageLongerThanTimeout(t *testing.T) {
	t.Parallel()
	addr := broker(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	way := &line{Listener: l, target: addr}
	defer way.Close()
	go way.serve()
	quire(t, addr, nil, "topic", "create", "t")
	quire(t, addr, nil, "topic", "create", "cache", "--type", "cache")
	quire(t, addr, nil, "topic", "create", "counter", "--type", "counter")
	write := func(value string) {
		t.Helper()
		quire(t, addr, nil, "produce", "t", "--value", value)
		quire(t, addr, nil, "cache", "put", "cache", "k", value)
		quire(t, addr, nil, "counter", "add", "counter", "k", value)
	}
	write("1000")

	const limit = 2 * time.Second
	follows := [][]string{
		{"consume", "t", "--follow"},
		{"consume", "t", "--follow", "--group", "g"},
		{"cache", "watch", "cache", "--retained"},
		{"counter", "watch", "counter", "--retained"},
	}
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	ended, printed := make(chan string, len(follows)), make([]chan string, len(follows))
	for i, args := range follows {
		printed[i] = make(chan string, 100)
		go func() {
			var stderr bytes.Buffer
			stdout := writerFunc(func(p []byte) (int, error) { printed[i] <- string(p); return len(p), nil })
			exit := cli.Main(ctx, append(args, "--timeout", limit.String()), nil, stdout, &stderr, []string{"QUIRE_ADDR=" + l.Addr().String()})
			if exit != 0 {
				ended <- strings.Join(args, " ") + ": " + stderr.String()
				return
			}
			ended <- ""
		}()
	}
	wait := func(want string) {
		t.Helper()
		late := time.After(waitTimeout)
		for i := range follows {
			for got := ""; !strings.Contains(got, want); {
				select {
				case got = <-printed[i]:
				case why := <-ended:
					t.Fatalf("command exited early: %s", why)
				case <-late:
					t.Fatalf("%s does not print %s", follows[i], want)
				}
			}
		}
	}
	wait("1000")
	way.cut(true)
	select {
	case why := <-ended:
		t.Fatalf("command exited early: %s", why)
	case <-time.After(2 * limit):
	}
	way.cut(false)
	write("234")
	wait("234")
	interrupt()
	for range follows {
		if why := <-ended; why != "" {
			t.Error(why)
		}
	}
}

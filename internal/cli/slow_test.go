//go:build ci

package cli_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/cli"
)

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

// consume must not deadlock with a parent that waits for it to exit before reading its output.
func TestGroupConsumeExitsWithIdlePipeReader(t *testing.T) {
	t.Parallel()
	addr := broker(t)
	quire(t, addr, nil, "topic", "create", "t")
	var want strings.Builder
	for i := range 30 {
		fmt.Fprintln(&want, i)
	}
	quire(t, addr, strings.NewReader(want.String()), "produce", "t")
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	ended := make(chan int, 1)
	go func() {
		ended <- cli.Main(t.Context(), []string{"consume", "t", "--group", "g", "--commit-every", "1"}, nil, w, io.Discard,
			[]string{"QUIRE_ADDR=" + addr})
		_ = w.Close()
	}()
	select {
	case exit := <-ended:
		if exit != 0 {
			t.Errorf("exit status %d", exit)
		}
	case <-time.After(waitTimeout):
		t.Fatal("consume is still blocked on its pipe reader")
	}
	if got, err := io.ReadAll(r); err != nil || string(got) != want.String() {
		t.Errorf("%q, %v", got, err)
	}
	if next, _ := quire(t, addr, nil, "consume", "t", "--group", "g"); next != "" {
		t.Errorf("not committed: %q", next)
	}
}

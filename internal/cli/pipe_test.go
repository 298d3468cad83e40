package cli_test

import (
	"bytes"
	"context"
	"io"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/cli"
)

// quire runs a command line, fails the test unless it succeeds, and returns its output.
func quire(t *testing.T, addr string, stdin io.Reader, args ...string) (stdout, stderr string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	var out, told bytes.Buffer
	if exit := cli.Main(ctx, args, stdin, &out, &told, []string{"QUIRE_ADDR=" + addr}); exit != 0 {
		t.Fatalf("%s: exit status %d, stderr %q", args, exit, &told)
	}
	return out.String(), told.String()
}

func TestProduceSendsCompleteRecordsBeforePartialOne(t *testing.T) {
	addr := broker(t)
	for _, tt := range []struct{ format, begun, rest, want string }{
		{"lines", "one\ntwo\nthr", "ee\n", "one\ntwo\nthree\n"},
		{"csv", "n,text\n1,one\n2,\"two\nlines\"\n3,\"three\nlin", "es\"\n", "1,one\n2,\"two\nlines\"\n3,\"three\nlines\"\n"},
		{"jsonl", `{"value":"one"}` + "\n" + `{"value":"two"}` + "\n" + `{"val`, `ue":"three"}`, "one\ntwo\nthree\n"},
	} {
		t.Run(tt.format, func(t *testing.T) {
			quire(t, addr, nil, "topic", "create", tt.format)
			stdin, feed := io.Pipe()
			produced := make(chan string, 1)
			go func() {
				var stdout, stderr bytes.Buffer
				cli.Main(t.Context(), []string{"produce", tt.format, "--format", tt.format}, stdin, &stdout, &stderr,
					[]string{"QUIRE_ADDR=" + addr})
				produced <- stdout.String() + stderr.String()
			}()
			if _, err := io.WriteString(feed, tt.begun); err != nil {
				t.Fatal(err)
			}
			quire(t, addr, nil, "consume", tt.format, "--follow", "--max", "2")
			if _, err := io.WriteString(feed, tt.rest); err != nil {
				t.Fatal(err)
			}
			_ = feed.Close()
			select {
			case said := <-produced:
				if !strings.HasPrefix(said, "produced=3 ") {
					t.Error(said)
				}
			case <-time.After(waitTimeout):
				t.Fatal("produce did not exit")
			}
			if got, _ := quire(t, addr, nil, "consume", tt.format); got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

// If the pipe's reader exits early, as head does, the unread records go to the group's next member.
func TestGroupRedeliversRecordsUnreadFromPipe(t *testing.T) {
	if runtime.GOOS != "linux" {
		return // other platforms cannot report a pipe's unread bytes
	}
	addr := broker(t)
	quire(t, addr, nil, "topic", "create", "t")
	quire(t, addr, strings.NewReader("1\n2\n3\n4\n5\n"), "produce", "t")
	for _, tt := range []struct{ name, every, reads, next string }{
		{"each record for itself", "1", "1\n2\n3\n", "4\n5\n"},
		{"half of a batch", "2", "1\n2\n3\n", "3\n4\n5\n"},
		{"all but the last of a batch", "0", "1\n2\n3\n4\n", "1\n2\n3\n4\n5\n"},
		{"all", "0", "1\n2\n3\n4\n5\n", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r, w, err := os.Pipe()
			if err != nil {
				t.Fatal(err)
			}
			consume := []string{"consume", "t", "--group", tt.name, "--commit-every", tt.every}
			ended := make(chan int, 1)
			go func() {
				ended <- cli.Main(t.Context(), consume, nil, w, io.Discard, []string{"QUIRE_ADDR=" + addr})
			}()
			got := make([]byte, len(tt.reads))
			if _, err := io.ReadFull(r, got); err != nil || string(got) != tt.reads {
				t.Fatalf("%q, %v", got, err)
			}
			_ = r.Close()
			select {
			case exit := <-ended:
				if exit != 0 {
					t.Errorf("exit status %d", exit)
				}
			case <-time.After(waitTimeout):
				t.Fatal("consume did not exit")
			}
			_ = w.Close()
			if next, _ := quire(t, addr, nil, "consume", "t", "--group", tt.name); next != tt.next {
				t.Errorf("next consumer read %q, want %q", next, tt.next)
			}
		})
	}
}

package cli_test

import (
	"bytes"
	"context"
	"io"
	"net"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/cli"
	"github.com/quirelog/quire/internal/server/daemon"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

// waitTimeout is how long a test waits for a command before it fails.
const waitTimeout = time.Minute

// failingWriter is a writer that always returns err.
type failingWriter struct{ err error }

func (f failingWriter) Write([]byte) (int, error) { return 0, f.err }

func TestStdoutErrorFailsExceptForClosedPipe(t *testing.T) {
	for _, tt := range []struct {
		err  error
		exit int
		said string
	}{
		{syscall.ENOSPC, 1, "quire: write to stdout: no space left on device (internal)\n"},
		{syscall.EPIPE, 0, ""},
		{io.ErrClosedPipe, 0, ""},
	} {
		var stderr bytes.Buffer
		exit := cli.Main(t.Context(), []string{"version"}, nil, failingWriter{tt.err}, &stderr, nil)
		if exit != tt.exit || !strings.HasPrefix(stderr.String(), tt.said) || tt.said == "" && stderr.Len() > 0 {
			t.Errorf("%v: exit status %d, stderr %q", tt.err, exit, &stderr)
		}
	}
}

// broker runs a broker in this process and returns its address.
func broker(t *testing.T) string {
	t.Helper()
	return brokerWithKafka(t, daemon.KafkaConfig{}).Native.String()
}

func brokerWithKafka(t *testing.T, kafka daemon.KafkaConfig) daemon.Addresses {
	t.Helper()
	store := storage.Config{JournalFileBytes: 1 << 20, BallastReserve: -1}
	ctx, stop := context.WithCancel(t.Context())
	ready, ended := make(chan daemon.Addresses, 1), make(chan error, 1)
	go func() {
		ended <- daemon.Run(ctx, daemon.Config{
			Node: node.Config{Dir: "data", FS: faultfs.New(faultfs.Config{}), Store: store}, Listen: "127.0.0.1:0",
			Kafka: kafka, Ready: func(at daemon.Addresses) { ready <- at },
		})
	}()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	select {
	case addr := <-ready:
		return addr
	case err := <-ended:
		ended <- nil
		t.Fatal(err)
		return daemon.Addresses{}
	}
}

// stallingProxy is a TCP proxy that discards the broker's responses once stuck is set.
type stallingProxy struct {
	net.Listener
	target string
	stuck  atomic.Bool
}

func (s *stallingProxy) serve() {
	for {
		c, err := s.Accept()
		if err != nil {
			return
		}
		b, err := net.Dial("tcp", s.target)
		if err != nil {
			_ = c.Close()
			return
		}
		go func() {
			_, _ = io.Copy(b, c)
			_ = b.Close()
		}()
		go func() { _, _ = io.Copy(writerFunc(func(p []byte) (int, error) { return s.answer(c, p) }), b) }()
	}
}

func (s *stallingProxy) answer(c net.Conn, p []byte) (int, error) {
	if s.stuck.Load() {
		return len(p), nil
	}
	return c.Write(p)
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// hook is a stdin that calls do before its second line. It then yields `more` further lines and returns io.EOF,
// after waiting for end if that is set.
type hook struct {
	do          func()
	lines, more int
	end         <-chan struct{}
}

func (h *hook) Read(p []byte) (int, error) {
	h.lines++
	switch {
	case h.lines == 1:
		return copy(p, "one\n"), nil
	case h.lines == 2:
		h.do()
		return copy(p, "two\n"), nil
	case h.lines <= 2+h.more:
		return copy(p, "more\n"), nil
	case h.end != nil:
		<-h.end
	}
	return 0, io.EOF
}

func TestProduceTimesOutWithoutAcks(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	proxy := &stallingProxy{Listener: l, target: broker(t)}
	defer proxy.Close()
	go proxy.serve()
	environ := []string{"QUIRE_ADDR=" + l.Addr().String()}
	if exit := cli.Main(t.Context(), []string{"topic", "create", "t"}, nil, io.Discard, io.Discard, environ); exit != 0 {
		t.Fatalf("topic create: exit status %d", exit)
	}
	var stdout, stderr bytes.Buffer
	begin := time.Now()
	exit := cli.Main(t.Context(), []string{"produce", "t", "--timeout", "500ms"},
		&hook{do: func() { proxy.stuck.Store(true) }}, &stdout, &stderr, environ)
	if exit != 1 || !strings.Contains(stderr.String(), "no record was acknowledged for 500ms (timeout)") {
		t.Errorf("exit status %d, stdout %q, stderr %q", exit, &stdout, &stderr)
	}
	if took := time.Since(begin); took > 20*time.Second {
		t.Errorf("took %s, want at most 20s", took)
	}
	exit = cli.Main(t.Context(), []string{"topic", "list", "--timeout", "500ms"}, nil, io.Discard, &stderr, environ)
	if exit != 1 && exit != 5 {
		t.Errorf("list without a response: exit status %d, want 1 or 5", exit)
	}
}

func TestProduceReportsRejectedLines(t *testing.T) {
	environ := []string{"QUIRE_ADDR=" + broker(t)}
	quire := func(args ...string) (stdout string) {
		t.Helper()
		var out, stderr bytes.Buffer
		if exit := cli.Main(t.Context(), args, nil, &out, &stderr, environ); exit != 0 {
			t.Errorf("%s: exit status %d, stderr %q", args, exit, &stderr)
		}
		return out.String()
	}
	quire("topic", "create", "t")
	var stdout, stderr bytes.Buffer
	exit := cli.Main(t.Context(), []string{"produce", "t"}, &hook{more: 1000, end: t.Context().Done(), do: func() {
		for quire("consume", "t") == "" && t.Context().Err() == nil {
		}
		quire("topic", "delete", "t")
	}}, &stdout, &stderr, environ)
	said := regexp.MustCompile(`^quire: lines? 2 .*not acknowledged: .*\(topic_not_found\)\n` +
		`quire: nothing after line (\d+) was sent\n` +
		`quire: (\d+) of (\d+) records were not acknowledged: .*\(topic_not_found\)\n`).FindStringSubmatch(stderr.String())
	if exit != 1 || !strings.HasPrefix(stdout.String(), "produced=1 ") || said == nil || said[1] != said[3] {
		t.Fatalf("exit status %d, stdout %q, stderr %q", exit, &stdout, &stderr)
	}
	sent, _ := strconv.Atoi(said[3])
	if lost, _ := strconv.Atoi(said[2]); lost != sent-1 {
		t.Errorf("%d of %d lines sent were lost, want all but the first", lost, sent)
	}
}

func TestContextCancelActsAsInterrupt(t *testing.T) {
	environ := []string{"QUIRE_ADDR=" + broker(t)}
	if exit := cli.Main(t.Context(), []string{"topic", "create", "t"}, nil, io.Discard, io.Discard, environ); exit != 0 {
		t.Fatalf("topic create: exit status %d", exit)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var stderr bytes.Buffer
	exit := cli.Main(ctx, []string{"consume", "t"}, nil, io.Discard, &stderr, environ)
	if exit != 1 || !strings.Contains(stderr.String(), "(canceled)") {
		t.Errorf("exit status %d, stderr %q", exit, &stderr)
	}
}

//go:build ci

package costs

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/server/daemon"
	"github.com/quirelog/quire/internal/storage"
)

// serveCommand makes the test binary run as the broker. The next argument is its directory.
const serveCommand = "serve"

func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == serveCommand {
		fmt.Fprintln(os.Stderr, "the broker stopped:", serve(os.Args[2]))
		os.Exit(1)
	}
	m.Run()
}

// serve runs a broker, and prints its addresses.
func serve(dir string) error {
	const anyPort = "127.0.0.1:0"
	cfg := daemon.Config{Listen: anyPort, Redis: anyPort, Kafka: daemon.KafkaConfig{Listen: anyPort}}
	cfg.Node.Dir = dir
	// On a slow machine, the default MarkInterval would add a sync between any two requests.
	cfg.Node.Store = storage.Config{JournalFileBytes: 4 << 20, BallastReserve: 1 << 20, MarkInterval: time.Hour}
	cfg.Ready = func(at daemon.Addresses) {
		fmt.Println(at.Native, at.Redis, at.Kafka)
		go reportAllocations()
	}
	return daemon.Run(context.Background(), cfg)
}

// reportAllocations responds to each byte of standard input with the number and size of the allocations so far, without
// allocating. The end of the input ends the process, so the broker cannot outlive the test.
func reportAllocations() {
	var stats runtime.MemStats
	for buf := make([]byte, 16); ; {
		if _, err := os.Stdin.Read(buf[:1]); err != nil {
			os.Exit(0)
		}
		runtime.ReadMemStats(&stats)
		binary.BigEndian.PutUint64(buf, stats.Mallocs)
		binary.BigEndian.PutUint64(buf[8:], stats.TotalAlloc)
		_, _ = os.Stdout.Write(buf) // fails only if the test has ended
	}
}

// sample is the broker's work during one request.
type sample struct {
	allocations, bytes int
	calls              []string
}

// broker is a child process under strace.
type broker struct {
	t                    *testing.T
	native, redis, kafka string

	stdin     io.Writer
	stdout    *bufio.Reader
	exit      func() error
	traceFile string
	samples   []sample
}

func startBroker(t *testing.T, processors int) *broker {
	self, err := os.Executable()
	check(t, err)
	dir := t.TempDir()
	b := &broker{t: t, traceFile: filepath.Join(dir, "trace")}
	cmd := exec.Command("strace", append(straceOptions(b.traceFile), self, serveCommand, filepath.Join(dir, "data"))...)
	// A garbage collection would empty the pools.
	cmd.Env, cmd.Stderr = append(os.Environ(), "GOGC=off", "GOMEMLIMIT=1GiB", fmt.Sprint("GOMAXPROCS=", processors)), t.Output()
	stdin, err := cmd.StdinPipe()
	check(t, err)
	stdout, err := cmd.StdoutPipe()
	check(t, err)
	if err := cmd.Start(); err != nil {
		t.Fatalf("this test needs strace, which `.ci/run prepare` installs: %v", err)
	}
	b.stdin, b.stdout = stdin, bufio.NewReader(stdout)
	b.exit = sync.OnceValue(func() error {
		_ = stdin.Close()
		return cmd.Wait()
	})
	t.Cleanup(func() { _ = b.exit() })
	if _, err := fmt.Fscanln(b.stdout, &b.native, &b.redis, &b.kafka); err != nil {
		t.Fatalf("the broker did not start under strace: %v", err)
	}
	return b
}

// mark returns the broker's allocations so far. The broker's response also starts a new section of the trace.
func (b *broker) mark() (total struct{ Allocations, Bytes int64 }) {
	_, err := b.stdin.Write([]byte{0})
	check(b.t, err)
	check(b.t, binary.Read(b.stdout, binary.BigEndian, &total))
	return total
}

// count calls request, and adds a sample.
func (b *broker) count(request func()) {
	before := b.mark()
	request()
	after := b.mark()
	b.samples = append(b.samples, sample{allocations: int(after.Allocations - before.Allocations), bytes: int(after.Bytes - before.Bytes)})
}

// stop ends the broker and returns the samples.
func (b *broker) stop() []sample {
	check(b.t, b.exit())
	trace, err := os.ReadFile(b.traceFile)
	check(b.t, err)
	// The first two sections are the start and the warm-up. After them, requests alternate with pauses.
	sections := parseTrace(string(trace))
	if want := 2 + 2*len(b.samples); len(sections) != want {
		b.t.Fatalf("the trace has %d sections, want %d", len(sections), want)
	}
	for i := range b.samples {
		b.samples[i].calls = sections[2+2*i]
	}
	return b.samples
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

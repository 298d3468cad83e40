package controlplane_test

import (
	"encoding/binary"
	"iter"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/testing/testscale"
)

// ledger is a state machine that records its commands in order. Apply returns their count.
type ledger struct {
	mu    sync.Mutex // lets the test read lines concurrently
	lines []string
	// restored counts the calls to Restore.
	restored int
}

func (l *ledger) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.lines)
}

func (l *ledger) Apply(command []byte) (any, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, string(command))
	return len(l.lines), nil
}

func (l *ledger) Snapshot() iter.Seq[[]byte] {
	lines := l.all()
	return func(yield func([]byte) bool) {
		for c := range slices.Chunk(lines, 3) {
			if !yield([]byte(strings.Join(c, "\n"))) {
				return
			}
		}
	}
}

func (l *ledger) Restore(chunks iter.Seq[[]byte]) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = nil
	l.restored++
	for c := range chunks {
		l.lines = append(l.lines, strings.Split(string(c), "\n")...)
	}
	return nil
}

var _ controlplane.Machine = (*ledger)(nil)

// tokenOf returns a distinct token for each n.
func tokenOf(n uint64) (t [16]byte) {
	binary.BigEndian.PutUint64(t[:], n)
	return t
}

// tally counts the situations that random histories reach, so that a loss of coverage is detected.
type tally struct {
	mu     sync.Mutex
	counts map[string]int
}

func newTally() *tally { return &tally{counts: map[string]int{}} }

func (t *tally) add(what string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.counts[what]++
}

// seeds returns the range of seeds to run: the first n in a long run and a tenth of them otherwise, or only the
// one in the given environment variable if that is set.
func seeds(t *testing.T, variable string, n uint64) (first, last uint64) {
	t.Helper()
	before := runtime.GOMAXPROCS(1) // makes goroutine scheduling reproducible
	t.Cleanup(func() { runtime.GOMAXPROCS(before) })
	env := os.Getenv(variable)
	if env == "" {
		return 1, testscale.Pick(n/10, n)
	}
	one, err := strconv.ParseUint(env, 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return one, one
}

//go:build strace

package bench

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestSyncsAreThoseThatStraceSees compares the sync count in a result with the system calls that strace
// observes. It has its own build tag because it needs strace and permission to trace:
//
//	go test -tags strace -run TestSyncsAreThoseThatStraceSees ./internal/cli/bench
func TestSyncsAreThoseThatStraceSees(t *testing.T) {
	dir := t.TempDir()
	quire, trace := filepath.Join(dir, "quire"), filepath.Join(dir, "trace")
	if out, err := exec.Command("go", "build", "-o", quire, "../../../cmd/quire").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	var began, ended time.Time
	opts := Options{
		// With -D, the broker is the direct child and strace is a grandchild, so signals reach the broker.
		// strace has written all lines for the measured period long before the run ends.
		Program: []string{"strace", "-D", "-f", "-ttt", "-e", "trace=fdatasync", "-o", trace, quire, "serve"},
		Env:     os.Environ(),
		Dir:     dir,
		Tell: func(what string) {
			switch what {
			case "writing":
				began = time.Now()
			case "reading back and verifying":
				ended = time.Now()
			}
		},
	}
	for _, tt := range []struct {
		name   string
		change func(*Settings)
	}{
		{"journal", func(s *Settings) { s.Batched, s.InFlight, s.Records = false, 4, 2000 }},
		{"direct", func(s *Settings) { s.Records, s.Payload, s.BatchBytes, s.Buffer = 5000, 64<<10, 256<<10, 1<<20 }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r, err := Run(t.Context(), Produce, shortSettings(Produce, tt.change), opts)
			if err != nil {
				t.Fatal(err)
			}
			calls := callsBetween(t, trace, began, ended)
			t.Logf("%d records, %d fdatasyncs counted %v, %d traced", r.Operations, *r.Fdatasyncs, r.Syncs, calls)
			// The syncs that follow the last acknowledgements may happen just after the count was taken, during
			// the baseline measurement.
			const late = 3
			if got := *r.Fdatasyncs; got < 100 || calls < got || calls > got+late {
				t.Errorf("result reports %d fdatasyncs, strace saw %d", got, calls)
			}
		})
	}
}

// callsBetween counts the fdatasync calls in the trace that started between began and ended.
func callsBetween(t *testing.T, trace string, began, ended time.Time) (n uint64) {
	t.Helper()
	text, err := os.ReadFile(trace)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line) // pid, time, call
		if len(fields) < 3 || !strings.HasPrefix(fields[2], "fdatasync(") {
			continue
		}
		seconds, err := time.ParseDuration(fields[1] + "s")
		if err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		if at := time.Unix(0, int64(seconds)); !at.Before(began) && !at.After(ended) {
			n++
		}
	}
	return n
}

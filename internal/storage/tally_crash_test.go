package storage_test

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/storage"
)

// tally counts the events in the histories, to detect a harness that has stopped exercising some of them.
type tally struct {
	mu     sync.Mutex
	counts map[string]int
}

func (t *tally) count(what string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.counts[what]++
}

// Round, Synced and Limit implement storage.Observer.

func (t *tally) Round(r storage.RoundStats) {
	if r.Journal {
		t.count("journal round")
	}
	if r.Direct > 0 {
		t.count("direct round")
	}
	if r.Journal && r.Direct > 0 {
		t.count("round of both ways")
	}
}

func (t *tally) Synced(kind storage.SyncKind, _ time.Duration) { t.count(kind.String() + " sync") }

func (t *tally) Limit(name string) { t.count(name) }

func (t *tally) String() string {
	var b strings.Builder
	for _, k := range sortedKeys(t.counts) {
		fmt.Fprintf(&b, "%s %d, ", k, t.counts[k])
	}
	return strings.TrimSuffix(b.String(), ", ")
}

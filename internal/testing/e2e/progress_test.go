//go:build ci

package e2e

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

// progress counts the completed records and the errors of a group or queue workload.
type progress struct {
	t     testing.TB
	began time.Time
	loads []*load

	mu       sync.Mutex // also guards the fields of embedding types
	done     int
	more     chan struct{} // closed and replaced whenever done is updated
	failures map[status.Code]int
}

// progress creates the shared topic, starts its producers and returns a new tracker.
func (c *cluster) progress(primary *machine) *progress {
	c.t.Helper()
	return &progress{t: c.t, loads: c.startSharedTopic(primary), began: time.Now(), more: make(chan struct{}), failures: map[status.Code]int{}}
}

// count adds n completed records. The caller must hold p.mu.
func (p *progress) count(n int) {
	p.done += n
	close(p.more)
	p.more = make(chan struct{})
}

// failed counts err, and fails the test if an injected fault cannot explain it.
func (p *progress) failed(what string, err error) {
	if err == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	code := status.CodeOf(err)
	p.failures[code]++
	var gap *client.GapError
	if code == status.DataCorrupt || code == status.Internal || code == status.InvalidArgument || errors.As(err, &gap) {
		p.t.Errorf("a %s: %v", what, err)
	}
}

// awaitProgress waits until 300 more records are completed.
func (p *progress) awaitProgress() {
	p.t.Helper()
	const some = 300
	timeout := time.After(waitTimeout)
	p.mu.Lock()
	defer p.mu.Unlock()
	for want := p.done + some; p.done < want; {
		more := p.more
		p.mu.Unlock()
		select {
		case <-more:
			p.mu.Lock()
		case <-timeout:
			p.mu.Lock()
			p.t.Fatalf("stalled after %d processed records; failures: %v", p.done, p.failures)
		}
	}
}

package procs

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

// progress is how much those who share a topic are done with, and what has failed.
type progress struct {
	t     testing.TB
	began time.Time
	loads []*load

	mu       sync.Mutex // also of what else they note
	done     int
	more     chan struct{} // closed and replaced when more is done
	failures map[status.Code]int
}

// progress creates the shared topic, which is written to, and begins to count.
func (c *cluster) progress(primary *machine) *progress {
	c.t.Helper()
	return &progress{t: c.t, loads: c.share(primary), began: time.Now(), more: make(chan struct{}), failures: map[status.Code]int{}}
}

// count counts records that are done with. The caller has the lock.
func (p *progress) count(n int) {
	p.done += n
	close(p.more)
	p.more = make(chan struct{})
}

// failed notes an error, which is one of the test if no fault explains it.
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

// goOn waits until some records more are done with.
func (p *progress) goOn() {
	p.t.Helper()
	const some = 300
	timeout := time.After(patience)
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
			p.t.Fatalf("%d records are done with, and no more; failed: %v", p.done, p.failures)
		}
	}
}

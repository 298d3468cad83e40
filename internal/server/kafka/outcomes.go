package kafka

import (
	"sync"
	"sync/atomic"

	"github.com/quirelog/quire/internal/network/eventloop"
)

// outcomes counts the batches of a Produce request that have no final outcome yet.
type outcomes struct {
	missing atomic.Int32
	waiters sync.WaitGroup
	// member, if not nil, is woken by the last outcome.
	member *eventloop.Member
}

func (o *outcomes) expect() {
	o.missing.Add(1)
	o.waiters.Add(1)
}

func (o *outcomes) arrive() {
	o.waiters.Done()
	if o.missing.Add(-1) == 0 {
		o.member.Wake()
	}
}

// complete reports whether wait would return at once.
func (o *outcomes) complete() bool { return o.missing.Load() == 0 }

func (o *outcomes) wait() { o.waiters.Wait() }

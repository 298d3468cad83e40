package bench

import (
	"context"
	"sync/atomic"
)

// Gate provides backpressure from readers to writers. It limits how many records the writers may be ahead of
// the slowest reader.
type Gate struct {
	ahead, step uint64
	read        []readCount
	// turnstile is a cancelable mutex, so only one writer at a time waits for the readers. It guards two
	// counters: the number of records admitted so far (sent) and the current limit on that number (allowed).
	turnstile     chan struct{}
	sent, allowed uint64
	// moved wakes a writer that is waiting for the readers. It is signaled each time a reader has received a
	// fixed number of further records.
	moved chan struct{}
}

// readCount is a reader's counter, padded to a cache line to avoid false sharing.
type readCount struct {
	atomic.Uint64
	_ [56]byte
}

// NewGate returns a gate for the given number of readers. The parameter ahead is the maximum number of records
// by which the writers may lead the slowest reader.
func NewGate(ahead uint64, readers int) *Gate {
	return &Gate{
		ahead: ahead, step: max(ahead/8, 1), read: make([]readCount, readers),
		turnstile: make(chan struct{}, 1), moved: make(chan struct{}, 1),
	}
}

// Pass blocks a writer until the slowest reader is close enough for one more record to be sent.
func (g *Gate) Pass(ctx context.Context) error {
	select {
	case g.turnstile <- struct{}{}:
		defer func() { <-g.turnstile }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for g.sent >= g.allowed {
		if g.allowed = g.slowest() + g.ahead; g.sent < g.allowed {
			break
		}
		select {
		case <-g.moved:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	g.sent++
	return nil
}

func (g *Gate) slowest() uint64 {
	least := g.read[0].Load()
	for i := range g.read {
		least = min(least, g.read[i].Load())
	}
	return least
}

// Took counts one more record for a reader and returns its new count.
func (g *Gate) Took(reader int) uint64 {
	n := g.read[reader].Add(1)
	if n%g.step == 0 {
		select {
		case g.moved <- struct{}{}:
		default:
		}
	}
	return n
}

// Read returns the number of records that a reader has received.
func (g *Gate) Read(reader int) uint64 { return g.read[reader].Load() }

// Total counts the records of all readers.
func (g *Gate) Total() (n uint64) {
	for i := range g.read {
		n += g.read[i].Load()
	}
	return n
}

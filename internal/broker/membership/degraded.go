package membership

import (
	"context"
	"sync"
)

// DegradedWait is the longest long poll that a context from CancelIfDegraded allows on a degraded node.
const DegradedWait = degradedInterval / 2

// CancelIfDegraded returns a context that is canceled once it has lasted one or two seconds while this node is
// degraded. It bounds work that has no deadline of its own, and that waits for peers or for the disk.
func (m *Members) CancelIfDegraded(ctx context.Context) (context.Context, context.CancelFunc) {
	if m.alone {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(m.work.current(), cancel)
	return ctx, func() { stop(); cancel() }
}

// generations groups work by when it began, so that old work can be canceled without a timer for each request.
type generations struct {
	mu                           sync.Mutex
	newest                       context.Context
	cancelNewest, cancelPrevious context.CancelFunc
}

// current returns a context that is canceled by the second call to advance from now.
func (g *generations) current() context.Context {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.newest == nil {
		g.newest, g.cancelNewest = context.WithCancel(context.Background())
	}
	return g.newest
}

func (g *generations) advance() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.cancelPrevious != nil {
		g.cancelPrevious()
	}
	g.newest, g.cancelNewest, g.cancelPrevious = nil, nil, g.cancelNewest
}

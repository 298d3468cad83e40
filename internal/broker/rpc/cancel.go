package rpc

import (
	"context"
	"encoding/binary"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

// callIDSize is the size of an encoded call ID, a little-endian sequence number of the caller.
const callIDSize = 8

func (e *Endpoint) nextCallID() []byte {
	return binary.LittleEndian.AppendUint64(nil, e.lastCall.Add(1))
}

// withGrace returns a context that is canceled grace after ctx is done. onDone is called at the start of that time.
func withGrace(ctx context.Context, grace time.Duration, onDone func()) (_ context.Context, stop func()) {
	longer, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	unwatch := context.AfterFunc(ctx, func() {
		onDone()
		timer := time.NewTimer(grace)
		defer timer.Stop()
		select {
		case <-timer.C:
			cancel(context.Cause(ctx))
		case <-longer.Done():
		}
	})
	return longer, func() {
		unwatch()
		cancel(nil)
	}
}

// cancelableCalls tracks the calls that this node is serving and that their callers can cancel.
type cancelableCalls struct {
	mu      sync.Mutex
	cancels map[callKey]context.CancelFunc
}

type callKey struct {
	caller ident.StoreID
	id     uint64
}

// add returns a context that is canceled if the caller cancels the call. finish must be called when the call has been served.
func (c *cancelableCalls) add(ctx context.Context, caller ident.StoreID, id []byte) (_ context.Context, finish func()) {
	if len(id) != callIDSize {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	key := callKey{caller, binary.LittleEndian.Uint64(id)}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cancels == nil {
		c.cancels = map[callKey]context.CancelFunc{}
	}
	c.cancels[key] = cancel
	return ctx, func() {
		cancel()
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.cancels, key)
	}
}

// cancel cancels one call of a node, or all of them if the ID is empty or malformed.
func (c *cancelableCalls) cancel(caller ident.StoreID, id []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, cancel := range c.cancels {
		if key.caller == caller && (len(id) != callIDSize || key.id == binary.LittleEndian.Uint64(id)) {
			cancel()
		}
	}
}

package node

import (
	"context"
	"encoding/binary"
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/network/peer"
)

// forwardedRequests tracks the group and queue requests that other brokers have forwarded to this one, so that
// the sender can cancel them. Otherwise a record could be delivered to a client that has stopped waiting.
type forwardedRequests struct {
	mu sync.Mutex
	// last is the ID of the last request that this broker forwarded.
	last    uint64
	cancels map[forwardedID]context.CancelFunc
}

// forwardedID identifies a forwarded request by its sender and the sender's sequence number.
type forwardedID struct {
	by     ident.StoreID
	number uint64
}

// nextID returns the encoded ID for a request that this broker forwards.
func (a *forwardedRequests) nextID() []byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.last++
	return binary.LittleEndian.AppendUint64(nil, a.last)
}

// register returns a context that is canceled if the sender cancels the request. The caller must call the
// returned function when the request is finished.
func (a *forwardedRequests) register(ctx context.Context, by ident.StoreID, m *peer.Message) (context.Context, context.CancelFunc) {
	if m.Type != membership.TypeCoordinate || len(m.Payload) != 8 {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	id := forwardedID{by, binary.LittleEndian.Uint64(m.Payload)}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.cancels == nil {
		a.cancels = map[forwardedID]context.CancelFunc{}
	}
	a.cancels[id] = cancel
	return ctx, func() {
		cancel()
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.cancels, id)
	}
}

// cancelFrom cancels the request with the given encoded ID that another broker has forwarded to this one. If
// the ID is empty or malformed, it cancels all requests from that broker.
func (a *forwardedRequests) cancelFrom(by ident.StoreID, number []byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for id, cancel := range a.cancels {
		if id.by == by && (len(number) != 8 || id.number == binary.LittleEndian.Uint64(number)) {
			cancel()
		}
	}
}

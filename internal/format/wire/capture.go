package wire

import (
	"context"
	"sync"
)

// Captured holds the responses of type M that the Go client has received for the requests made with one context. It lets
// the command line render the messages themselves, without making them part of the client's public API.
type Captured[M Message] struct {
	mu        sync.Mutex
	responses []M
}

type captureKey struct{}

// Capture returns a context whose successful administrative requests add their responses to the returned Captured, if they
// have the type M. It replaces any earlier capture in ctx. The caller must not modify the responses.
func Capture[M Message](ctx context.Context) (context.Context, *Captured[M]) {
	c := new(Captured[M])
	return context.WithValue(ctx, captureKey{}, func(m Message) {
		if response, ok := m.(M); ok {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.responses = append(c.responses, response)
		}
	}), c
}

// Received passes a successful response to the capture of ctx, if it has one.
func Received(ctx context.Context, response Message) {
	if add, ok := ctx.Value(captureKey{}).(func(Message)); ok {
		add(response)
	}
}

// Take removes and returns the responses, oldest first.
func (c *Captured[M]) Take() []M {
	c.mu.Lock()
	defer c.mu.Unlock()
	taken := c.responses
	c.responses = nil
	return taken
}

// Last returns the newest response, or nil if there is none.
func (c *Captured[M]) Last() (last M) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := len(c.responses); n > 0 {
		last = c.responses[n-1]
	}
	return last
}

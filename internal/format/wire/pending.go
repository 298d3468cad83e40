package wire

import "context"

// PendingResponse is the response to a request that has taken effect in memory but may not be durable yet.
type PendingResponse struct {
	// Save, if not nil, must be called promptly. It blocks until this request, and any request started since,
	// is durable.
	Save func()
	// Ready reports whether Answer would return without blocking.
	Ready func() bool
	// Answer waits for the response and returns it. It must be called exactly once.
	Answer func(context.Context) (Message, error)
}

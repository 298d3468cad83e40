package wire

import "context"

// Begun is a request that has taken effect in memory.
type Begun struct {
	// Save, if not nil, has to be called soon. It makes this request durable with those that were begun since, and waits for that.
	Save func()
	// Ready says whether Answer would return at once.
	Ready func() bool
	// Answer has to be called once.
	Answer func(context.Context) (Message, error)
}

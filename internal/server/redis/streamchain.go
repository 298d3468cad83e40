package redis

import "sync"

// streamChain keeps a connection's XADDs to different streams in order without waiting for each to commit. An
// operation is submitted once the previous one has been ordered in the log, or has completed.
type streamChain struct {
	mu sync.Mutex
	// blocker is the submitted operation that later ones must wait for, or nil once its position in the log is
	// fixed. waiting holds the later operations, which have not been submitted yet.
	blocker *streamOp
	waiting []*streamOp
	// first is the stream key of the first operation in the current batch of commands. several is set if a
	// later operation has a different key. Only the connection's goroutine uses these fields.
	first   []byte
	several bool
}

// crossesStreams reports whether the current batch of pipelined commands has operations on more than one
// stream.
func (c *streamChain) crossesStreams() bool { return c.several }

func (c *streamChain) endRound() { c.first, c.several = nil, false }

// add submits o after the operations that were added before it.
func (c *streamChain) add(o *streamOp) {
	if c.first == nil && !c.several {
		c.first = o.at.Key
	}
	c.several = c.several || string(c.first) != string(o.at.Key)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting = append(c.waiting, o)
	c.submitReady()
}

// release is called once the position of o in the log is fixed, so that later operations can no longer overtake
// it. It submits the operations that were waiting for o.
func (c *streamChain) release(o *streamOp) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.blocker == o {
		c.blocker = nil
		c.submitReady()
	}
}

// submitReady submits waiting operations until it reaches one for a different stream than the operation before
// it. Operations on the same stream need not wait, because that stream's queue keeps their order. The caller
// must hold c.mu.
func (c *streamChain) submitReady() {
	n := 0
	for _, o := range c.waiting {
		if b := c.blocker; b != nil && (b.at.Streams != o.at.Streams || string(b.at.Key) != string(o.at.Key)) {
			break
		}
		c.blocker, n = o, n+1
		o.call.conn.redis.Submit(o.at, &o.request)
	}
	c.waiting = append(c.waiting[:0], c.waiting[n:]...)
}

// Accepted implements api.RedisHandler.
func (o *streamOp) Accepted() {
	if o.at.Streams != "" {
		o.call.conn.chain.release(o)
	}
}

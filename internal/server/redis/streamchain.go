package redis

import "sync"

// streamChain keeps a connection's XADDs to different streams in order without a commit for each. An operation
// is submitted once the one before it has its place in the log, or has completed.
type streamChain struct {
	mu sync.Mutex
	// blocker is the last operation that was submitted, until it has its place. waiting follows it.
	blocker *streamOp
	waiting []*streamOp
	// first is the key of the round's first operation, and several is set if a later one has another key. They belong to the
	// connection's goroutine.
	first   []byte
	several bool
}

// crossesStreams reports whether the round has operations on more than one stream.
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

// release reports that later operations can no longer overtake o.
func (c *streamChain) release(o *streamOp) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.blocker == o {
		c.blocker = nil
		c.submitReady()
	}
}

// submitReady submits the next operations on one stream, whose queue keeps their order. The caller must hold c.mu.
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

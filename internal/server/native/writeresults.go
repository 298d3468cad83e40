package native

import (
	"sync"

	"github.com/quirelog/quire/internal/format/wire"
)

// writeResult is the outcome of a write request.
type writeResult struct {
	request wire.Type
	id      uint64
	// held is the memory that is reserved for the request's payload.
	held     int64
	response wire.Message
	err      error
}

// writeResults queues the results of a connection's writes until their responses are encoded. The limit on requests in
// flight bounds it.
type writeResults struct {
	mu   sync.Mutex
	list []writeResult
}

// completeWrite responds to a write. It is called by a group commit, which runs on one thread for all connections, so it
// leaves the work to the connection's event loop if there is one.
//
// The exception is the last write in flight on the server. No other response will follow, and waking another goroutine would
// cost more than the system call.
func (c *conn) completeWrite(r writeResult) {
	last := c.srv.producing.Add(-1) == 0
	c.results.mu.Lock()
	c.results.list = append(c.results.list, r)
	c.results.mu.Unlock()
	// A connection that leaves its loop clears coalescing and then responds, so it cannot miss this result.
	if member := c.coalescing.Load(); member != nil && !last {
		member.Wake()
	} else {
		c.respondToWrites(last)
	}
}

// respondToWrites responds to the completed writes, in order. Unless flush is set, it may leave the sending to the writer
// goroutine.
func (c *conn) respondToWrites(flush bool) {
	if flush {
		defer c.flushStaged()
	}
	q := &c.results
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, r := range q.list {
		switch c.produces.release(r.held); {
		case r.err != nil:
			c.fail(r.request, r.id, r.err)
		case flush:
			c.requests.end(r.id)
			c.finishRequest(r.request, r.id, c.out.stage(r.request+1, r.id, r.response, nil, 0, nil))
		default:
			c.respond(r.request, r.id, r.request+1, r.response, nil, 0, nil)
		}
	}
	clear(q.list)
	q.list = q.list[:0]
}

package kafka

import (
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/status"
)

// silentDrainTimeout limits how long a stopping server reads from a producer with acks=0 that keeps sending.
const silentDrainTimeout = 4 * time.Second

var errStopping = status.New(status.Unavailable, "the broker is stopping")

// shutDown makes the connection drain because the server stops.
//
// A client sends again what has had no response, so most connections simply stop reading. A producer with acks=0 does not, and
// may have megabytes in the socket. Its connection therefore closes only the sending side, which makes the client move to another
// node, and reads on until the client has closed its side or sends nothing more.
func (c *conn) shutDown() {
	defer c.drain()
	if !c.silent.Load() || c.acknowledging.Load() {
		return
	}
	c.halfClosed.Store(true)
	_ = eventloop.CloseWrite(c.nc) // if the client has gone, its requests can still be read
	for start := time.Now(); c.reading.Err() == nil; {
		if time.Since(start) >= silentDrainTimeout {
			c.srv.warn("stopping while a kafka producer with acks=0 is still sending; its unread records are lost", "client", c.nc.RemoteAddr())
			return
		}
		before := c.requests.Load()
		if tasks.Pause(c.reading, lingerTimeout); c.requests.Load() == before && c.unanswered.Load() == 0 {
			return
		}
	}
}

// noteProduce records whether a Produce request has acks=0. It returns an error if the request must not be stored, because its
// response could not be sent.
func (c *conn) noteProduce(silent bool) error {
	if silent {
		c.silent.Store(true)
		return nil
	}
	if c.acknowledging.Store(true); c.halfClosed.Load() {
		return errStopping
	}
	return nil
}

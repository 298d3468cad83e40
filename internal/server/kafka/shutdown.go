package kafka

import (
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/status"
)

var errStopping = status.New(status.Unavailable, "the broker is stopping")

// shutDown makes the connection drain because the server stops.
//
// A client sends again what has had no response, so most connections simply stop reading. A producer with acks=0 does not, and
// may have megabytes in the socket. Its connection therefore closes only the sending side, which makes the client move to another
// node, and reads on until the client has closed its side or sends nothing more. Only the end of Server.Shutdown cuts that short.
func (c *conn) shutDown() {
	defer c.drain()
	if !c.silent.Load() || c.acknowledging.Load() {
		return
	}
	c.halfClosed.Store(true)
	_ = eventloop.CloseWrite(c.nc) // if the client has gone, its requests can still be read
	for c.reading.Err() == nil {
		before := c.requests.Load()
		if tasks.Pause(c.reading, lingerTimeout); c.requests.Load() == before && c.unanswered.Load() == 0 {
			break
		}
	}
	if c.srv.running.Err() != nil {
		c.srv.cfg.Log.Warn("stopping while a kafka producer with acks=0 is still sending; its unread records are lost", "client", c.nc.RemoteAddr())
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

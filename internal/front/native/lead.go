package native

import (
	"errors"
	"time"

	"github.com/quirelog/quire/internal/wire"
)

const (
	// patience is how long a disk may hold the reader of a connection, at least; at most it is
	// twice that.
	patience = 20 * time.Millisecond
	// leadBytes is the largest write with which a reader leads. Behind a large one there will soon be
	// more to read, and nobody would.
	leadBytes = 16 << 10
	// leadAfter is how many small writes in a row a connection has had before its reader leads. What
	// comes while it does has to wait, which a client that asks for other things as well meets at most
	// once in so many requests.
	leadAfter = 1000
)

// errRelieved ends a reader in whose place another one reads on.
var errRelieved = errors.New("another goroutine reads the connection")

// leads says whether the frame that was read is a write with which the reader is to lead: a client
// that does nothing but write, and has a single write under way, waits for its answer, and so may the
// reader of its connection.
func (c *conn) leads(f *wire.Frame) bool {
	if f.Type != wire.TypeProduceRequest && f.Type != wire.TypeWriteKeyRequest || len(f.Payload) > leadBytes {
		c.small = 0
		return false
	}
	c.small++
	// A client with a quota may have to wait, and would hold up the round of all.
	return c.meter == nil && c.small > leadAfter && c.srv.producing.Load() == 0 && c.reader.Buffered() == 0
}

// lead begins the write f and runs the store's commit round for it, which saves two changes of
// goroutine. It fails as begin does, or with errRelieved if the disk has taken so long that the
// connection got another reader.
func (c *conn) lead(f wire.Frame, held int64) (err error) {
	write := c.small
	c.broker.Lead(func() {
		if err = c.begin(f, held); err == nil {
			c.leading.Store(write)
			c.watch(0)
		}
	})
	if err == nil && !c.leading.CompareAndSwap(write, 0) {
		return errRelieved
	}
	return err
}

// watch has somebody look after the reader soon, who relieves it if it still leads with the write
// that was seen. One timer goes on from write to write: one for each would cost more than leading saves.
func (c *conn) watch(seen int64) {
	if c.watched.Swap(true) {
		return
	}
	time.AfterFunc(patience, func() {
		c.watched.Store(false) // first, so that a reader that begins to lead now is watched
		switch now := c.leading.Load(); {
		case now == 0:
		case now == seen && c.leading.CompareAndSwap(now, 0):
			c.readOn()
		default:
			c.watch(now)
		}
	})
}

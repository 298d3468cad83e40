package native

import (
	"errors"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
)

const (
	// takeoverInterval limits how long an inline commit can block the reader. Another goroutine takes over
	// reading after one to two intervals.
	takeoverInterval = 20 * time.Millisecond
	// maxInlineBytes is the largest write that is committed inline. A large write is usually followed by more
	// data, which would go unread during the commit.
	maxInlineBytes = 16 << 10
	// inlineAfter is the number of consecutive small writes after which a connection commits inline. Other
	// requests must wait during an inline commit, so a client with a mixed workload is delayed at most once per
	// inlineAfter requests.
	inlineAfter = 1000
)

// errReaderReplaced stops a reader goroutine after another one has taken over the connection.
var errReaderReplaced = errors.New("another goroutine took over reading the connection")

// shouldCommitInline reports whether the reader should commit the write f itself. This applies to a client that
// sends only small writes, while no other write is in flight on the server. Such a client is waiting for the
// response anyway, so its reader can afford to block.
func (c *conn) shouldCommitInline(f *wire.Frame) bool {
	if f.Type != wire.TypeProduceRequest && f.Type != wire.TypeWriteKeyRequest || len(f.Payload) > maxInlineBytes {
		c.smallWrites = 0
		return false
	}
	c.smallWrites++
	// A client with a quota may be throttled, which would stall the group commit for everyone.
	return c.meter == nil && c.smallWrites > inlineAfter && c.srv.producing.Load() == 0 && c.reader.Buffered() == 0
}

// commitInline submits the write f and runs the store's group commit on the reader goroutine, which saves two
// goroutine switches. It returns the error of begin, or errReaderReplaced.
//
// A slow disk must not keep the connection from responding to pings. So the reader publishes the write's number
// in c.inlineWrite, and a timer takes over reading if it sees the same number twice. Both sides try to swap the
// number to 0, and the winner continues as the reader.
func (c *conn) commitInline(f wire.Frame, held int64) (err error) {
	write := c.smallWrites
	c.broker.Lead(func() {
		if err = c.begin(f, held); err == nil {
			c.inlineWrite.Store(write)
			c.armTakeover(0)
		}
	})
	if err == nil && !c.inlineWrite.CompareAndSwap(write, 0) {
		return errReaderReplaced
	}
	return err
}

// armTakeover starts the takeover timer unless it is already armed. When it fires, it takes over reading if the
// write numbered seen is still being committed. One timer spans many writes, because a timer per write would
// cost more than the inline commit saves.
func (c *conn) armTakeover(seen int64) {
	if c.takeoverArmed.Swap(true) {
		return
	}
	time.AfterFunc(takeoverInterval, func() {
		c.takeoverArmed.Store(false) // clear first, so that a commit starting now re-arms the timer
		switch now := c.inlineWrite.Load(); {
		case now == 0:
		case now == seen && c.inlineWrite.CompareAndSwap(now, 0):
			c.readLoop()
		default:
			c.armTakeover(now)
		}
	})
}

package peer

import (
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/network/eventloop"
)

const (
	// copyBelow is the size below which a payload is copied after its header, because that is cheaper than an
	// extra buffer in a vectored write.
	copyBelow = 1 << 10
	// maxWrite is the approximate maximum size of one write.
	maxWrite = 1 << 20
	// keptBuffer is the size of the largest buffer that is kept for reuse.
	keptBuffer = 64 << 10
)

// Errors returned by outbox.add.
var (
	errBroken = errors.New("the connection is broken")
	errFull   = errors.New("the send queue is full")
)

// outbox is the send queue of a connection. It coalesces queued frames into a single write. Its writer
// goroutine runs only while there is data to write.
//
// As a fast path, a small frame that finds the queue empty is written without blocking by the calling
// goroutine, which saves a goroutine wakeup. That pays off only in request-response traffic, where there is
// nothing to coalesce. The fast path is therefore used at most once per receive from the other node, and not
// after a write that coalesced several frames.
type outbox struct {
	nc      net.Conn
	socket  eventloop.TryWriter
	limit   uint64
	heard   *atomic.Int64 // time of the last receive from the node
	count   *laneMetrics
	onError func(error)

	mu    sync.Mutex
	idle  sync.Cond    // signaled when no write is in progress any more
	queue []frameBatch // new frames go into the last batch
	spare frameBatch
	// added and written are the total bytes queued and written on this connection.
	added, written uint64
	writing, dead  bool
	coalesced      bool  // the last batch had several frames
	inlineAt       int64 // time of the last receive as of the last write made without the writer goroutine
}

// frameBatch is a sequence of frames that are written together.
type frameBatch struct {
	wire.WriteBuffer
	frames int
}

func (l *frameBatch) add(f *frame, payload int, more [][]byte) {
	l.Buf = f.appendHead(l.Buf, payload)
	l.payload(f.Payload)
	for _, b := range more {
		l.payload(b)
	}
	l.frames++
}

func (l *frameBatch) payload(b []byte) {
	if len(b) < copyBelow {
		l.Buf = append(l.Buf, b...)
	} else {
		l.Refer(b)
	}
}

// add queues a frame, or returns errBroken or errFull. Any extra slices are appended to its payload. Rejections
// are exempt from the size limit, because they are small and bounded by the number of calls. If c is not nil,
// add stores the frame's end offset in c.end.
func (o *outbox) add(f *frame, more [][]byte, c *call) error {
	payload := len(f.Payload)
	for _, b := range more {
		payload += len(b)
	}
	size := uint64(headSize + len(f.Body) + payload)
	o.mu.Lock()
	switch waiting := o.added - o.written; {
	case o.dead:
		o.mu.Unlock()
		return errBroken
	case waiting > 0 && waiting+size > o.limit && f.kind != rejection:
		o.mu.Unlock()
		return errFull
	}
	o.filling().add(f, payload, more)
	o.added += size
	if c != nil {
		c.end = o.added
	}
	if o.writing {
		o.mu.Unlock()
		return nil
	}
	o.writing = true
	heard := o.heard.Load()
	if !o.queue[0].Plain() || heard == o.inlineAt || o.coalesced {
		o.mu.Unlock()
		go o.write()
		return nil
	}
	o.inlineAt = heard
	l := o.pop()
	o.mu.Unlock()
	if o.finishInlineWrite(l, o.socket.TryWrite(l.Buf)) {
		go o.write()
	}
	return nil
}

// filling returns the batch to which the next frame is added, starting a new one if necessary.
func (o *outbox) filling() *frameBatch {
	if n := len(o.queue); n == 0 || o.queue[n-1].Size() >= maxWrite {
		o.queue = append(o.queue, o.spare)
		o.spare = frameBatch{}
	}
	return &o.queue[len(o.queue)-1]
}

func (o *outbox) pop() frameBatch {
	l := o.queue[0]
	o.queue = slices.Delete(o.queue, 0, 1)
	o.coalesced = l.frames > 1
	return l
}

// finishInlineWrite completes a non-blocking write that a sender made itself instead of using the writer
// goroutine. Given the number of bytes written, it requeues the rest of the batch. It reports whether the
// caller must start the writer goroutine.
func (o *outbox) finishInlineWrite(l frameBatch, n int) bool {
	o.count.sentBytes.Add(float64(n))
	o.mu.Lock()
	defer o.mu.Unlock()
	o.written += uint64(n)
	if n < len(l.Buf) && !o.dead {
		l.Drop(n)
		o.queue = slices.Insert(o.queue, 0, l)
	} else {
		o.recycle(l)
	}
	return !o.stopIfIdle()
}

// recycle keeps the buffer of a written batch for reuse.
func (o *outbox) recycle(l frameBatch) {
	l.Reset(keptBuffer)
	l.frames = 0
	o.spare = l
}

// stopIfIdle marks the writer goroutine as stopped if the send queue is empty or has been shut down, and
// reports whether it did. o.mu must be held.
func (o *outbox) stopIfIdle() bool {
	if !o.dead && len(o.queue) > 0 {
		return false
	}
	o.writing = false
	o.idle.Broadcast()
	return true
}

// write is the writer goroutine. It exits when the queue is empty.
func (o *outbox) write() {
	var list net.Buffers
	o.mu.Lock()
	defer o.mu.Unlock()
	for !o.stopIfIdle() {
		l := o.pop()
		o.mu.Unlock()
		list, _ = l.Next(list[:0], l.Size())
		work := list // Write consumes its argument, so pass a copy of the slice header and reuse list
		n, err := eventloop.Write(o.nc, &work)
		o.count.sentBytes.Add(float64(n))
		if err != nil {
			o.onError(err)
		}
		o.mu.Lock()
		o.written += uint64(n)
		o.recycle(l)
	}
}

// sent returns the total number of bytes queued so far, and whether some are still unwritten.
func (o *outbox) sent() (n uint64, waiting bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.added, o.added > o.written
}

// kill discards the queued frames and rejects further ones.
func (o *outbox) kill() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.dead, o.queue = true, nil
}

// waitIdle waits for the write in progress to finish and returns the number of bytes that the other side may
// have received. Call it after kill and after closing the connection.
func (o *outbox) waitIdle() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.writing {
		o.idle.Wait()
	}
	return o.written
}

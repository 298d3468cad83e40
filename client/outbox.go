package client

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/network/eventloop"
)

const (
	// maxQueuedBytes limits the payload bytes queued for sending. It is a soft limit: a request is admitted
	// whenever the queue is below it.
	maxQueuedBytes = 16 << 20
	// Payloads smaller than copyBelow are copied into the frame buffer, which is cheaper than an extra buffer
	// in a vectored write.
	copyBelow = 4 << 10
	// maxWrite is the maximum size of one write. The connection fails if a write makes no progress for
	// writeStall. Progress is checked every writeTick.
	maxWrite   = 1 << 20
	writeStall = 30 * time.Second
	writeTick  = 2 * time.Second
	// keepBelow is the size of the largest buffer kept for reuse.
	keepBelow = 256 << 10
)

// outbox queues frames for a connection's writer goroutine.
type outbox struct {
	wake   chan struct{} // signaled when frames are queued
	socket eventloop.TryWriter
	// progressed is set when a blocked write makes progress, which shows that the broker is reading. A write
	// that completes immediately shows nothing, because the kernel buffered it.
	progressed atomic.Bool
	// stallConn is the stall-detecting connection underneath TLS, or nil without TLS.
	stallConn *eventloop.StallConn

	mu      sync.Mutex
	queued  writeBuffer
	writing bool          // the writer is sending a buffer
	spare   writeBuffer   // recycled for the next write
	list    net.Buffers   // scratch space for the writer
	held    int           // bytes reserved against maxQueuedBytes
	freed   chan struct{} // closed when space is released; nil without waiters
}

// writeBuffer is a sequence of frames that are written together.
type writeBuffer struct {
	wire.WriteBuffer
	frames []frame
	held   int // bytes reserved for these frames
}

// frame holds the byte offset at which one protocol frame ends in the buffer of outgoing data.
type frame struct {
	end     int
	request *request // nil for control frames
}

func (o *outbox) init(nc net.Conn) {
	o.wake = make(chan struct{}, 1)
	o.socket = eventloop.TryWriterOf(nc)
	if o.stallConn = eventloop.StallConnOf(nc); o.stallConn != nil {
		o.stallConn.Tick, o.stallConn.OnStall = writeTick, func(stalled time.Duration) error {
			if stalled >= writeStall {
				return os.ErrDeadlineExceeded
			}
			if stalled == 0 {
				o.progressed.Store(true)
			}
			return nil
		}
	}
}

// reserve waits until fewer than maxQueuedBytes are queued, then reserves n bytes.
func (o *outbox) reserve(ctx context.Context, ended <-chan struct{}, n int) error {
	for {
		o.mu.Lock()
		if o.held < maxQueuedBytes {
			o.held += n
			o.mu.Unlock()
			return nil
		}
		if o.freed == nil {
			o.freed = make(chan struct{})
		}
		freed := o.freed
		o.mu.Unlock()
		select {
		case <-freed:
		case <-ended:
			return ErrClosed
		case <-ctx.Done():
			return contextError(ctx, "waiting for earlier requests to be sent")
		}
	}
}

// put queues a frame for sending. The parameter "held" is the number of queue bytes already reserved for it. If
// "alone" is set, no other frame is expected soon, so put tries a non-blocking write itself when nothing else
// is being sent. It fails only if the frame is too large.
func (o *outbox) put(
	typ wire.Type, id uint64, msg wire.Message, payload []byte, r *request, held int, alone bool,
) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	p := &o.queued
	p.held += held
	var err error
	if p.Buf, err = wire.AppendFrame(p.Buf, typ, id, msg, len(payload)); err != nil {
		return err
	}
	if len(payload) < copyBelow {
		p.Buf = append(p.Buf, payload...)
	} else {
		p.Refer(payload)
	}
	p.frames = append(p.frames, frame{end: p.Size(), request: r})
	if alone && !o.writing && len(p.frames) == 1 && p.Plain() && o.writeInline() {
		return nil
	}
	signal(o.wake)
	return nil
}

// writeInline tries a non-blocking write of the only queued frame and reports whether all of it was written.
// Any remainder is left for the writer.
func (o *outbox) writeInline() bool {
	p := &o.queued
	n := o.socket.TryWrite(p.Buf)
	if n < len(p.Buf) {
		p.Drop(n)
		p.frames[0].end = p.Size()
		return false
	}
	p.markSent(n)
	o.release(p.held)
	p.reset()
	return true
}

// dequeue removes and returns all queued frames.
func (o *outbox) dequeue() writeBuffer {
	o.mu.Lock()
	defer o.mu.Unlock()
	p := o.queued
	o.queued, o.spare = o.spare, writeBuffer{}
	o.writing = true
	o.release(p.held)
	return p
}

// release frees reserved space in the send queue and wakes the goroutines that wait for space. The caller must
// hold o.mu.
func (o *outbox) release(held int) {
	o.held -= held
	if o.freed != nil {
		close(o.freed)
		o.freed = nil
	}
}

// flush writes all queued frames to w. On failure, requests whose frames were not completely written remain
// marked as unsent.
func (o *outbox) flush(w net.Conn) error {
	p := o.dequeue()
	var sent int
	var err error
	for err == nil {
		list, size := p.Next(o.list[:0], maxWrite)
		if size == 0 {
			break
		}
		var n int
		if n, err = o.writePiece(w, list); err == nil && n < size {
			err = io.ErrShortWrite
		}
		sent += n
		clear(list)
		o.list = list
	}
	p.markSent(sent)
	o.recycle(p)
	return err
}

// writePiece writes piece and returns the number of bytes written. It tolerates a slow broker, but fails after
// writeStall without progress.
func (o *outbox) writePiece(w net.Conn, piece net.Buffers) (sent int, err error) {
	if o.stallConn != nil {
		// If this write fails, it is unknown how many bytes reached the broker, so the outcome is ambiguous.
		n, err := o.stallConn.WriteBuffers(w, &piece)
		return int(n), err
	}
	if len(piece) == 1 {
		if sent = o.socket.TryWrite(piece[0]); sent == len(piece[0]) {
			return sent, nil
		}
		piece[0] = piece[0][sent:]
	}
	defer func() { _ = w.SetWriteDeadline(time.Time{}) }() // an expired deadline would make TryWrite fail
	for stalled := time.Duration(0); stalled < writeStall; stalled += writeTick {
		if err = w.SetWriteDeadline(time.Now().Add(writeTick)); err != nil {
			return sent, err
		}
		var n int64
		n, err = eventloop.Write(w, &piece)
		sent += int(n)
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return sent, err
		}
		if n > 0 {
			stalled = 0
			o.progressed.Store(true)
		}
	}
	return sent, err
}

// sending reports whether data is queued or being written, which can last a long time on a slow network.
func (o *outbox) sending() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.writing || o.held > 0
}

// recycle keeps a written buffer for reuse.
func (o *outbox) recycle(p writeBuffer) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.writing = false
	p.reset()
	o.spare = p
}

// reset empties the buffer, keeping its memory unless it is large.
func (p *writeBuffer) reset() {
	p.Reset(keepBelow)
	clear(p.frames)
	p.frames, p.held = p.frames[:0], 0
}

// markSent marks the requests whose frames were written completely, given the number of bytes of the buffer
// that were sent.
func (p *writeBuffer) markSent(sent int) {
	for _, f := range p.frames {
		if f.end > sent {
			return
		}
		if f.request != nil {
			f.request.sent = true
		}
	}
}

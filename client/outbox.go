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

	"github.com/quirelog/quire/internal/transport"
	"github.com/quirelog/quire/internal/wire"
)

const (
	// maxWaiting bounds the bytes of requests that wait to be sent; a request
	// that finds less may go over it.
	maxWaiting = 16 << 20
	// copyBelow: a smaller payload is copied behind its message, because that
	// costs less than one more buffer in the write.
	copyBelow = 4 << 10
	// maxWrite is how much is given to one write. A broker that takes nothing of
	// it for writeStall is gone. It is looked at each writeTick.
	maxWrite   = 1 << 20
	writeStall = 30 * time.Second
	writeTick  = 2 * time.Second
	// keepBelow is the largest buffer that is kept for the next write.
	keepBelow = 256 << 10
)

// outbox gathers frames for a connection's writer.
type outbox struct {
	wake   chan struct{} // has a token when there is something to send
	socket transport.TryWriter
	// moved says that the broker took a part of what it does not take at once. A
	// write that is through at once says nothing: the system took it.
	moved atomic.Bool
	// patient lies below a connection with TLS, nil without.
	patient *transport.Patient

	mu      sync.Mutex
	waiting parcel
	writing bool          // the writer has a parcel
	spare   parcel        // memory for the next parcel
	list    net.Buffers   // memory for the writer
	held    int           // bytes that have room here
	freed   chan struct{} // closed when there is room again; nil if nobody waits
}

// parcel is a run of frames.
type parcel struct {
	wire.Parcel
	frames []frame
	held   int // what was held for it
}

// frame is one frame of a parcel, which ends behind so many bytes of it.
type frame struct {
	end     int
	request *request // nil for a frame without an answer
}

func (o *outbox) init(nc net.Conn) {
	o.wake = make(chan struct{}, 1)
	o.socket = transport.TryWriterOf(nc)
	if o.patient = transport.PatientOf(nc); o.patient != nil {
		o.patient.Tick, o.patient.Waited = writeTick, func(stalled time.Duration) error {
			if stalled >= writeStall {
				return os.ErrDeadlineExceeded
			}
			if stalled == 0 {
				o.moved.Store(true)
			}
			return nil
		}
	}
}

// hold waits until less than maxWaiting is to be sent, and then makes room for
// n bytes.
func (o *outbox) hold(ctx context.Context, ended <-chan struct{}, n int) error {
	for {
		o.mu.Lock()
		if o.held < maxWaiting {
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

// put adds a frame for which held bytes have room. One that no other will
// follow soon is written by the caller if nothing else waits and it need not
// wait itself. It fails only if the frame is over the limit of one.
func (o *outbox) put(
	typ wire.Type, id uint64, msg wire.Message, payload []byte, r *request, held int, alone bool,
) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	p := &o.waiting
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
	if alone && !o.writing && len(p.frames) == 1 && p.Plain() && o.writeAtOnce() {
		return nil
	}
	signal(o.wake)
	return nil
}

// writeAtOnce writes what it can of the one frame that waits, and says whether
// that was all. The rest is left for the writer.
func (o *outbox) writeAtOnce() bool {
	p := &o.waiting
	n := o.socket.TryWrite(p.Buf)
	if n < len(p.Buf) {
		p.Drop(n)
		p.frames[0].end = p.Size()
		return false
	}
	p.mark(n)
	o.free(p.held)
	p.reset()
	return true
}

// take gives all that waits.
func (o *outbox) take() parcel {
	o.mu.Lock()
	defer o.mu.Unlock()
	p := o.waiting
	o.waiting, o.spare = o.spare, parcel{}
	o.writing = true
	o.free(p.held)
	return p
}

// free gives back room. The caller has the lock.
func (o *outbox) free(held int) {
	o.held -= held
	if o.freed != nil {
		close(o.freed)
		o.freed = nil
	}
}

// flush writes all that waits to w. If it fails, the requests whose frame is
// not on its way whole are left marked as not sent.
func (o *outbox) flush(w net.Conn) error {
	p := o.take()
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
	p.mark(sent)
	o.recycle(p)
	return err
}

// writePiece writes as slowly as the broker takes it, and says how much that was.
func (o *outbox) writePiece(w net.Conn, piece net.Buffers) (sent int, err error) {
	if o.patient != nil {
		// What a broken connection still had of it, nobody knows: the outcome is unknown then.
		n, err := o.patient.WriteBuffers(w, &piece)
		return int(n), err
	}
	if len(piece) == 1 {
		if sent = o.socket.TryWrite(piece[0]); sent == len(piece[0]) {
			return sent, nil
		}
		piece[0] = piece[0][sent:]
	}
	defer func() { _ = w.SetWriteDeadline(time.Time{}) }() // TryWrite takes nothing after one has passed
	for stalled := time.Duration(0); stalled < writeStall; stalled += writeTick {
		if err = w.SetWriteDeadline(time.Now().Add(writeTick)); err != nil {
			return sent, err
		}
		var n int64
		n, err = transport.Write(w, &piece)
		sent += int(n)
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return sent, err
		}
		if n > 0 {
			stalled = 0
			o.moved.Store(true)
		}
	}
	return sent, err
}

// sending says whether the broker has yet to take what waits. That is so for long on a slow line.
func (o *outbox) sending() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.writing || o.held > 0
}

// recycle keeps the memory of a parcel that is written.
func (o *outbox) recycle(p parcel) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.writing = false
	p.reset()
	o.spare = p
}

// reset empties the parcel and keeps its memory, unless that is large.
func (p *parcel) reset() {
	p.Reset(keepBelow)
	clear(p.frames)
	p.frames, p.held = p.frames[:0], 0
}

// mark notes which requests are on their way whole in the first sent bytes.
func (p *parcel) mark(sent int) {
	for _, f := range p.frames {
		if f.end > sent {
			return
		}
		if f.request != nil {
			f.request.sent = true
		}
	}
}

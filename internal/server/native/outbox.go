package native

import (
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/network/eventloop"
)

// Size thresholds of an outbox.
const (
	// Payloads smaller than copyBelow are copied into the frame buffer, which is cheaper than an extra buffer
	// in a vectored write.
	copyBelow = 1 << 10
	// keptBuffer is the size of the largest buffer kept for reuse. It limits the memory of an idle connection.
	keptBuffer = 16 << 10
	// coalesceBytes is the amount of buffered responses at which the writer goroutine is woken even though
	// flush has not been called.
	coalesceBytes = 32 << 10
)

// outbox queues responses for a connection's writer. It is double-buffered: one buffer fills while the other is
// written.
type outbox struct {
	mu      sync.Mutex
	more    sync.Cond // signaled when frames are added or the outbox closes
	room    sync.Cond // signaled when frames are written or the outbox is killed
	filling writeBuffer
	spare   writeBuffer
	frames  int  // frames queued or being written
	closed  bool // new frames are dropped, but queued ones are still written
	dead    bool // nothing more will be written
	release func(int64)
	socket  eventloop.TryWriter
}

// writeBuffer holds encoded response frames, and records how much of the memory budget each has reserved.
type writeBuffer struct {
	wire.WriteBuffer
	frames       int
	reservations []reservation
}

// reservation records how many bytes of the memory budget one frame in a writeBuffer holds, and the offset at
// which that frame ends.
type reservation struct {
	end  int
	held int64
	done func() // called when the frame is written; may be nil
}

// releaseWritten is called when the given number of bytes from the start of the buffer have been written. It
// removes the reservations of the completed frames and calls their done functions. It returns the amount that
// the caller must release to the budget.
func (l *writeBuffer) releaseWritten(written int) (held int64) {
	n := 0
	for ; n < len(l.reservations) && l.reservations[n].end <= written; n++ {
		if held += l.reservations[n].held; l.reservations[n].done != nil {
			l.reservations[n].done()
		}
	}
	l.reservations = slices.Delete(l.reservations, 0, n)
	return held
}

// reset empties the buffer, keeping its memory unless it is large.
func (l *writeBuffer) reset() {
	l.Reset(keptBuffer)
	clear(l.reservations)
	l.reservations, l.frames = l.reservations[:0], 0
}

func newOutbox(release func(int64), socket eventloop.TryWriter) *outbox {
	o := &outbox{release: release, socket: socket}
	o.more.L, o.room.L = &o.mu, &o.mu
	return o
}

// add queues a frame and wakes the writer goroutine. The outbox takes over the memory that the caller reserved
// for the frame, and releases it when the frame is written or dropped. The done callback, if non-nil, is called
// once the payload has been written or copied.
//
// add fails only if the frame is too large. A closed outbox drops the frame silently.
func (o *outbox) add(t wire.Type, id uint64, m wire.Message, payload [][]byte, held int64, done func()) error {
	err := o.stage(t, id, m, payload, held, done)
	o.more.Signal()
	return err
}

// stage is like add but does not wake the writer, so that responses can be coalesced. The caller must call
// flush before it blocks.
func (o *outbox) stage(t wire.Type, id uint64, m wire.Message, payload [][]byte, held int64, done func()) error {
	size := 0
	for _, p := range payload {
		size += len(p)
	}
	o.mu.Lock()
	if o.closed {
		o.mu.Unlock()
		o.release(held)
		return nil
	}
	l := &o.filling
	buf, err := wire.AppendFrame(l.Buf, t, id, m, size)
	if err != nil {
		o.mu.Unlock()
		o.release(held)
		return err
	}
	l.Buf = buf
	for _, p := range payload {
		if size < copyBelow {
			l.Buf = append(l.Buf, p...)
		} else {
			l.Refer(p)
		}
	}
	if size < copyBelow && done != nil {
		done()
		done = nil
	}
	if done != nil || held > 0 {
		l.reservations = append(l.reservations, reservation{l.Size(), held, done})
	}
	l.frames++
	o.frames++
	if len(l.Buf) >= coalesceBytes {
		o.more.Signal()
	}
	o.mu.Unlock()
	return nil
}

// flush sends the frames that stage has queued. If the writer goroutine is idle, flush tries a non-blocking
// write itself and leaves any remainder to that goroutine. It returns the number of bytes that it wrote.
func (o *outbox) flush() (n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	l := &o.filling
	if l.frames == 0 {
		return 0
	}
	if o.frames > l.frames || !l.Plain() {
		o.more.Signal()
		return 0
	}
	if n = o.socket.TryWrite(l.Buf); n < len(l.Buf) {
		l.Drop(n)
		for i := range l.reservations {
			l.reservations[i].end -= n
		}
		o.more.Signal()
		return n
	}
	o.release(l.releaseWritten(n))
	o.frames = 0
	l.reset()
	return n
}

// wait blocks until fewer than n frames are unwritten. It returns false if the outbox was killed.
func (o *outbox) wait(n int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.frames >= n && !o.dead {
		o.more.Signal() // staged frames have not woken the writer yet
		o.room.Wait()
	}
	return !o.dead
}

// full reports whether at least n frames are still unwritten, so that wait would block.
func (o *outbox) full(n int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.frames >= n
}

// dequeue waits for frames and returns them. It returns false once the outbox is closed and empty.
func (o *outbox) dequeue() (writeBuffer, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.filling.frames == 0 && !o.closed {
		o.more.Wait()
	}
	l := o.filling
	o.filling, o.spare = o.spare, writeBuffer{}
	return l, l.frames > 0
}

// written records that l was written completely, and recycles it.
func (o *outbox) written(l writeBuffer) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.frames -= l.frames
	l.reset()
	o.spare = l
	o.room.Signal()
}

// close stops accepting frames. Queued frames are still written.
func (o *outbox) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = true
	o.more.Signal()
}

// kill closes the outbox and drops the queued frames.
func (o *outbox) kill() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed, o.dead = true, true
	for _, l := range o.filling.reservations {
		o.release(l.held)
	}
	o.filling = writeBuffer{}
	o.more.Signal()
	o.room.Signal()
}

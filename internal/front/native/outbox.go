package native

import (
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/transport"
	"github.com/quirelog/quire/internal/wire"
)

// The sizes of an outbox.
const (
	// copyBelow: a smaller payload is copied behind its message, because that
	// costs less than one more buffer in the write.
	copyBelow = 1 << 10
	// keptBuffer is the largest buffer that is kept for the next load, so that
	// an idle connection stays small.
	keptBuffer = 16 << 10
	// gatheredBytes is how much the reader may gather before the writer begins with it.
	gatheredBytes = 32 << 10
)

// outbox gathers answers for a connection's writer. There are two loads: one fills while the other
// is written.
type outbox struct {
	mu      sync.Mutex
	more    sync.Cond // something was added, or no more will be
	room    sync.Cond // something was written, or nothing more will be
	filling load
	spare   load
	frames  int  // added and not yet written
	closed  bool // no more is taken; what there is will be written
	dead    bool // nothing more will be written
	release func(int64)
	socket  transport.TryWriter
}

// load is a run of frames, and what was borrowed for them.
type load struct {
	wire.Parcel
	frames int
	loans  []loan
}

// loan is what was borrowed for a frame that ends behind so many bytes of the load.
type loan struct {
	end  int
	held int64
	done func() // called when the frame is written; may be nil
}

// settle ends the loans of what is written up to so many bytes, and says how much comes back.
func (l *load) settle(written int) (held int64) {
	n := 0
	for ; n < len(l.loans) && l.loans[n].end <= written; n++ {
		if held += l.loans[n].held; l.loans[n].done != nil {
			l.loans[n].done()
		}
	}
	l.loans = slices.Delete(l.loans, 0, n)
	return held
}

// reset empties the load and keeps its memory, unless that is large.
func (l *load) reset() {
	l.Reset(keptBuffer)
	clear(l.loans)
	l.loans, l.frames = l.loans[:0], 0
}

func newOutbox(release func(int64), socket transport.TryWriter) *outbox {
	o := &outbox{release: release, socket: socket}
	o.more.L, o.room.L = &o.mu, &o.mu
	return o
}

// add queues a frame. held is what was borrowed for it; the outbox gives that
// back when the frame was written or cannot be, and calls done, if not nil,
// when it was written or copied. It fails only for a frame
// over the limit; on a closed connection the frame is dropped.
func (o *outbox) add(t wire.Type, id uint64, m wire.Message, payload [][]byte, held int64, done func()) error {
	err := o.gather(t, id, m, payload, held, done)
	o.more.Signal()
	return err
}

// gather is add for an answer that the connection's reader gives itself. It may stay
// until the reader calls push, which that does before it waits for anything.
func (o *outbox) gather(t wire.Type, id uint64, m wire.Message, payload [][]byte, held int64, done func()) error {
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
		l.loans = append(l.loans, loan{l.Size(), held, done})
	}
	l.frames++
	o.frames++
	if len(l.Buf) >= gatheredBytes {
		o.more.Signal()
	}
	o.mu.Unlock()
	return nil
}

// push sends what was gathered. If nobody else is writing, the caller writes it as far
// as that needs no waiting. It gives how many bytes that were.
func (o *outbox) push() (n int) {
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
		for i := range l.loans {
			l.loans[i].end -= n
		}
		o.more.Signal()
		return n
	}
	o.release(l.settle(n))
	o.frames = 0
	l.reset()
	return n
}

// addAlone is add for a small frame without a payload that no other will follow
// soon. If the outbox is empty it is written by the caller, unless that would
// have to wait. It gives how many bytes that were.
func (o *outbox) addAlone(t wire.Type, id uint64, m wire.Message) (n int, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		return 0, nil
	}
	l := &o.filling
	buf, err := wire.AppendFrame(l.Buf, t, id, m, 0)
	if err != nil {
		return 0, err
	}
	if o.frames == 0 {
		n = o.socket.TryWrite(buf)
		if n == len(buf) {
			l.Buf = buf[:0]
			return n, nil
		}
		buf = append(buf[:0], buf[n:]...)
	}
	l.Buf = buf
	l.frames++
	o.frames++
	o.more.Signal()
	return n, nil
}

// wait returns when fewer than n frames wait to be written. It is false when
// nothing more will be written.
func (o *outbox) wait(n int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.frames >= n && !o.dead {
		o.more.Signal() // they may have been gathered
		o.room.Wait()
	}
	return !o.dead
}

// full says whether wait would.
func (o *outbox) full(n int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.frames >= n
}

// take waits for something to write. It is false when no more will come.
func (o *outbox) take() (load, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.filling.frames == 0 && !o.closed {
		o.more.Wait()
	}
	l := o.filling
	o.filling, o.spare = o.spare, load{}
	return l, l.frames > 0
}

// written says that l was written, all of it.
func (o *outbox) written(l load) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.frames -= l.frames
	l.reset()
	o.spare = l
	o.room.Signal()
}

// close lets take return what there is and then end.
func (o *outbox) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = true
	o.more.Signal()
}

// kill drops what there is.
func (o *outbox) kill() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed, o.dead = true, true
	for _, l := range o.filling.loans {
		o.release(l.held)
	}
	o.filling = load{}
	o.more.Signal()
	o.room.Signal()
}

package peer

import (
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/quirelog/quire/internal/transport"
	"github.com/quirelog/quire/internal/wire"
)

const (
	// copyBelow: smaller bytes are copied behind their head, because that costs less
	// than one more buffer in the write.
	copyBelow = 1 << 10
	// maxWrite is about how much is given to one write.
	maxWrite = 1 << 20
	// keptBuffer is the largest that is kept for the next load.
	keptBuffer = 64 << 10
)

// Why a frame is not taken.
var (
	errBroken = errors.New("the connection is broken")
	errFull   = errors.New("too much waits to be written")
)

// outbox gathers the frames of a connection and writes all that wait at once. Its
// writer is a goroutine that lasts as long as there is something to write.
//
// A frame that is small, and before which nothing waits, leaves from the goroutine
// that brings it, which spares waking another one. That is done in a conversation,
// where there is nothing to gather it with: once for each time that something was
// heard of the other node, and not after frames that did gather.
type outbox struct {
	nc     net.Conn
	socket *transport.Socket
	limit  uint64
	heard  *atomic.Int64 // changes whenever something arrives
	count  *laneMetrics
	broke  func(error)

	mu    sync.Mutex
	idle  sync.Cond // nobody writes
	queue []load    // the last one is being filled
	spare load
	// added and written count the bytes since the beginning of the connection.
	added, written uint64
	writing, dead  bool
	gathered       bool  // the last load had several frames
	spoke          int64 // what heard was when a frame left from its own goroutine
}

// load is a run of frames.
type load struct {
	wire.Parcel
	frames int
}

func (l *load) add(f *frame, payload int, more [][]byte) {
	l.Buf = f.appendHead(l.Buf, payload)
	l.payload(f.Payload)
	for _, b := range more {
		l.payload(b)
	}
	l.frames++
}

func (l *load) payload(b []byte) {
	if len(b) < copyBelow {
		l.Buf = append(l.Buf, b...)
	} else {
		l.Refer(b)
	}
}

// add takes a frame, and more of its payload, or says why not. Refusals are always
// taken: they are small, and no more than the calls. c, if not nil, is told where in
// the stream the frame ends.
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
	case waiting > 0 && waiting+size > o.limit && f.kind != refusal:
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
	if o.socket == nil || !o.queue[0].Plain() || heard == o.spoke || o.gathered {
		o.mu.Unlock()
		go o.write()
		return nil
	}
	o.spoke = heard
	l := o.pop()
	o.mu.Unlock()
	if o.leftOver(l, o.socket.TryWrite(l.Buf)) {
		go o.write()
	}
	return nil
}

// filling is the load that takes the next frame.
func (o *outbox) filling() *load {
	if n := len(o.queue); n == 0 || o.queue[n-1].Size() >= maxWrite {
		o.queue = append(o.queue, o.spare)
		o.spare = load{}
	}
	return &o.queue[len(o.queue)-1]
}

func (o *outbox) pop() load {
	l := o.queue[0]
	o.queue = slices.Delete(o.queue, 0, 1)
	o.gathered = l.frames > 1
	return l
}

// leftOver takes back what was not written at once of l, which is plain. It
// says whether there is something to write.
func (o *outbox) leftOver(l load, n int) bool {
	o.count.sentBytes.Add(float64(n))
	o.mu.Lock()
	defer o.mu.Unlock()
	o.written += uint64(n)
	if n < len(l.Buf) && !o.dead {
		l.Drop(n)
		o.queue = slices.Insert(o.queue, 0, l)
	} else {
		o.keep(l)
	}
	return !o.rest()
}

// keep keeps the memory of a load that is written.
func (o *outbox) keep(l load) {
	l.Reset(keptBuffer)
	l.frames = 0
	o.spare = l
}

// rest ends the writing if there is nothing to write.
func (o *outbox) rest() bool {
	if !o.dead && len(o.queue) > 0 {
		return false
	}
	o.writing = false
	o.idle.Broadcast()
	return true
}

// write writes all that waits.
func (o *outbox) write() {
	var list net.Buffers
	o.mu.Lock()
	defer o.mu.Unlock()
	for !o.rest() {
		l := o.pop()
		o.mu.Unlock()
		list, _ = l.Next(list[:0], l.Size())
		work := list // writing consumes the slice, and leaves the array to use again
		n, err := transport.Write(o.nc, &work)
		o.count.sentBytes.Add(float64(n))
		if err != nil {
			o.broke(err)
		}
		o.mu.Lock()
		o.written += uint64(n)
		o.keep(l)
	}
}

// sent says how many bytes were ever added, and whether some of them wait.
func (o *outbox) sent() (n uint64, waiting bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.added, o.added > o.written
}

// kill drops what there is, and takes no more.
func (o *outbox) kill() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.dead, o.queue = true, nil
}

// settle waits until nothing is being written any more, after kill and the end of
// the connection, and says how far the other side may have the stream.
func (o *outbox) settle() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.writing {
		o.idle.Wait()
	}
	return o.written
}

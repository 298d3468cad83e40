package delay

import (
	"errors"
	"io"
	"sync"
	"time"
)

// A line has at most maxChunks chunks in flight, in at most maxBlocks blocks. Their 8 MiB play the part of TCP's
// window: a sender blocks if the receiver stops reading.
const (
	blockSize = 128 << 10
	maxBlocks = 64
	maxChunks = 1024
)

// block holds the bytes of consecutive chunks.
type block [blockSize]byte

var blockPool = sync.Pool{New: func() any { return new(block) }}

// chunk is the data of one read or write.
type chunk struct {
	data    []byte
	arrived time.Time
	delay   time.Duration
	// last is the chunk's block, if no later chunk uses it.
	last *block
}

// Line is one direction of a delayed connection. It writes each chunk to its destination at the chunk's arrival
// time plus a delay, in order. Its methods must not be called concurrently.
type Line struct {
	chunks chan chunk
	// window has one element for each block in use.
	window chan struct{}
	// block is being filled, and used is its number of filled bytes.
	block *block
	used  int

	// stopped is closed once the line writes no more. err is the reason, if a write failed.
	stopped chan struct{}
	err     error
}

// NewLine returns a line that writes to dst. The caller must close it.
func NewLine(dst io.Writer) (*Line, error) { return newLine(dst, new(meter)) }

func newLine(dst io.Writer, held *meter) (*Line, error) {
	t, err := newTimer()
	if err != nil {
		return nil, err
	}
	l := &Line{chunks: make(chan chunk, maxChunks), window: make(chan struct{}, maxBlocks), stopped: make(chan struct{})}
	go func() {
		defer close(l.stopped)
		defer t.close()
		l.err = l.deliver(dst, t, held)
	}()
	return l, nil
}

// deliver writes the chunks as they become due, until the line is closed or a write fails.
func (l *Line) deliver(dst io.Writer, t *timer, held *meter) error {
	for c := range l.chunks {
		t.waitUntil(c.arrived.Add(c.delay))
		held.add(time.Since(c.arrived))
		if _, err := dst.Write(c.data); err != nil {
			return err
		}
		if c.last != nil {
			blockPool.Put(c.last)
			<-l.window
		}
	}
	return nil
}

// Send copies p and returns without waiting for the delay. It blocks only while the line is full. Like a write to
// a socket, it may return the error of an earlier write.
func (l *Line) Send(p []byte, delay time.Duration) error {
	for len(p) > 0 {
		space, err := l.space()
		if err != nil {
			return err
		}
		n := copy(space, p)
		if err := l.enqueue(n, delay); err != nil {
			return err
		}
		p = p[n:]
	}
	return nil
}

// sendFrom sends everything that src yields, without copying it. It returns nil at the end of src.
func (l *Line) sendFrom(src io.Reader, delay time.Duration) error {
	for {
		space, err := l.space()
		if err != nil {
			return err
		}
		n, err := src.Read(space)
		if n > 0 {
			if err := l.enqueue(n, delay); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// space returns the memory for the next chunk.
func (l *Line) space() ([]byte, error) {
	if l.block == nil {
		select {
		case l.window <- struct{}{}:
		case <-l.stopped:
			return nil, l.err
		}
		l.block, l.used = blockPool.Get().(*block), 0
	}
	return l.block[l.used:], nil
}

// enqueue sends the first n bytes of the space as a chunk.
func (l *Line) enqueue(n int, delay time.Duration) error {
	c := chunk{data: l.block[l.used : l.used+n], arrived: time.Now(), delay: delay}
	// Leave a nearly full block, whose remainder would split the next message in two.
	if l.used += n; l.used > blockSize*3/4 {
		c.last, l.block = l.block, nil
	}
	select {
	case l.chunks <- c:
		return nil
	case <-l.stopped:
		return l.err
	}
}

// Close waits until the chunks in flight are written, and returns the error of a failed write. To discard them,
// close the destination first. Close must be the last call.
func (l *Line) Close() error {
	close(l.chunks)
	<-l.stopped
	return l.err
}

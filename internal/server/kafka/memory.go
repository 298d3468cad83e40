package kafka

import (
	"context"
	"math/bits"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/membudget"
)

const (
	// elementBytes is the allowance for one array element or tagged field of a request: its decoded form, and the element
	// of the response that answers it.
	elementBytes = 320
	// unreservedBytes is the size up to which a request that runs alone is covered by the connection's own allowance.
	// Heartbeats therefore never wait for memory.
	unreservedBytes = 16 << 10
)

// memory divides the server's share of the budget. A goroutine that holds bytes of one semaphore waits only for those
// that are listed after it, or for bytes that are released without its help, so waiting cannot deadlock.
type memory struct {
	// frames counts large requests other than Produce until they count against requests.
	frames *membudget.Semaphore
	// requests counts decoded requests until they are answered.
	requests *membudget.Semaphore
	// outcomes is like requests for Produce, so that long polls cannot hold up producers.
	outcomes *membudget.Semaphore
	// input counts the batches of Produce requests while they are read and converted.
	input *membudget.Semaphore
	// batches counts decompression buffers, and converted batches until they are committed.
	batches *membudget.Semaphore
	// responses counts fetched records and metadata until they are sent.
	responses *membudget.Semaphore
	// numberings counts the lanes that number their batches, until their connections close. No goroutine waits for it.
	numberings *membudget.Semaphore
	// readAhead counts the buffers through which large Produce requests are read. No goroutine waits for it.
	readAhead *membudget.Semaphore
}

func newMemory(total int64) *memory {
	part := func(per36 int64) *membudget.Semaphore { return membudget.NewSemaphore(total / 36 * per36) }
	return &memory{
		frames: part(1), requests: part(3), outcomes: part(2), input: part(5), batches: part(15), responses: part(8), numberings: part(1),
		readAhead: part(1),
	}
}

func (m *memory) inUse() int64 {
	return m.requests.InUse() + m.outcomes.InUse() + m.input.InUse() + m.frames.InUse() + m.batches.InUse() + m.responses.InUse() +
		m.numberings.InUse() + m.readAhead.InUse()
}

// reservation is a number of bytes held in a semaphore. It is not safe for concurrent use.
type reservation struct {
	of    *membudget.Semaphore
	bytes int64
}

// resize changes the reservation to n bytes, or to the whole semaphore if that is smaller. If it has to wait, it holds
// nothing meanwhile, because two reservations that grow could otherwise wait for each other.
func (r *reservation) resize(ctx context.Context, n int) error {
	if r.tryResize(n) {
		return nil
	}
	r.shrink(0)
	want := min(int64(n), r.of.Size())
	if err := r.of.Acquire(ctx, want); err != nil {
		return err
	}
	r.bytes = want
	return nil
}

// tryResize is like resize, but reports false instead of waiting.
func (r *reservation) tryResize(n int) bool {
	want := min(int64(n), r.of.Size())
	switch {
	case want <= r.bytes:
		r.shrink(n)
	case r.of.TryAcquire(want - r.bytes):
		r.bytes = want
	default:
		return false
	}
	return true
}

// shrink releases the bytes beyond n.
func (r *reservation) shrink(n int) {
	if excess := r.bytes - int64(n); excess > 0 {
		r.of.Release(excess)
		r.bytes -= excess
	}
}

// A transfer that holds memory for which others wait must end within contendedTimeout, plus the time that it takes at
// contendedBytesPerSecond.
const (
	contendedTimeout        = 4 * time.Second
	contendedBytesPerSecond = 1 << 20
)

// guardTransfer watches the transfer of n bytes for which the reservation is held, until stop is called. If the client is
// slow while others wait for the memory, it calls abort.
func (r *reservation) guardTransfer(n int, abort func()) (stop func()) {
	if r.bytes == 0 {
		return func() {}
	}
	done, of := make(chan struct{}), r.of
	late := time.AfterFunc(contendedTimeout+time.Duration(n)*time.Second/contendedBytesPerSecond, func() {
		for !of.HasWaiters() {
			select {
			case <-done:
				return
			case <-time.After(time.Second):
			}
		}
		abort()
	})
	return func() {
		late.Stop()
		close(done)
	}
}

// Buffers are pooled in sizes that are powers of two between these limits.
const minBufferShift, maxBufferShift = 12, 23

var buffers [maxBufferShift + 1]sync.Pool

// getBuffer returns an empty buffer with a capacity of at least n bytes.
func getBuffer(n int) *[]byte {
	shift := max(bits.Len(uint(max(n, 1)-1)), minBufferShift)
	if shift > maxBufferShift {
		return new(make([]byte, 0, n))
	}
	if b, ok := buffers[shift].Get().(*[]byte); ok {
		return b
	}
	return new(make([]byte, 0, 1<<shift))
}

// putBuffer makes a buffer available to getBuffer. It may have grown.
func putBuffer(b *[]byte) {
	if shift := bits.Len(uint(cap(*b))) - 1; shift >= minBufferShift && cap(*b) <= 1<<maxBufferShift {
		*b = (*b)[:0]
		buffers[shift].Put(b)
	}
}

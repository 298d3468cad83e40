package controlplane

import "sync"

// inbox is the driver goroutine's work queue. Posting never waits for the driver.
type inbox struct {
	mu     sync.Mutex
	work   []func()
	bytes  int // total size of the queued frames
	closed bool
	wake   chan struct{}
}

// maxInboxBytes limits the total size of queued frames. Further frames are dropped, which Raft treats like
// network loss.
const maxInboxBytes = 32 << 20

func newInbox() inbox { return inbox{wake: make(chan struct{}, 1)} }

// post queues f. It returns false if the driver has stopped.
func (in *inbox) post(f func()) bool { return in.postFrame(0, f) }

// postFrame queues f, which handles a frame of the given size. It returns false if the inbox is full or closed.
func (in *inbox) postFrame(bytes int, f func()) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.closed || bytes > 0 && in.bytes+bytes > maxInboxBytes {
		return false
	}
	in.work = append(in.work, f)
	in.bytes += bytes
	select {
	case in.wake <- struct{}{}:
	default:
	}
	return true
}

// take removes and returns all queued work. The inbox reuses the given slice as its next buffer.
func (in *inbox) take(spare []func()) []func() {
	in.mu.Lock()
	defer in.mu.Unlock()
	work := in.work
	in.work, in.bytes = spare[:0], 0
	return work
}

// close closes the inbox if it is empty, and reports whether it did.
func (in *inbox) close() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.closed = len(in.work) == 0
	return in.closed
}

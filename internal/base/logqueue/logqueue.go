// Package logqueue writes log lines in the background, so that a stalled reader of the log cannot stall the program.
// Lines are written whole and in order. Those that do not fit in the queue, or whose write fails, are dropped and
// counted.
package logqueue

import (
	"bytes"
	"io"
	"sync"
	"time"
)

const (
	// maxBytes limits the queued lines. As many again may be in the batch that is being written.
	maxBytes = 1 << 20
	// reservedBytes is additional capacity for the writer that Queue.Reserved returns.
	reservedBytes = 64 << 10
	// flushTimeout is how long Queue.Flush waits.
	flushTimeout = time.Second
)

// Queue is an io.Writer that never blocks or fails. It is safe for concurrent use. It has a goroutine only while it
// has lines to write; that goroutine outlives Flush if the output is stalled, since a write cannot be interrupted.
type Queue struct {
	out    io.Writer
	notice func(dropped uint64) []byte

	mu      sync.Mutex
	lines   [][]byte
	bytes   int
	dropped uint64
	// drained is closed when the writing goroutine exits. It is nil while there is none.
	drained chan struct{}

	// reported is the number of dropped lines that notices have covered. Only the writing goroutine uses it.
	reported uint64
}

// New returns a queue that writes to out. When out accepts writes again after lines were dropped, the queue writes
// the line that notice returns for their number.
func New(out io.Writer, notice func(dropped uint64) []byte) *Queue {
	return &Queue{out: out, notice: notice}
}

// Write queues a copy of line, or drops it if the queue is full.
func (q *Queue) Write(line []byte) (int, error) { return q.enqueue(line, maxBytes), nil }

// Reserved returns a writer for the few lines that a full queue must still accept, such as a fatal error.
func (q *Queue) Reserved() io.Writer { return reserved{q} }

type reserved struct{ q *Queue }

func (r reserved) Write(line []byte) (int, error) {
	return r.q.enqueue(line, maxBytes+reservedBytes), nil
}

func (q *Queue) enqueue(line []byte, limit int) int {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.bytes+len(line) > limit {
		q.dropped++
	} else {
		q.lines, q.bytes = append(q.lines, bytes.Clone(line)), q.bytes+len(line)
	}
	if q.drained == nil {
		q.drained = make(chan struct{})
		go q.drain()
	}
	return len(line)
}

// drain writes batches until the queue is empty.
func (q *Queue) drain() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for more := true; more; more = len(q.lines) > 0 {
		lines, dropped := q.lines, q.dropped
		q.lines, q.bytes = nil, 0
		q.mu.Unlock()
		failed := q.writeBatch(lines, dropped)
		q.mu.Lock()
		q.dropped += failed
	}
	close(q.drained)
	q.drained = nil
}

// writeBatch writes lines and, if the total of dropped lines has grown, a notice. It returns the number of lines that
// failed. Each line is a separate write, which a pipe does not interleave with those of other processes.
func (q *Queue) writeBatch(lines [][]byte, dropped uint64) (failed uint64) {
	for _, line := range lines {
		if _, err := q.out.Write(line); err != nil {
			failed++
		}
	}
	if missing := dropped + failed - q.reported; missing > 0 {
		if _, err := q.out.Write(q.notice(missing)); err == nil {
			q.reported += missing
		}
	}
	return failed
}

// Dropped returns the total number of dropped lines.
func (q *Queue) Dropped() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.dropped
}

// Idle reports whether no line is queued or being written.
func (q *Queue) Idle() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.drained == nil
}

// Flush waits up to a second for the queue to become idle, and reports whether it did.
func (q *Queue) Flush() bool {
	q.mu.Lock()
	drained := q.drained
	q.mu.Unlock()
	if drained == nil {
		return true
	}
	select {
	case <-drained:
		return true
	case <-time.After(flushTimeout):
		return false
	}
}

package storage

import (
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/status"
)

type opKind uint8

const (
	opAppend opKind = iota
	opConfirm
	opCreate
	opSeal
	opTruncate
	opDelete
)

// structural reports whether the op creates, seals, truncates or deletes a segment. Each such op needs its own
// journal entry.
func (k opKind) structural() bool { return k > opConfirm }

// op is an operation queued for the writer.
type op struct {
	kind       opKind
	priority   batch.Priority
	seg        *Segment
	term       uint64
	batch      []byte
	tip        tip // append: the segment's end position after the batch
	truncateTo ident.Offset
	done       func(error)
	at         time.Time
	err        error
}

// queue holds the operations that are waiting for the next group commit.
type queue struct {
	mu     sync.Mutex
	ops    []op
	bytes  int64
	limit  int64
	closed error
	// leaders is the number of Store.Lead calls that are currently queuing operations. Each will run a group
	// commit itself or wake the writer goroutine, so while there are any, queuing an operation need not wake
	// it.
	leaders int
	wake    chan struct{}
}

// CheckQueueSpace returns an overloaded error if appending the given number of bytes would exceed
// Config.QueueBytes, or the store's error if it is closed or has failed. Callers must check before they
// replicate a batch. Append itself does not enforce the limit, because by then other replicas may have the
// batch and it can no longer be rejected.
func (s *Store) CheckQueueSpace(bytes int) error {
	q := &s.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed != nil {
		return q.closed
	}
	if q.bytes+int64(bytes) > q.limit {
		s.cfg.Observer.Limit("queue_bytes")
		return status.New(status.Overloaded, "the disk write queue is full: %d bytes queued, limit is %d", q.bytes, q.limit)
	}
	return nil
}

// submit queues an op for the writer. It never blocks.
func (s *Store) submit(o op) error {
	q := &s.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed != nil {
		return q.closed
	}
	if n := len(q.ops); n > 0 && q.leaders > 0 {
		o.at = q.ops[n-1].at // submitted together: save a clock read
	} else {
		o.at = time.Now()
	}
	q.ops = append(q.ops, o)
	q.bytes += int64(len(o.batch))
	if q.leaders == 0 {
		q.signal()
	}
	return nil
}

// signal wakes the writer's goroutine.
func (q *queue) signal() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// hasLeader reports whether a call of Store.Lead is currently queuing operations. That call will run the group
// commit on its own goroutine or wake the writer.
func (q *queue) hasLeader() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.leaders > 0
}

// Lead calls f, which submits appends that the caller is going to wait for, and then commits them inline on the
// calling goroutine. This avoids the handoff to the writer goroutine and back, which can take longer than a
// sync on a fast disk.
//
// If another group commit is in progress, Lead leaves the appends to the writer goroutine and returns
// immediately. Otherwise it returns after the appends' callbacks have run, so a hung disk blocks the caller.
func (s *Store) Lead(f func()) {
	q, w := &s.queue, s.writer
	q.mu.Lock()
	q.leaders++
	q.mu.Unlock()
	f()
	q.mu.Lock()
	q.leaders--
	q.mu.Unlock()

	early := false
	if w.roundMu.tryLock() {
		early = w.commitQueued() && time.Now().Add(w.untilNextTimer()).Before(w.wakeAt)
		w.roundMu.unlock()
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if early || len(q.ops) > 0 {
		q.signal()
	}
}

const (
	// slowRoundTime is the duration from which a group commit counts as slow. Waking the writer goroutine costs little
	// compared with such a commit.
	slowRoundTime = 2 * time.Millisecond
	// slowRoundMemory is the number of group commits for which a slow one is remembered.
	slowRoundMemory = 4
)

// SyncsQuickly reports whether the last few group commits were fast, so that Lead is unlikely to block for long.
func (s *Store) SyncsQuickly() bool { return s.slowRounds.Load() == 0 }

// recordRoundTime updates the result of SyncsQuickly. The caller must hold roundMu.
func (s *Store) recordRoundTime(took time.Duration) {
	if took >= slowRoundTime {
		s.slowRounds.Store(slowRoundMemory)
	} else if s.slowRounds.Load() > 0 {
		s.slowRounds.Add(-1)
	}
}

// submitAndWait calls f, which submits an op with the given callback, and waits for the op's result.
func (s *Store) submitAndWait(f func(done func(error)) error) error {
	ch := make(chan error, 1)
	if err := f(func(err error) { ch <- err }); err != nil {
		return err
	}
	return <-ch
}

// dequeue moves queued ops to the given slice, up to a limit on batch bytes and a limit on the number of
// creations, seals, truncations and deletions. It takes at least one op if the queue is not empty.
func (q *queue) dequeue(into []op, limit, structural int) []op {
	q.mu.Lock()
	defer q.mu.Unlock()
	n, bytes := 0, 0
	for n < len(q.ops) && (n == 0 || bytes+len(q.ops[n].batch) <= limit && structural > 0) {
		bytes += len(q.ops[n].batch)
		if q.ops[n].kind.structural() {
			structural--
		}
		n++
		// A truncation gets a group commit of its own, because it needs the earlier appends to be readable.
		if q.ops[n-1].kind == opTruncate || n < len(q.ops) && q.ops[n].kind == opTruncate {
			break
		}
	}
	into = append(into, q.ops[:n]...)
	rest := copy(q.ops, q.ops[n:])
	clear(q.ops[rest:])
	q.ops = q.ops[:rest]
	q.bytes -= int64(bytes)
	return into
}

// close makes later submissions fail with err and returns the ops that are still queued.
func (q *queue) close(err error) []op {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed == nil {
		q.closed = err
	}
	ops := q.ops
	q.ops, q.bytes = nil, 0
	return ops
}

package storage

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/status"
)

type opKind uint8

const (
	opAppend opKind = iota
	opConfirm
	opMoved // the place of an op that the largeWriter has taken
	opCreate
	opSeal
	opTruncate
	opDelete
)

// structural reports whether the op creates, seals, truncates or deletes a segment. Each such op needs its own
// journal entry.
func (k opKind) structural() bool { return k >= opCreate }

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

// complete runs the op's callback, if it has one.
func (o *op) complete(err error) {
	if o.done != nil {
		o.done(err)
	}
}

// queue holds the operations that are waiting for the next group commit.
type queue struct {
	// limit is Config.QueueBytes. The first exempt bytes of the large writes in flight do not count against it, just as a group
	// commit in progress does not.
	limit, exempt int64
	// bytes is the size of the queued batches, and largeBytes the size of the large writes in flight. closed is the error for
	// further submissions. They are written with mu held, and CheckQueueSpace reads them without it.
	bytes, largeBytes atomic.Int64
	closed            atomic.Pointer[error]

	mu  sync.Mutex
	ops []op
	// held has an entry for each segment with a large write in flight. dequeue moves the segment's later ops there.
	held map[*Segment][]op
	// synced lists the segments whose files were synced outside a group commit, until the writer collects them. syncedBytes is
	// the size of their large writes.
	synced      []*Segment
	syncedBytes int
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
	if err := q.err(); err != nil {
		return err
	}
	if queued := q.bytes.Load() + max(q.largeBytes.Load()-q.exempt, 0); queued+int64(bytes) > q.limit {
		s.cfg.Observer.Limit("queue_bytes")
		return status.New(status.Overloaded, "the disk write queue is full: %d bytes queued, limit is %d", queued, q.limit)
	}
	return nil
}

// err returns the error with which the queue rejects submissions, or nil.
func (q *queue) err() error {
	if err := q.closed.Load(); err != nil {
		return *err
	}
	return nil
}

// submit queues an op for the writer. It never blocks.
func (s *Store) submit(o op) error {
	q := &s.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if err := q.err(); err != nil {
		return err
	}
	if n := len(q.ops); n > 0 && q.leaders > 0 {
		o.at = q.ops[n-1].at // submitted together: save a clock read
	} else {
		o.at = time.Now()
	}
	q.ops = append(q.ops, o)
	q.bytes.Add(int64(len(o.batch)))
	if _, held := q.held[o.seg]; q.leaders == 0 && !held {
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
// immediately. Otherwise it returns after the appends' callbacks have run, so a hung disk blocks the caller. Large writes, and
// appends that follow one in its segment, always complete in the background.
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

// submitAndWait calls f, which submits an op with the given callback, and waits for the op's result.
func (s *Store) submitAndWait(f func(done func(error)) error) error {
	ch := make(chan error, 1)
	if err := f(func(err error) { ch <- err }); err != nil {
		return err
	}
	return <-ch
}

// dequeue moves queued ops to the given empty slice, up to a limit on batch bytes and a limit on the number of
// creations, seals, truncations and deletions. It skips the held segments, and takes at least one op if any other has one.
func (q *queue) dequeue(into []op, limit, structural int) []op {
	q.mu.Lock()
	defer q.mu.Unlock()
	n, bytes := 0, 0
	for ; n < len(q.ops); n++ {
		o := &q.ops[n]
		if waiting, held := q.held[o.seg]; held {
			q.held[o.seg] = append(waiting, *o)
			continue
		}
		// A truncation gets a group commit of its own, because it needs the earlier appends to be readable.
		if len(into) > 0 && (bytes+len(o.batch) > limit || structural <= 0 || o.kind == opTruncate || into[0].kind == opTruncate) {
			break
		}
		if bytes += len(o.batch); o.kind.structural() {
			structural--
		}
		into = append(into, *o)
	}
	q.ops = slices.Delete(q.ops, 0, n)
	q.bytes.Add(-int64(bytes))
	return into
}

// hold keeps the further ops of a segment in the queue while a large write of the given size is in flight.
func (q *queue) hold(g *Segment, bytes int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.held[g] = nil
	q.largeBytes.Add(int64(bytes))
}

// resume undoes hold.
func (q *queue) resume(g *Segment, bytes int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.ops = slices.Insert(q.ops, 0, q.held[g]...)
	delete(q.held, g)
	q.largeBytes.Add(-int64(bytes))
	q.signal()
}

// reportSynced notifies the writer that the file of g and its directory entry were synced outside a group commit.
func (q *queue) reportSynced(g *Segment, bytes int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.synced, q.syncedBytes = append(q.synced, g), q.syncedBytes+bytes
	q.signal()
}

// takeSynced returns and forgets the arguments of reportSynced.
func (q *queue) takeSynced() (segments []*Segment, bytes int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	segments, bytes = q.synced, q.syncedBytes
	q.synced, q.syncedBytes = nil, 0
	return segments, bytes
}

// idle reports whether no op is queued and no large write is in flight.
func (q *queue) idle() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.ops) == 0 && len(q.held) == 0
}

// refuse makes later submissions fail with err, unless they fail already.
func (q *queue) refuse(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed.CompareAndSwap(nil, &err)
}

// close is like refuse, and also removes and returns the ops that are still queued.
func (q *queue) close(err error) (ops []op) {
	q.refuse(err)
	q.mu.Lock()
	defer q.mu.Unlock()
	for g, waiting := range q.held {
		ops, q.held[g] = append(ops, waiting...), nil
	}
	ops, q.ops = append(ops, q.ops...), nil
	q.bytes.Store(0)
	return ops
}

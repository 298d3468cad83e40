package segment

import (
	"sync"
	"time"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/status"
)

type opKind uint8

const (
	opAppend opKind = iota
	opConfirm
	opCreate
	opSeal
	opCut
	opDelete
)

// structural says whether an op is an entry of its own in the journal, whatever it holds.
func (k opKind) structural() bool { return k > opConfirm }

// op is one piece of work for the writer.
type op struct {
	kind  opKind
	seg   *Segment
	term  uint64
	batch []byte
	tip   tip // append: the segment's tip behind the batch
	cut   ident.Offset
	done  func(error)
	at    time.Time
	err   error
}

// queue holds what waits for the next round.
type queue struct {
	mu     sync.Mutex
	ops    []op
	bytes  int64
	limit  int64
	closed error
	// leaders are about to run a round, or to wake the writer.
	leaders int
	wake    chan struct{}
}

// Room says whether the queue has room for an append of so many bytes, or why not. The
// queue itself takes what it is handed: an append may be on the disks of other stores
// by then, and cannot be turned away.
func (s *Store) Room(bytes int) error {
	q := &s.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed != nil {
		return q.closed
	}
	if q.bytes+int64(bytes) > q.limit {
		s.cfg.Observer.Limit("queue_bytes")
		return status.New(status.Overloaded, "%d bytes wait for the disk, at most %d may", q.bytes, q.limit)
	}
	return nil
}

// submit hands an op to the writer. It never blocks.
func (s *Store) submit(o op) error {
	q := &s.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed != nil {
		return q.closed
	}
	if n := len(q.ops); n > 0 && q.leaders > 0 {
		o.at = q.ops[n-1].at // they are handed in together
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

// led says that somebody is handing in a round, and will run it or wake the writer.
func (q *queue) led() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.leaders > 0
}

// Lead calls f, which hands in what the caller will wait for anyway, and has the
// caller run the commit round for it. That saves the way to the writer's goroutine and
// back, which takes longer than many a disk. If a round is running, the next one is
// for the writer, and Lead returns at once. Else it returns when the round is answered:
// a disk that hangs holds the caller.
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
	if w.turn.try() {
		early = w.serve() && time.Now().Add(w.untilNextTimer()).Before(w.alarm)
		w.turn.give()
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if early || len(q.ops) > 0 {
		q.signal()
	}
}

// do submits through f and waits for the outcome.
func (s *Store) do(f func(done func(error)) error) error {
	ch := make(chan error, 1)
	if err := f(func(err error) { ch <- err }); err != nil {
		return err
	}
	return <-ch
}

// take moves up to limit bytes of waiting ops to into, and up to so many that are structural. At
// least one op is taken if any waits.
func (q *queue) take(into []op, limit, structural int) []op {
	q.mu.Lock()
	defer q.mu.Unlock()
	n, bytes := 0, 0
	for n < len(q.ops) && (n == 0 || bytes+len(q.ops[n].batch) <= limit && structural > 0) {
		bytes += len(q.ops[n].batch)
		if q.ops[n].kind.structural() {
			structural--
		}
		n++
		// A cut has a round of its own: what is before it must be readable.
		if q.ops[n-1].kind == opCut || n < len(q.ops) && q.ops[n].kind == opCut {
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

// close refuses what comes later with err and gives what still waits.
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

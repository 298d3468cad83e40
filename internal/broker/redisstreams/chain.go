package redisstreams

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/inflight"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/state/redisstream"
	"github.com/quirelog/quire/status"
)

// chainLimits applies to the batches of one stream that are in flight.
var chainLimits = inflight.Limits{Free: 1, Spacing: time.Millisecond, MaxRequests: 64, MaxBytes: 1 << 20}

// A chain stops growing at these limits, because the stream's memory is counted and freed only between chains.
const (
	maxChainBytes = 4 << 20
	maxChainLinks = 1024
)

// chain appends consecutive batches of a stream without waiting for each to commit.
//
// The first batch has the condition that the stream has not changed. The operations of each further one run against the
// uncommitted events before it, and its condition is that the stream's newest record is the last one of the previous
// batch (topics.ProduceRequest.After). So the log receives a prefix of the chain, with nothing in between, in whatever
// order the batches arrive. The operations of the other batches run again.
//
// A chain belongs to the goroutine that runs its queue.
type chain struct {
	queue  *Queue
	window inflight.Window
	// began is the origin of the window's times.
	began time.Time
	// committed and inFlight hold the batches in order. bytes is the size of their events.
	committed, inFlight []*link
	bytes               int
	// open is set while further batches may be added.
	open bool
}

// append starts a chain with a batch whose events are applied to the stream's state, and returns its outcome. The caller
// completes its operations. Unless it has failed, further batches may then be in flight, which require a call of drain.
func (c *chain) append(first *link, mayGrow bool) error {
	q := c.queue
	if c.began.IsZero() {
		c.began = time.Now()
	}
	c.open = mayGrow && chains(first.events) && !slices.ContainsFunc(first.ops, isInternal)
	first.number = q.store.sequencer.Next(len(first.events))
	c.start(first, ifVersion(q.history.Version))
	err := c.await()
	if err != nil {
		c.abandon(first, err)
	}
	if len(c.inFlight) == 0 {
		c.end()
	}
	return err
}

// drain completes the operations of the batches in flight, and of those that it adds meanwhile.
func (c *chain) drain() {
	for len(c.inFlight) > 0 {
		l := c.inFlight[0]
		if err := c.await(); err != nil {
			c.abandon(l, err)
			c.queue.loaded = false
			c.fail(l, err)
			break
		}
		complete(l.ops, l.results, nil)
	}
	c.end()
}

func chains(events []redisstream.Event) bool {
	return len(events) > 0 && !slices.ContainsFunc(events, func(e redisstream.Event) bool { return !e.Chains() })
}

func isInternal(o Op) bool {
	_, ok := o.(OrderedOp)
	return !ok
}

func (c *chain) start(l *link, condition topics.ProduceRequest) {
	size := sizeOf(l.events)
	l.request, c.inFlight, c.bytes = c.window.Start(time.Since(c.began), size), append(c.inFlight, l), c.bytes+size
	c.open = c.open && c.bytes < maxChainBytes && len(c.committed)+len(c.inFlight) < maxChainLinks
	c.queue.send(l, condition)
}

// await returns the outcome of the oldest batch in flight, and adds further batches while it waits.
func (c *chain) await() error {
	l := c.inFlight[0]
	for len(l.done) == 0 && c.open && c.awaitNext(l) {
		c.grow()
	}
	res := <-l.done
	if n := len(c.committed); n > 0 && isAmbiguous(res.err) && errors.Is(res.err, &status.Error{Code: status.ConditionFailed}) {
		// A retry after a failover may have overtaken the previous batch, and the first attempt may still arrive. Now that
		// the previous version is known, a retry with the same sequence numbers settles both.
		c.queue.send(l, ifVersion(c.committed[n-1].version))
		if again := <-l.done; again.err == nil || status.CodeOf(again.err) == status.ConditionFailed {
			res = again
		}
	}
	if res.err != nil {
		c.dequeue(0)
		return res.err
	}
	c.dequeue(sizeOf(l.events))
	l.version, c.committed = res.version, append(c.committed, l)
	if slices.ContainsFunc(l.events, func(e redisstream.Event) bool { return e.Wakes() }) {
		c.queue.wakeReaders()
	}
	return nil
}

func isAmbiguous(err error) bool {
	return err != nil && status.Lookup(status.CodeOf(err)).Outcome != status.NotApplied
}

// dequeue removes the oldest batch in flight, whose outcome is final.
func (c *chain) dequeue(storedBytes int) {
	l := c.inFlight[0]
	c.inFlight = slices.Delete(c.inFlight, 0, 1)
	c.window.Finish(time.Since(c.began), l.request, storedBytes)
	c.queue.store.sequencer.Done(l.number.ID, l.number.First)
}

// awaitNext waits until operations are waiting and a batch may start. It returns false if the response to oldest comes
// first, and leaves that in its channel.
func (c *chain) awaitNext(oldest *link) bool {
	for {
		var arrived <-chan struct{}
		var due <-chan time.Time
		switch ready, retry := c.window.Ready(time.Since(c.began), false); {
		case ready:
			if arrived = c.queue.nextArrival(); arrived == nil {
				return true
			}
		case retry > 0:
			due = time.After(retry)
		default:
			return false
		}
		select {
		case res := <-oldest.done:
			oldest.done <- res
			return false
		case <-arrived:
		case <-due:
		}
	}
}

// grow adds a batch for the first waiting operations. If they cannot be chained, it closes the chain instead.
func (c *chain) grow() {
	q, previous := c.queue, c.inFlight[len(c.inFlight)-1]
	ops := q.dequeueClientOps()
	ctx, cancel := context.WithTimeout(context.Background(), contentionTimeout)
	defer cancel()
	l := &link{before: q.state.Savepoint()}
	var outdated bool
	// Operations that emit nothing have no append to confirm what they have read.
	if l.results, l.events, outdated = q.apply(ctx, ops); !outdated && chains(l.events) {
		if l.number = q.store.sequencer.Next(len(l.events)); l.number.ID == previous.number.ID {
			l.ops = ops[:len(l.results)]
			q.requeue(ops[len(l.ops):])
			c.start(l, topics.ProduceRequest{After: previous.lastSequence()})
			return
		}
		q.store.sequencer.Done(l.number.ID, l.number.First)
	}
	q.state.RollbackTo(l.before)
	q.requeue(ops)
	c.open = false
}

// abandon rolls back a batch that has failed with err, and all later ones. It waits for those, and completes or requeues
// their operations.
func (c *chain) abandon(failed *link, err error) {
	q := c.queue
	q.state.RollbackTo(failed.before)
	var again []Op
	// A batch may be in the log only if all batches before it may be.
	for possible := isAmbiguous(err); len(c.inFlight) > 0; c.dequeue(0) {
		l := c.inFlight[0]
		err := (<-l.done).err
		if possible = possible && (err == nil || isAmbiguous(err)); possible {
			complete(l.ops, l.results, err)
		} else {
			again = append(again, l.ops...)
		}
	}
	q.requeue(again)
}

// fail completes or requeues the operations of a batch other than the first, after abandon.
func (c *chain) fail(l *link, err error) {
	if isAmbiguous(err) {
		complete(l.ops, l.results, err)
	} else {
		c.queue.requeue(l.ops)
	}
}

// end makes the events of the committed batches final in the stream's state.
func (c *chain) end() {
	c.queue.state.Commit()
	for _, l := range c.committed {
		c.queue.record(l)
	}
	c.committed, c.inFlight, c.bytes = nil, nil, 0
}

// nextArrival returns nil if operations are waiting, and otherwise a channel that is closed when one is submitted.
func (q *Queue) nextArrival() <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) > 0 {
		return nil
	}
	q.arrived = make(chan struct{})
	return q.arrived
}

// dequeueClientOps removes and returns the waiting operations before the first that is not an OrderedOp.
func (q *Queue) dequeueClientOps() (ops []Op) {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := slices.IndexFunc(q.waiting, isInternal)
	if n < 0 {
		n = len(q.waiting)
	}
	ops, q.waiting = q.waiting[:n:n], q.waiting[n:]
	return ops
}

// requeue puts operations before the waiting ones.
func (q *Queue) requeue(ops []Op) {
	if len(ops) > 0 {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.waiting = slices.Concat(ops, q.waiting)
	}
}

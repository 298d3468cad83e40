package coordinator

import (
	"context"
	"encoding/binary"

	"github.com/quirelog/quire/internal/ledger"
	rq "github.com/quirelog/quire/internal/reading/queue"
	"github.com/quirelog/quire/internal/wire/quirev1"
)

// A busy queue is cut into parts by key range (decision 031). Each part is a session like a whole queue, under
// the same key in a ledger of its own, whose leader serves it.
//
//	cut.go        when and how a queue is cut
//	placement.go  which broker leads which ledger
//	route.go      how any broker finds the parts for claims and verdicts
//	first.go      what the first part does for all
//	part.go       what each part does for other brokers

// cutLevel is the level from which on all brokers know queues that are cut.
const cutLevel = 3

// measure notes the records of a claim. The caller has the lock.
func (q *queue) measure(leases []rq.Lease, out []*quirev1.QueueRecord) {
	if !q.meter.Count(len(out)) {
		return
	}
	for i, r := range out {
		q.meter.Sample(hashOf(r.GetKey(), leases[i].Place))
	}
}

// cutIfBusy has the queue cut if its load wants that. The caller has the lock.
func (q *queue) cutIfBusy() {
	b := q.c.b
	if q.state.IsCut() || q.cutting || b.Level() < cutLevel || !q.meter.Busy(q.now(), b.BusyQueueRate(), q.c.cfg.BusyFor) {
		return
	}
	parts := min(b.NodeCount(), rq.MaxParts)
	if !q.meter.Spreads(parts) || !q.state.CanCut() {
		return
	}
	q.cutting = true
	q.c.tasks.Go(func() {
		if err := q.cut(parts); err != nil && q.c.ctx.Err() == nil {
			q.c.log.Warn("a busy queue is not cut yet", "topic", q.topic, "queue", q.name, "err", err)
		}
		q.mu.Lock()
		defer q.mu.Unlock()
		q.cutting = false
	})
}

// cut hands the queue over to its parts. That is one write, the last one of this session: the parts take
// their states over as after a planned restart, with the leases.
func (q *queue) cut(parts int) error {
	ctx, cancel := context.WithTimeout(q.c.ctx, homeless)
	defer cancel()
	for number := range parts {
		if _, err := q.c.partLedger(ctx, number); err != nil {
			return err
		}
	}
	if !q.quiesce(ctx) {
		return nil
	}
	q.mu.Lock()
	busy := q.requests > 0 // they would lose their answers: another time
	q.mu.Unlock()
	err := q.flush(ctx)
	q.mu.Lock()
	if busy || err != nil {
		q.moving = false
		q.mu.Unlock()
		return err
	}
	q.cutInto = parts
	done := q.saveLast()
	q.mu.Unlock()
	if err := q.saved(ctx, done); err != nil {
		return err
	}
	q.c.log.Info("a busy queue was cut into parts", "topic", q.topic, "queue", q.name, "parts", parts)
	return nil
}

// encodeCut appends the states of all parts. The caller has the lock.
func (q *queue) encodeCut(b []byte) []byte {
	id := binary.LittleEndian.Uint64(q.seal[:]) ^ q.serial // both are drawn
	cut, err := q.state.Cut(b, q.now(), q.c.b.Now(), q.seal, id, q.cutInto)
	if err != nil {
		q.c.log.Error("a queue cannot be cut, and stays whole", "topic", q.topic, "queue", q.name, "err", err)
		return q.state.Store(b, q.now(), q.c.b.Now(), cutLevel)
	}
	return cut
}

// partLedger gives the cache with the states of all parts of a number.
func (c *Coordinator) partLedger(ctx context.Context, number int) (*ledger.Ledger, error) {
	if l := c.ledgers[number].Load(); l != nil {
		return l, nil
	}
	l, err := c.b.Ledger(ctx, ledger.States()[number])
	if err == nil {
		c.ledgers[number].Store(l)
	}
	return l, err
}

package queues

import (
	"context"
	"encoding/binary"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// keyedCopies describes the copies of one record that are stored under keys of their own, by their due times.
type keyedCopies struct {
	// open belongs to the record that was open when the search began, and leaving to one that was finished. Each may be 0.
	open, leaving ident.Timestamp
	// stored lists the copies of this shard that the search has found, and waiting those of them that the queue has yet to load.
	stored, waiting []ident.Timestamp
}

// lacks reports whether an open record with the given due time has lost its copy, which means that it is finished.
func (c *keyedCopies) lacks(due ident.Timestamp) bool {
	return due > 0 && due == c.open && !slices.Contains(c.stored, due)
}

// hold keeps the queue from loading or migrating the copies of the record at p, so that the result of findCopies stays
// true until release is called. It waits for an earlier hold of p.
func (ss *scheduleStore) hold(ctx context.Context, p keyindex.Place, c *keyedCopies) (release func(), err error) {
	q := ss.q
	q.mu.Lock()
	defer q.mu.Unlock()
	for ss.held[p] != nil {
		released := ss.held[p].released
		if q.unlocked(func() { err = q.env.Await(ctx, released, coord.Timeout) }); err != nil {
			return nil, err
		}
	}
	h := &copyHold{released: make(chan struct{})}
	ss.held[p], c.open, c.leaving = h, q.state.Due(p), ss.leaving[p]
	return func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		delete(ss.held, p)
		if close(h.released); h.skipped {
			q.dispatcher.Scans.Invalidate()
			q.notify()
		}
	}, nil
}

// copyHold is a hold of one record. skipped is set if a scan has passed over one of its copies.
type copyHold struct {
	released chan struct{}
	skipped  bool
}

// findCopies completes c with the copies of the held record at p, and returns their records. notBefore is the record's
// delivery time, or 0 if it has none or that is unknown.
func (ss *scheduleStore) findCopies(ctx context.Context, p keyindex.Place, notBefore ident.Timestamp, c *keyedCopies) (records []*quirev1.QueueRecord, err error) {
	q := ss.q
	candidates, err := ss.findRedriven(ctx, p)
	if err != nil {
		return nil, err
	}
	q.mu.Lock()
	if notBefore > 0 && !rq.IsRedriven(notBefore) && !q.state.Schedule.Migrated && q.b.KnowsStateStore(scheduleTopic) {
		candidates = append(candidates, notBefore)
	}
	q.mu.Unlock()
	if c.open > 0 && !slices.Contains(candidates, c.open) {
		candidates = append(candidates, c.open)
	}
	for _, due := range candidates {
		r, err := ss.read(ctx, q.keys.due(due, p))
		if err != nil {
			return nil, err
		}
		if r == nil || due != c.open && !q.state.OwnsScheduled(r.Attempt, p, hashOf(r.Key, p)) {
			continue
		}
		if c.stored, records = append(c.stored, due), append(records, r); due != c.open && due != c.leaving {
			c.waiting = append(c.waiting, due)
		}
	}
	return records, nil
}

// findRedriven returns the due times under which the record at p is stored as a redriven one. Only a reset can
// lead to more than one.
func (ss *scheduleStore) findRedriven(ctx context.Context, p keyindex.Place) (due []ident.Timestamp, err error) {
	q := ss.q
	for after := []byte(nil); ; {
		page, err := q.letters.scanKeys(ctx, q.keys.redrivenIndex(p), after)
		if err != nil {
			return nil, err
		}
		for _, v := range page.Items {
			due = append(due, ident.Timestamp(binary.BigEndian.Uint64(v.Key[len(v.Key)-dueSize:])))
		}
		if after = page.Next; after == nil {
			return due, nil
		}
	}
}

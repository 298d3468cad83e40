package control

import (
	"context"

	"github.com/quirelog/quire/internal/consensus"
	"github.com/quirelog/quire/status"
)

// readBatch is one ReadIndex request, shared by all Barrier calls that arrived while the previous request for
// the group was in flight.
type look struct {
	number uint64
	err    error
	done   chan struct{}
}

// end wakes the batch's waiters with err. It is a no-op on a nil batch.
func (l *look) end(err error) {
	if l != nil {
		l.err = err
		close(l.done)
	}
}

// Barrier waits until the local state machine has applied everything that any member acknowledged before the
// call, so that a subsequent local read is linearizable. A store that is the only member returns immediately.
// If no leader responds before ctx is done, the error has code status.Unavailable.
func (d *Driver) Barrier(ctx context.Context, id consensus.GroupID) error {
	l, first := d.board.join(id)
	if l == nil {
		return nil
	}
	if first && !d.inbox.post(func() { d.look(id) }) {
		d.board.take(id).end(errClosed)
	}
	select {
	case <-l.done:
		return l.err
	case <-ctx.Done():
		return status.New(status.Unavailable, "%s: no leader said in time what is committed: %w", id, ctx.Err())
	}
}

// joinRead returns the group's pending read batch, creating it if necessary; first reports whether it did. It
// returns nil if this store is the only member and needs no ReadIndex.
func (b *board) join(id consensus.GroupID) (l *look, first bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.standings[id].alone {
		return nil, false
	}
	if l = b.next[id]; l == nil {
		l, first = &look{done: make(chan struct{})}, true
		b.next[id] = l
	}
	return l, first
}

// takePendingRead removes and returns the group's pending read batch, or nil. Later callers join a new batch.
func (b *board) take(id consensus.GroupID) *look {
	b.mu.Lock()
	defer b.mu.Unlock()
	l := b.next[id]
	delete(b.next, id)
	return l
}

// startRead starts the group's pending read batch, unless another is in flight. If this store is not yet a
// member of the group, the batch stays pending until it is.
func (d *Driver) look(id consensus.GroupID) {
	p := d.replicas[id]
	switch {
	case d.err != nil:
		d.board.take(id).end(d.err)
	case p != nil && p.look == nil:
		if p.look = d.board.take(id); p.look != nil {
			d.looks++
			p.look.number = d.looks
			d.ask(p)
		}
	}
}

// sendReadIndex requests the read index for the batch in flight. Repeating the request is safe, because any
// response was computed after the batch started.
func (d *Driver) ask(p *replica) {
	if p.look != nil {
		// An error means that no leader is known. The next tick retries, as it does for a lost request or
		// response.
		_ = d.host.ReadIndex(p.id, p.look.number)
	}
}

// onReadIndex completes the read batch that r responds to and starts the next one.
func (d *Driver) looked(r consensus.Read) {
	p := d.replicas[r.Group]
	if p == nil || p.look == nil || r.Err != nil || r.ID != p.look.number {
		return
	}
	if p.meta.Index < r.Index {
		return // a snapshot covering the index is still being written; the next tick retries
	}
	p.look.end(nil)
	p.look = nil
	d.look(p.id)
}

// failReads fails all in-flight and pending read batches with err.
func (d *Driver) endLooks(err error) {
	for _, p := range d.replicas {
		p.look.end(err)
		p.look = nil
	}
	d.board.endLooks(err)
}

func (b *board) endLooks(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, l := range b.next {
		l.end(err)
	}
	clear(b.next)
}

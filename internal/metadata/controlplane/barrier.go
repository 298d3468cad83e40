package controlplane

import (
	"context"

	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/status"
)

// readBatch is one ReadIndex request, shared by all Barrier calls that arrived while the previous request for
// the group was in flight.
type readBatch struct {
	number uint64
	err    error
	done   chan struct{}
}

// end wakes the batch's waiters with err. It is a no-op on a nil batch.
func (l *readBatch) end(err error) {
	if l != nil {
		l.err = err
		close(l.done)
	}
}

// Barrier waits until the local state machine has applied everything that any member acknowledged before the
// call, so that a subsequent local read is linearizable. A store that is the only member returns immediately.
// If no leader responds before ctx is done, the error has code status.Unavailable.
func (d *Driver) Barrier(ctx context.Context, id multiraft.GroupID) error {
	l, first := d.board.joinRead(id)
	if l == nil {
		return nil
	}
	if first && !d.inbox.post(func() { d.startRead(id) }) {
		d.board.takePendingRead(id).end(errClosed)
	}
	select {
	case <-l.done:
		return l.err
	case <-ctx.Done():
		return status.New(status.Unavailable, "%s: timed out waiting for a leader to confirm the commit index: %w", id, ctx.Err())
	}
}

// joinRead returns the group's next ReadIndex request, which concurrent Barrier calls share. It creates the
// request if necessary and reports whether it did. It returns nil if this store is the only member and needs no
// ReadIndex.
func (b *statusBoard) joinRead(id multiraft.GroupID) (l *readBatch, first bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.statuses[id].alone {
		return nil, false
	}
	if l = b.pendingReads[id]; l == nil {
		l, first = &readBatch{done: make(chan struct{})}, true
		b.pendingReads[id] = l
	}
	return l, first
}

// takePendingRead removes and returns the group's unsent ReadIndex request, or nil. Later Barrier calls share a
// new request.
func (b *statusBoard) takePendingRead(id multiraft.GroupID) *readBatch {
	b.mu.Lock()
	defer b.mu.Unlock()
	l := b.pendingReads[id]
	delete(b.pendingReads, id)
	return l
}

// startRead sends the ReadIndex request that the group's waiting Barrier calls share, unless another is in
// flight. If this store is not yet a member of the group, the request waits until it is.
func (d *Driver) startRead(id multiraft.GroupID) {
	p := d.replicas[id]
	switch {
	case d.err != nil:
		d.board.takePendingRead(id).end(d.err)
	case p != nil && p.read == nil:
		if p.read = d.board.takePendingRead(id); p.read != nil {
			d.readBatches++
			p.read.number = d.readBatches
			d.sendReadIndex(p)
		}
	}
}

// sendReadIndex sends or resends the group's current ReadIndex request. Resending is safe, because any response
// was computed after all the waiting Barrier calls began.
func (d *Driver) sendReadIndex(p *replica) {
	if p.read != nil {
		// An error means that no leader is known. The next tick retries, as it does for a lost request or
		// response.
		_ = d.host.ReadIndex(p.id, p.read.number)
	}
}

// onReadIndex handles the response to a ReadIndex request. It wakes the Barrier calls that waited for it and
// sends the next request.
func (d *Driver) onReadIndex(r multiraft.Read) {
	p := d.replicas[r.Group]
	if p == nil || p.read == nil || r.Err != nil || r.ID != p.read.number {
		return
	}
	if p.meta.Index < r.Index {
		return // a snapshot covering the index is still being written; the next tick retries
	}
	p.read.end(nil)
	p.read = nil
	d.startRead(p.id)
}

// failReads fails all Barrier calls that are waiting for a ReadIndex response.
func (d *Driver) failReads(err error) {
	for _, p := range d.replicas {
		p.read.end(err)
		p.read = nil
	}
	d.board.failReads(err)
}

func (b *statusBoard) failReads(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, l := range b.pendingReads {
		l.end(err)
	}
	clear(b.pendingReads)
}

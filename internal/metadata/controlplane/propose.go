package controlplane

import (
	"context"
	"errors"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/status"
)

// maxQueue limits the proposals per group that wait for the host to accept them.
const maxQueue = 65_536

// proposal is a pending command or membership change.
type proposal struct {
	token  multiraft.Token
	data   []byte
	change *multiraft.Change

	answer any
	err    error
	done   chan struct{}
}

// Propose commits a command in a group that this store leads and returns the local state machine's result. A
// command whose token has already been applied fails with ErrRepeated. After an error with code status.Unknown
// or status.StoreFailed the command may still be applied; after any other error it is not. A status.Unavailable
// error may wrap a *multiraft.NotLeaderError.
func (d *Driver) Propose(id multiraft.GroupID, token multiraft.Token, command []byte) (any, error) {
	return d.propose(context.Background(), id, &proposal{token: token, data: command})
}

// ChangeMembers proposes a membership change and waits for its outcome; see multiraft.Host.
func (d *Driver) ChangeMembers(id multiraft.GroupID, c multiraft.Change) error {
	return d.changeMembers(context.Background(), id, c)
}

func (d *Driver) changeMembers(ctx context.Context, id multiraft.GroupID, c multiraft.Change) error {
	_, err := d.propose(ctx, id, &proposal{token: multiraft.Token(ident.NewIncarnation()), change: &c})
	return err
}

func (d *Driver) propose(ctx context.Context, id multiraft.GroupID, p *proposal) (any, error) {
	p.done = make(chan struct{})
	if !d.inbox.post(func() { d.enqueue(id, p) }) {
		return nil, errClosed
	}
	select {
	case <-p.done:
	case <-ctx.Done():
		d.inbox.post(func() { d.withdraw(id, p, ctx.Err()) })
		<-p.done
	}
	return p.answer, p.err
}

// withdraw fails a proposal whose context is done, unless it has already completed.
func (d *Driver) withdraw(id multiraft.GroupID, p *proposal, why error) {
	r := d.replicas[id]
	if r == nil {
		return // dropping the group already failed its proposals
	}
	if i := slices.Index(r.queue, p); i >= 0 {
		r.queue = slices.Delete(r.queue, i, i+1)
		p.err = status.New(status.Unavailable, "%s: the command was not accepted in time: %w", id, why)
		close(p.done)
	}
	if i := slices.Index(r.waiting[p.token], p); i >= 0 {
		r.waiting[p.token] = slices.Delete(r.waiting[p.token], i, i+1)
		p.err = status.New(status.Unknown, "%s: the command was not committed in time: %w", id, why)
		close(p.done)
	}
}

func (d *Driver) enqueue(id multiraft.GroupID, p *proposal) {
	r := d.replicas[id]
	switch {
	case d.err != nil:
		p.err = d.err
	case d.closing:
		p.err = errClosed
	case r == nil:
		p.err = status.New(status.Unavailable, "%s is not hosted on this store", id)
	case len(r.queue) >= maxQueue:
		p.err = status.New(status.Overloaded, "%s: the command queue is full: %d queued, limit is %d", id, len(r.queue), maxQueue)
	default:
		r.queue = append(r.queue, p)
		return
	}
	close(p.done)
}

// submitQueued submits a group's queued proposals until the host accepts no more.
func (d *Driver) submitQueued(r *replica) {
	for len(r.queue) > 0 {
		p := r.queue[0]
		err := d.submit(r, p)
		var other *multiraft.NotLeaderError
		switch {
		case status.CodeOf(err) == status.Overloaded:
			return // retried when in-flight proposals complete
		case errors.As(err, &other) && r.alone():
			// Keep the proposal queued: the only member becomes leader as soon as its vote is durable.
			if !r.campaigned {
				r.campaigned = true
				d.must(d.host.Campaign(r.id))
			}
			return
		}
		r.queue[0] = nil
		r.queue = r.queue[1:]
		if err != nil {
			p.err = err
			close(p.done)
			continue
		}
		r.waiting[p.token] = append(r.waiting[p.token], p)
	}
	r.queue = nil
}

func (d *Driver) submit(r *replica, p *proposal) error {
	if p.change != nil {
		return d.host.ChangeMembers(r.id, p.token, *p.change)
	}
	return d.host.Propose(r.id, p.token, p.data)
}

// Receive handles a frame from another store and takes ownership of it. The caller must have authenticated the
// sender. It returns an error if the frame is malformed or misaddressed, and silently drops the frame if the
// inbox is full.
func (d *Driver) Receive(from ident.StoreID, frame []byte) error {
	m, err := multiraft.DecodeMessage(frame)
	if err != nil {
		return err
	}
	if m.From != from || m.To != d.cfg.Host.Store || from == m.To {
		return status.New(status.ProtocolViolation, "store %s sent a misaddressed frame (from %s, to %s) to store %s", from, m.From, m.To, d.cfg.Host.Store)
	}
	d.inbox.postFrame(len(frame), func() {
		if d.err == nil {
			d.must(d.host.Step(m))
		}
	})
	return nil
}

package sim

import (
	"bytes"
	"errors"
	"time"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/reading/keytable"
	"github.com/quirelog/quire/status"
)

const millisecond = time.Millisecond

// request is one append of a client: a batch, or a change of a key.
type request struct {
	id     uint64
	batch  []byte
	write  *leader.KeyWrite
	answer func(reply)
}

// code says what became of an append.
type code uint8

const (
	appended  code = iota
	repeated       // all of it was there already
	refused        // nothing was appended; try again
	unknown        // perhaps it was, or will be
	moved          // its producer has to cut it
	order          // something before it is missing
	partial        // some of it is there already
	fencedOff      // there is a newer session
	unmet          // a condition does not hold
)

func (c code) String() string {
	return [...]string{"appended", "repeated", "refused", "unknown", "moved", "out of order", "partly there", "fenced", "unmet"}[c]
}

// reply is the answer to an append, as its client understands it.
type reply struct {
	code  code
	known []uint64 // partial: the sequences that are there or settled
	// version is that of the key: the new one, or the one which a condition has met. sum is
	// that of a counter.
	version keytable.Version
	sum     int64
}

func replyOf(res leader.Result, err error) reply {
	r := reply{version: res.Version, sum: res.Sum}
	switch code := status.CodeOf(err); {
	case err == nil && res.Repeated:
		r.code = repeated
	case err == nil:
	case code == status.PartialDuplicate:
		r.code, r.known = partial, leader.AsRefusal(err).Appended
	case code == status.RangeMoved:
		r.code = moved
	case code == status.OutOfOrder:
		r.code = order
	case code == status.ProducerFenced:
		r.code = fencedOff
	case code == status.ConditionFailed:
		r.code = unmet
	case status.Lookup(code).Outcome == status.No:
		r.code = refused
	default:
		r.code = unknown
	}
	return r
}

// accept makes an append of what a client or another node has sent.
func (n *node) accept(b []byte, w *leader.KeyWrite, done func(leader.Result, error)) leader.Append {
	if w != nil {
		return w.Append(n.Clock(), done)
	}
	a, err := leader.Accept(n.seen, len(n.routes.Ranges()) > 1, bytes.Clone(b), n.Clock(), done)
	n.s.Must(err)
	return a
}

// produce takes an append of a client.
func (n *node) produce(q *request) {
	if n.seen == nil {
		q.answer(reply{code: refused})
		return
	}
	n.append(n.accept(q.batch, q.write, func(res leader.Result, err error) {
		n.s.Logf("n%d: request %d is answered with %+v, %v", n.Number, q.id, res, err)
		q.answer(replyOf(res, err))
	}))
}

// append hands an append to the ranges that have its keys.
func (n *node) append(a leader.Append) {
	parts, err := n.routes.Route(&a, n.s.Rand.Uint64()>>1)
	if err != nil {
		n.refuse(&a, err)
		return
	}
	for i := range parts {
		p := n.part(n.routes.Ranges()[parts[i].To].ID)
		n.took(p, &parts[i].Append, p.lead().Append(parts[i].Append))
	}
}

// took looks after an append that a range has not taken.
func (n *node) took(p *part, a *leader.Append, err error) {
	switch {
	case errors.Is(err, leader.ErrMoved):
		n.Soon(0, func() { n.append(*a) })
	case err != nil:
		n.refuse(a, err)
	}
}

func (n *node) refuse(a *leader.Append, err error) {
	refused := leader.Refuse(a, err)
	n.conclude(nil, &refused)
}

// conclude answers an append, which a range has made unless it was refused before.
func (n *node) conclude(p *part, a *leader.Answer) {
	version := a.Result.Version // of a refusal as well
	res, err, due := a.Conclude()
	if err == nil && due && !res.Repeated && !a.Own && p != nil {
		n.s.oracle.acknowledged(p, a.Batch)
	}
	if res.Version = version; due {
		a.Done(res, err)
	}
}

// again has an append wait for a leader once more.
func (p *part) again(a leader.Append) { p.n.took(p, &a, p.lead().Wait(a)) }

// forward hands an append to the node that leads its range. The connection may break before the
// answer comes.
func (p *part) forward(to ident.StoreID, a leader.Append) {
	n, s, o := p.n, p.n.s, p.n.s.nodeOf(to)
	over := false
	answered := func(res leader.Result, err error) {
		if !over {
			over = true
			p.forwarded(a, res, err)
		}
	}
	if !n.Reaches(o.Machine) || o.Lost {
		n.Soon(leader.Retry, func() { answered(leader.Result{}, leader.ErrNoLeader) }) // there is no connection
		return
	}
	raw, write := bytes.Clone(a.Batch), sent(a.Write)
	n.Call(o.Machine, func(answer func(func())) {
		o.serve(p.id, raw, write, func(res leader.Result, err error) {
			answer(func() { answered(res, err) })
		})
	})
	n.Soon(s.Between(time.Second, leader.Patience+time.Second), func() {
		answered(leader.Result{}, status.New(status.Unknown, "the connection is broken"))
	})
}

// sent is a change as a message has it, which may outlive its append.
func sent(w *leader.KeyWrite) *leader.KeyWrite {
	if w == nil {
		return nil
	}
	if w = new(*w); w.Number != nil {
		w.Number = new(*w.Number)
	}
	return w
}

// serve appends for another node.
func (n *node) serve(id ident.RangeID, raw []byte, w *leader.KeyWrite, done func(leader.Result, error)) {
	if cr := n.present(id); n.seen == nil || cr == nil || cr.Open == nil {
		done(leader.Result{}, leader.ErrNotLeader)
		return
	}
	a := n.accept(raw, w, done)
	if err := n.part(id).lead().Take(a); err != nil {
		n.refuse(&a, err)
	}
}

// forwarded takes the answer of another node. What had no effect there waits for the next leader,
// and so does what would be recognized if it had.
func (p *part) forwarded(a leader.Append, res leader.Result, err error) {
	code := status.CodeOf(err)
	if code == status.Unavailable || code == status.Unknown && a.Producer() != nil {
		a.Doubtful = a.Doubtful || code == status.Unknown
		p.again(a)
		return
	}
	p.n.conclude(nil, &leader.Answer{Append: a, Result: res, Err: err})
}

package sim

import (
	"bytes"
	"errors"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

const millisecond = time.Millisecond

// request is a client's append: either a batch or a write to one key.
type request struct {
	id     uint64
	batch  []byte
	write  *leader.KeyWrite
	answer func(reply)
}

// code is the outcome of an append.
type code uint8

const (
	appended  code = iota
	repeated       // the whole batch is a duplicate
	refused        // nothing was appended; safe to retry
	unknown        // ambiguous: it may have been appended, or may be later
	moved          // the ranges changed; the producer must split the batch
	order          // an earlier sequence number is missing
	partial        // part of the batch is a duplicate
	fencedOff      // a newer session exists
	unmet          // the write's condition failed
)

func (c code) String() string {
	return [...]string{"appended", "repeated", "refused", "unknown", "moved", "out of order", "partly there", "fenced", "unmet"}[c]
}

// reply is the client's view of the response to an append.
type reply struct {
	code  code
	known []uint64 // for a partly duplicate batch: the sequence numbers that need not be sent again
	// version is the key's new version, or its current version if the condition failed. sum is the counter's
	// value.
	version keyindex.Version
	sum     int64
}

func replyOf(res leader.Result, err error) reply {
	r := reply{version: res.Version, sum: res.Sum}
	switch code := status.CodeOf(err); {
	case err == nil && res.Duplicate:
		r.code = repeated
	case err == nil:
	case code == status.PartialDuplicate:
		r.code, r.known = partial, leader.AsRejection(err).Appended
	case code == status.RangeMoved:
		r.code = moved
	case code == status.OutOfOrder:
		r.code = order
	case code == status.ProducerFenced:
		r.code = fencedOff
	case code == status.ConditionFailed:
		r.code = unmet
	case status.Lookup(code).Outcome == status.NotApplied:
		r.code = refused
	default:
		r.code = unknown
	}
	return r
}

// accept validates a batch or key write from a client or another node and converts it to a leader.Append.
func (n *node) accept(b []byte, w *leader.KeyWrite, done func(leader.Result, error)) leader.Append {
	if w != nil {
		return w.Append(n.Clock(), done)
	}
	a, err := leader.Accept(n.seen, len(n.routes.Ranges()) > 1, bytes.Clone(b), n.Clock(), done)
	n.s.Must(err)
	return a
}

// produce handles a client's append request.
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

// append routes an append request to the ranges that own its keys.
func (n *node) append(a leader.Append) {
	parts, err := n.routes.Route(&a, n.s.Rand.Uint64()>>1)
	if err != nil {
		n.refuse(&a, err)
		return
	}
	for i := range parts {
		p := n.driver(n.routes.Ranges()[parts[i].To].ID)
		n.handleSubmitError(p, &parts[i].Append, p.lead().Append(parts[i].Append))
	}
}

// handleSubmitError handles the result of submitting an append to a range. It reroutes the append if the range
// has moved, and rejects it on any other error.
func (n *node) handleSubmitError(p *rangeDriver, a *leader.Append, err error) {
	switch {
	case errors.Is(err, leader.ErrMoved):
		n.InputAfter(0, func() { n.append(*a) })
	case err != nil:
		n.refuse(a, err)
	}
}

func (n *node) refuse(a *leader.Append, err error) {
	refused := leader.Reject(a, err)
	n.complete(nil, &refused)
}

// complete delivers the result of an append and reports new acknowledgements to the oracle. p is the local
// range that produced the result, or nil if there is none.
func (n *node) complete(p *rangeDriver, a *leader.Completion) {
	res, err, due := a.Finish()
	if err == nil && due && !res.Duplicate && !a.Internal && p != nil && a.Batch != nil {
		n.s.oracle.checkAck(p, a.Batch)
	}
	if a.Single && len(a.Result.Keys) > 0 {
		res.Version = a.Result.Keys[0].Version // rejections carry a version too
	}
	if due {
		a.Done(res, err)
	}
}

// requeue queues an append until its range has a leader again.
func (p *rangeDriver) requeue(a leader.Append) {
	p.n.handleSubmitError(p, &a, p.lead().QueueForRetry(a))
}

// forward sends an append to the node that leads its range. If no response arrives in time, the connection
// counts as broken and the outcome is unknown.
func (p *rangeDriver) forward(to ident.StoreID, a leader.Append) {
	n, s, o := p.n, p.n.s, p.n.s.nodeOf(to)
	over := false
	answered := func(res leader.Result, err error) {
		if !over {
			over = true
			p.onForwardResponse(a, res, err)
		}
	}
	if !n.Reaches(o.Machine) || o.Lost {
		n.InputAfter(leader.RetryInterval, func() { answered(leader.Result{}, leader.ErrNoLeader) }) // no connection
		return
	}
	raw, ops := bytes.Clone(a.Batch), leader.CloneOps(a.Ops) // the message may outlive the append
	if number := a.Producer(); len(ops) > 0 && number != nil {
		ops[0].Number = new(*number)
	}
	if a.Delivery != nil {
		raw = a.Delivery.Encode()
	}
	n.Call(o.Machine, func(answer func(func())) {
		o.serve(p.id, raw, ops, a.Delivery != nil, func(res leader.Result, err error) {
			answer(func() { answered(res, err) })
		})
	})
	n.InputAfter(s.Between(time.Second, leader.AppendTimeout+time.Second), func() {
		answered(leader.Result{}, status.New(status.Unknown, "the connection is broken"))
	})
}

// serve handles an append forwarded by another node.
func (n *node) serve(id ident.RangeID, raw []byte, ops []leader.KeyWrite, isDelivery bool, done func(leader.Result, error)) {
	if cr := n.catalogRange(id); n.seen == nil || cr == nil || cr.Open == nil {
		done(leader.Result{}, leader.ErrNotLeader)
		return
	}
	if isDelivery {
		n.driver(id).serveDelivery(raw, done)
		return
	}
	var a leader.Append
	if len(ops) > 0 {
		ops = leader.CloneOps(ops)
		a = leader.KeyAppendOf(ops, ops[0].Number, n.Clock(), done)
	} else {
		a = n.accept(raw, nil, done)
	}
	if err := n.driver(id).lead().AppendForwarded(a); err != nil {
		n.refuse(&a, err)
	}
}

// onForwardResponse handles the response to a forwarded append. The append is requeued for the next leader if
// it had no effect, or if its outcome is unknown but a retry would be deduplicated.
func (p *rangeDriver) onForwardResponse(a leader.Append, res leader.Result, err error) {
	code := status.CodeOf(err)
	if code == status.Unavailable || code == status.Unknown && a.Producer() != nil {
		a.Ambiguous = a.Ambiguous || code == status.Unknown
		p.requeue(a)
		return
	}
	p.n.complete(nil, &leader.Completion{Append: a, Result: res, Err: err})
}

package leader

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/ident"
)

// pending is an append that the log has and whose fate is open, or an answer that rests on the
// appends before it (I13).
type pending struct {
	// token is that of an append, and rises. Zero is an answer.
	token uint64
	end   ident.Offset // behind the append
	a     Append       // nothing of what the broker appends by itself
	at    ident.Timestamp
	res   Result
	err   error
}

// pendings are in the order in which they were handed in. The first is an append.
type pendings []pending

// take gives the append of a token, which is the first one left, and the answers that
// rest on nothing behind it.
func (f *pendings) take(token uint64) (x pending, resting []pending, ok bool) {
	list := *f
	if len(list) == 0 || list[0].token != token {
		return x, nil, false
	}
	n := 1
	for n < len(list) && list[n].token == 0 {
		n++
	}
	x = list[0]
	if n > 1 {
		resting = slices.Clone(list[1:n])
	}
	clear(list[:n])
	*f = list[n:]
	return x, resting, true
}

// addPending appends to r.pending, in the same memory again whenever all was taken.
func (r *Range) addPending(p *pending) {
	if len(r.pending) == 0 {
		r.pending = r.pendingRoom
	}
	grows := len(r.pending) == cap(r.pending)
	if r.pending = append(r.pending, *p); grows {
		r.pendingRoom = r.pending[:0]
	}
}

// idleExpiryInterval is how often an idle range releases the message IDs that have expired.
const idleExpiryInterval = time.Minute

// Shrink releases memory that an idle range does not need. If the range still holds message IDs or uploads,
// it returns the time at which to call it again, and otherwise zero.
func (r *Range) Shrink() (again ident.Timestamp) {
	if len(r.pending) == 0 {
		r.pending, r.pendingRoom = nil, nil
	}
	if !r.open {
		return 0
	}
	r.updatePolicy()
	if !r.producers.Expire(r.now()) {
		return 0
	}
	return r.now() + ident.Timestamp(idleExpiryInterval.Microseconds())
}

// rest answers an append that the log does not get, when what it rests on is committed. With a
// rule that is not kept it is told at once.
func (r *Range) rest(p pending, unless rule) {
	if len(r.pending) == 0 || r.breaks(unless) {
		r.settle(&p, p.err)
		return
	}
	r.addPending(&p)
}

// OnceCommitted calls done when all that the log has now is committed, or not known to be.
func (r *Range) OnceCommitted(done func(error)) {
	r.rest(pending{a: r.own(done)}, ruleNone)
}

// own is what waits for something that the broker appends by itself.
func (r *Range) own(done func(error)) Append {
	return Append{Own: true, Began: r.cfg.World.Elapsed(), Done: func(_ Result, err error) { done(err) }}
}

// answerEarly answers what this store has by itself, in a topic that wants no more. The
// log goes on bringing it to the others, and may lose it.
func (r *Range) answerEarly() {
	own := r.log.Own()
	for i := range r.pending {
		p := &r.pending[i]
		if p.token != 0 && p.end > own {
			return
		}
		if p.a.Done != nil && !p.a.told {
			early := *p
			// The range may need the memory of the append yet, so what rests on that is decided now.
			early.a.numbered, early.a.Write, early.a.Doubtful = nil, nil, false
			r.settle(&early, p.a.truly(p.err))
			p.a.told = true
		}
	}
}

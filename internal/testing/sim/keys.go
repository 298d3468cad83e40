package sim

import (
	"errors"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/testing/sim/keyhistory"
)

// refusedByLog reports whether err means that the log currently accepts no appends.
func refusedByLog(err error) bool {
	return errors.Is(err, quorum.ErrFrozen) || errors.Is(err, quorum.ErrNotLeader) || errors.Is(err, quorum.ErrOverloaded) ||
		errors.Is(err, quorum.ErrDiskFull) || errors.Is(err, quorum.ErrFailed)
}

// failIfRulesIntact fails the run on a non-nil err, unless the run has a rule disabled.
func (s *sim) failIfRulesIntact(err error) {
	if err != nil && s.rulesIntact() {
		s.Fail("K: %v", err)
	}
}

// lookup is a client's request to read a key, while it is in flight.
type lookup struct {
	key    string
	until  quorum.Instant // deadline in true time
	answer func(keyhistory.Answer)
}

// get serves a key lookup locally or forwards it to the leader of the key's range, and retries until the
// deadline.
func (n *node) get(q *lookup) {
	t := n.topic()
	if t == nil || n.s.Now > q.until {
		return
	}
	cr := t.Route(keyspace.PositionOf([]byte(q.key)))
	switch to := leader.StoreFor(cr, n.alive); to {
	case n.store:
		if !n.driver(cr.ID).get(q) {
			n.InputAfter(leader.RetryInterval, func() { n.get(q) })
		}
	case ident.StoreID{}:
	default:
		o := n.s.nodeOf(to)
		n.SendOnce(o.Machine, func() {
			if o.catalogRange(cr.ID) == nil || !o.driver(cr.ID).get(q) {
				o.SendOnce(n.Machine, func() { n.InputAfter(leader.RetryInterval, func() { n.get(q) }) })
			}
		})
	}
}

// get serves a key lookup from a range that this process leads. It returns false if the caller should retry. To
// be linearizable, it reads the key first and then confirms leadership with the lease or a quorum (R9).
func (p *rangeDriver) get(q *lookup) bool {
	n := p.n
	if p.Keys() == nil || p.Ended() != nil || p.core.State() != quorum.Serving {
		p.lead().DispatchQueued()
		return false
	}
	f := p.FindKey([]byte(q.key), keyindex.Version{})
	if f.Tick {
		_ = p.lead().Tick(func(error) {})
		return false
	}
	a := keyhistory.Answer{Found: f.Found, Version: f.Version, Sum: f.Sum}
	switch p.CheckRead(false) {
	case leader.Linearizable:
		n.s.oracle.checkNotTrimmed(p, []byte(q.key), &f)
		q.answer(a)
		return true
	case leader.NotLeading:
		return false
	}
	id := n.s.Unique()
	if p.step().ReadQuorum(n.Clock(), id) != nil {
		return false
	}
	p.read[id] = func(r quorum.Read) {
		if r.OK {
			q.answer(a)
		}
	}
	return true
}

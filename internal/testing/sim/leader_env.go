package sim

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/status"
)

// replication adapts a rangeDriver's quorum state machine to the log interface that the leader uses.
type replication struct{ p *rangeDriver }

func (l replication) State() quorum.State    { return l.p.core.State() }
func (l replication) Epoch() ident.Epoch     { return l.p.core.Epoch() }
func (l replication) Tail() quorum.Tail      { return l.p.core.Tail() }
func (l replication) LocalEnd() ident.Offset { return l.p.core.LocalEnd() }
func (l replication) Leased() bool           { return l.p.core.Leased(l.p.n.Clock()) }
func (l replication) Roll() error            { return l.p.step().Roll(l.p.n.Clock()) }
func (l replication) Regrant() error         { return l.p.step().Regrant(l.p.n.Clock()) }
func (l replication) TransferLeadership(to catalog.Owner) error {
	return l.p.step().TransferLeadership(l.p.n.Clock(), to)
}
func (l replication) End() error { return l.p.step().End(l.p.n.Clock()) }
func (l replication) Cancel()    { l.p.step().Cancel(l.p.n.Clock()) }
func (l replication) Resign()    { l.p.step().Resign(l.p.n.Clock()) }

func (l replication) Committed() (catalog.OpenSegment, quorum.Tail, bool) {
	return l.p.core.Committed()
}

func (l replication) Append(at ident.Timestamp, token uint64, b []byte) error {
	return l.p.step().Append(l.p.n.Clock(), at, token, b)
}

func (l replication) AcquireLeadership(v quorum.View) error {
	l.p.n.s.counts.Claims++
	l.p.n.s.Logf("n%d: claims %v after epoch %d of n%d", l.p.n.Number, l.p.id, v.Range.Epoch, v.Range.Owner.Store[0]-1)
	return l.p.step().AcquireLeadership(l.p.n.Clock(), v)
}

// leaderEnv implements the environment interface of package leader for a simulated process.
type leaderEnv struct{ p *rangeDriver }

func (w leaderEnv) Topic() *catalog.Topic {
	if w.p.n.seen != nil {
		return w.p.n.seen
	}
	return w.p.n.topic()
}
func (w leaderEnv) Present() *catalog.Range       { return w.p.n.catalogRange(w.p.id) }
func (w leaderEnv) Now() ident.Timestamp          { return w.p.n.WallClock() }
func (w leaderEnv) Elapsed() quorum.Instant       { return w.p.n.Clock() }
func (w leaderEnv) Alive(id ident.StoreID) bool   { return w.p.n.alive(id) }
func (w leaderEnv) RoomForKeys() error            { return nil }
func (w leaderEnv) Outdated(ident.SegmentID) bool { return false }
func (w leaderEnv) Level() int                    { return catalog.Level }
func (w leaderEnv) Refusal() error                { return nil }
func (w leaderEnv) Limit(string)                  {}

// Room checks for disk space. It usually rejects a write to a full disk up front, but sometimes lets the write
// through, to exercise the log's handling of a failed write.
func (w leaderEnv) Room(int) error {
	if w.p.n.Disk.Full && !w.p.HasLiveReplica() && w.p.n.s.Rand.IntN(8) > 0 {
		return status.New(status.DiskFull, "the disk is full")
	}
	return nil
}

func (w leaderEnv) Failure() error { return status.New(status.StoreFailed, "the store has failed") }

// Fault fails the run on an internal error in the leader, unless the run has deliberately disabled a protocol
// rule.
func (w leaderEnv) Fault(what string, err error) {
	if w.p.n.s.rulesIntact() {
		w.p.n.s.Fail("n%d: %v: %s: %v", w.p.n.Number, w.p.id, what, err)
	}
}

// startWork starts the asynchronous work that the leader has requested.
func (p *rangeDriver) startWork(w *leader.Work) {
	n, s := p.n, p.n.s
	if w.Recover != 0 {
		n.InputAfter(s.Between(0, 4*millisecond), func() { p.recover(w.Recover) })
	}
	if w.ProbeControlPlane {
		n.control.Sync(n.s.name, func(ok bool) { p.lead().OnControlPlaneProbe(ok) })
	}
	if w.Refresh {
		n.seen = nil
	}
	if w.Retry && !p.retrying {
		p.retrying = true
		n.InputAfter(leader.RetryInterval, func() {
			p.retrying = false
			p.lead().OnRetryTimer(leader.AppendTimeout)
		})
	}
	if w.Yield {
		p.leave()
	}
	for _, f := range w.Forward {
		p.forward(f.To, f.Append)
	}
	for _, a := range w.Load {
		n.InputAfter(s.Between(0, 2*millisecond), func() { p.loadValues(a) })
	}
	for _, a := range w.Dropped {
		n.InputAfter(0, func() { p.requeue(a) })
	}
}

// recover rebuilds a new leader's producer state and key index from the log, and retries on failure.
func (p *rangeDriver) recover(epoch ident.Epoch) {
	x := p.Recovery(leaderEnv{p}.Topic(), segments{p.n}, nil)
	var known leader.RecoveredState
	var err error
	if known.Producers, err = x.Producers(); err == nil {
		known.Keys, _, err = p.follower.Promote(&x, nil)
	}
	if err != nil {
		p.n.s.Logf("n%d: cannot recover %v: %v", p.n.Number, p.id, err)
	}
	if !p.lead().Recovered(epoch, known, err) {
		p.n.InputAfter(100*millisecond, func() { p.recover(epoch) })
	}
}

// leave asks another live replica to take over a range that this process can no longer lead (R1).
func (p *rangeDriver) leave() {
	cr := p.n.catalogRange(p.id)
	if cr == nil || cr.Open == nil {
		return
	}
	for _, id := range cr.Open.Replicas {
		if !id.IsZero() && id != p.n.store && p.n.alive(id) {
			to := p.n.s.nodeOf(id)
			p.n.SendOnce(to.Machine, func() { to.acquireLeadership(p.id) })
			return
		}
	}
}

// acquireLeadership makes this process try to become the leader of a range.
func (n *node) acquireLeadership(id ident.RangeID) {
	if cr := n.catalogRange(id); cr != nil && cr.Open != nil && n.registered() {
		n.driver(id).lead().AcquireLeadership()
	}
}

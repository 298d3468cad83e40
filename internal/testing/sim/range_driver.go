package sim

import (
	"cmp"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/testing/sim/plane"
)

// rangeDriver connects one range's quorum and leader state machines to the simulated disk, network and clock of
// a process. In production, internal/replication/replica and internal/broker/topics do this.
type rangeDriver struct {
	*leader.Leader
	n     *node
	id    ident.RangeID
	core  *quorum.Range
	dirty bool
	read  map[uint64]func(quorum.Read)
	// known reports whether the range was in the local catalog when its leader state was created. Replication
	// messages can arrive before that.
	known bool

	follower   leader.Follower
	compaction *leader.Compaction
	retrying   bool
	tickedAt   quorum.Instant
}

func (n *node) driver(id ident.RangeID) *rangeDriver {
	if p := n.drivers[id]; p != nil {
		return p
	}
	p := &rangeDriver{n: n, id: id, read: map[uint64]func(quorum.Read){}}
	d := n.Disk.Of(id)
	cr := n.catalogRange(id)
	if cr != nil && cr.Open != nil {
		for i := range d.Replicas {
			if c := &d.Replicas[i]; c.Segment.ID == cr.Open.ID {
				c.Segment.Replicas, c.Segment.Writer = cr.Open.Replicas, cr.Owner
			}
		}
	}
	var err error
	p.core, err = quorum.New(n.Clock(), n.s.rangeConfig(id, n), d)
	n.s.Must(err)
	p.initLeader(cr)
	n.drivers[id] = p
	n.order = append(n.order, p)
	if cr != nil {
		p.observe(cr)
	}
	return p
}

// initLeader creates the leader state machine. It takes the key range from the range's catalog entry, which is
// nil if the range is not in the local catalog yet.
func (p *rangeDriver) initLeader(cr *catalog.Range) {
	p.known = cr != nil
	p.Leader = leader.New(p.n.s.leaderConfig(p, cr))
	p.Attach(replication{p})
}

// step returns the quorum state machine and marks the range dirty, so that the output of the caller's next call
// on it gets processed.
func (p *rangeDriver) step() *quorum.Range {
	if !p.dirty {
		p.dirty = true
		p.n.dirty = append(p.n.dirty, p)
	}
	return p.core
}

// lead returns the leader state machine and marks the range dirty, so that the output of the caller's next call
// on it gets processed.
func (p *rangeDriver) lead() *leader.Leader {
	p.step()
	if !p.known {
		p.initLeader(p.n.catalogRange(p.id))
	}
	return p.Leader
}

// observe tells the replication state machine which locally open segments the catalog has since sealed, and the
// range's first retained offset.
func (p *rangeDriver) observe(cr *catalog.Range) {
	for _, id := range slices.Clone(p.n.Disk.Open(p.id)) {
		i, ok := slices.BinarySearchFunc(cr.Segments, id, func(g catalog.SealedSegment, id ident.SegmentID) int {
			return cmp.Compare(g.ID, id)
		})
		if ok {
			p.step().Observe(p.n.Clock(), id, cr.Segments[i].Seal)
		}
	}
	p.core.Trimmed(cr.Start)
}

// process handles the output of both state machines until neither has any left.
func (p *rangeDriver) process() {
	for rounds := 0; ; rounds++ {
		if rounds > 1000 {
			p.n.s.Fail("n%d: %v never becomes idle", p.n.Number, p.id)
		}
		rd := p.core.Ready()
		p.n.s.oracle.checkRange(p)
		if !rd.Empty() {
			p.handleReady(&rd)
			continue
		}
		work, some := p.Work()
		answers := p.Completions()
		if !some && len(answers) == 0 {
			return
		}
		p.startWork(&work)
		for i := range answers {
			p.n.complete(p, &answers[i])
		}
	}
}

func (p *rangeDriver) handleReady(rd *quorum.Ready) {
	for i := range rd.Writes {
		p.write(rd.Writes[i])
	}
	for i := range rd.Messages {
		p.send(&rd.Messages[i])
	}
	for _, l := range rd.Loads {
		p.load(l)
	}
	if rd.Proposal.Serial != 0 {
		p.propose(rd.Proposal)
	}
	if rd.ReadCatalog {
		p.readCatalog()
	}
	for _, res := range rd.Results {
		p.OnAppendResult(res)
	}
	for _, r := range rd.Reads {
		if f := p.read[r.ID]; f != nil {
			delete(p.read, r.ID)
			f(r)
		}
	}
	if rd.Changed {
		p.n.s.Logf("n%d: %v is %v, epoch %d, why %d", p.n.Number, p.id, rd.State, p.core.Epoch(), rd.Reason)
		p.OnStateChange(rd.State, rd.Reason)
	}
	if rd.Challenged {
		p.OnHigherPromise()
	}
	if rd.QuorumLost {
		p.OnQuorumLost()
	}
}

func (p *rangeDriver) write(w quorum.Write) {
	n := p.n
	if w.Kind == quorum.WriteAppend {
		n.s.oracle.checkOffer(n, w.Segment.ID, w.Batch)
	}
	n.Disk.Write(p.id, &w, func(done quorum.WriteOutcome) {
		p.step().Stored(n.Clock(), w.Serial, done)
	})
}

func (p *rangeDriver) send(m *quorum.Message) {
	s, to := p.n.s, p.n.s.nodeOf(m.To)
	for _, b := range m.Batches {
		s.oracle.checkOffer(p.n, m.Segment.ID, b)
	}
	copied := *m
	p.n.Send(to.Machine, func() {
		m := copied
		s.Logf("n%d: gets %v of %v epoch %d from n%d: %v at %d, %d batches, commit %d, %v tail %d", to.Number, m.Kind, m.Range, m.Epoch,
			m.From[0]-1, m.Segment.ID, m.At, len(m.Batches), m.Commit, m.Rejection, m.Tail.End)
		to.driver(m.Range).step().Step(to.Clock(), &m)
	})
	if m.Kind == quorum.Fenced && m.Rejection == quorum.OK && !s.Calm && s.Chance(10) {
		// Crash the node right after it has promised to reject older epochs, to check that the promise was
		// durable.
		n, life := p.n, p.n.Life
		s.After(s.Between(0, 3*millisecond), func() {
			if n.Life == life {
				n.Crash("after a promise")
			}
		})
	}
}

// load reads batches from disk for sending to another replica.
func (p *rangeDriver) load(l quorum.Load) {
	var out [][]byte
	if g := p.n.Disk.Copy(l.Segment); g != nil && !g.Damaged {
		size := 0
		for _, b := range g.From(l.From) {
			if size += len(b.Bytes); len(out) > 0 && size > l.MaxBytes || b.Base < l.From {
				break
			}
			out = append(out, b.Bytes)
		}
	}
	p.n.InputAfter(p.n.s.Between(0, millisecond), func() { p.step().Loaded(p.n.Clock(), l.ID, out) })
}

// propose submits the catalog command that seals the open segment.
func (p *rangeDriver) propose(q quorum.Proposal) {
	n := p.n
	n.s.Logf("n%d: proposes %v of %v: epoch %d version %d %v end %d", n.Number, q.Kind, p.id, q.Epoch, q.Version, q.Open, q.Seal.End)
	if q.Kind == quorum.ProposeEnd {
		p.lead().OnEndProposal(q)
		return
	}
	t := n.topic()
	if t == nil {
		return
	}
	owner := n.owner()
	if !q.To.Process.IsZero() {
		owner = q.To
	}
	slots := n.place(t, p.id, q.Version, owner.Store)
	var cmd catalog.Command = catalog.Roll{
		Topic: t.ID, Range: p.id, Epoch: q.Epoch, Version: q.Version, Open: q.Open, Seal: q.Seal, Replicas: slots,
	}
	if q.Kind == quorum.ProposeGrant {
		cmd = catalog.Grant{
			Topic: t.ID, Range: p.id, Epoch: q.Epoch, Version: q.Version, Open: q.Open, Seal: q.Seal, Owner: owner, Replicas: slots,
		}
	}
	n.control.Propose(cmd, func(o plane.Outcome) { p.reportOutcome(q.Serial, o) })
}

// reportOutcome passes the outcome of a proposal to the quorum state machine.
func (p *rangeDriver) reportOutcome(serial uint64, o plane.Outcome) {
	out := quorum.Outcome{Serial: serial}
	cr := p.n.catalogRange(p.id)
	if o.Known && cr != nil {
		out.View = quorum.View{Range: cr}
		if out.Status = quorum.ProposalApplied; o.Err != nil {
			out.Status = quorum.ProposalRejected
		}
	}
	p.step().Outcome(p.n.Clock(), out)
}

// readCatalog reads the range from the catalog linearizably. If the read fails, the quorum state machine
// requests it again.
func (p *rangeDriver) readCatalog() {
	p.n.control.Sync(p.n.s.name, func(ok bool) {
		if cr := p.n.catalogRange(p.id); ok && cr != nil {
			p.step().OnCatalogRead(p.n.Clock(), quorum.View{Range: cr})
		}
	})
}

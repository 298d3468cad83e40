package sim

import (
	"math"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/testing/sim/plane"
)

// follow applies catalog changes to the local ranges. It reports seals and trims, passes producer and key state
// on to new child ranges, and moves queued appends from ended ranges to their children.
func (n *node) follow() {
	t := n.topic()
	if t == n.seen || t == nil {
		return
	}
	for _, p := range slices.Clone(n.order) {
		if cr, ok := t.Range(p.id); ok {
			p.observe(cr)
		} else {
			p.core.Trimmed(math.MaxInt64) // the range is no longer in the catalog
		}
	}
	routes := leader.RoutesOf(t)
	var begun []*rangeDriver
	for _, cr := range routes.Ranges() {
		if !slices.ContainsFunc(n.routes.Ranges(), func(was *catalog.Range) bool { return was.ID == cr.ID }) && n.inherit(t, cr) {
			begun = append(begun, n.driver(cr.ID))
		}
	}
	for _, p := range slices.Clone(n.order) {
		if cr, ok := t.Range(p.id); ok && !cr.Sealed() || p.Ended() != nil {
			continue
		}
		for _, a := range p.lead().Moved() {
			parts, err := routes.Route(&a, 0)
			if err != nil {
				n.refuse(&a, err)
				continue
			}
			for i := range parts {
				to := n.driver(routes.Ranges()[parts[i].To].ID)
				to.lead().QueueFromParent(parts[i].Append)
				begun = append(begun, to)
			}
		}
	}
	n.seen, n.routes = t, routes
	for _, p := range begun {
		p.lead().DispatchQueued()
	}
}

// inherit passes the local producer and key state of a range's parents on to that range.
func (n *node) inherit(t *catalog.Topic, cr *catalog.Range) bool {
	var known leader.Parents
	for _, id := range cr.Parents {
		parent, ok := t.Range(id)
		if p := n.drivers[id]; ok && p != nil {
			p.lead().ExportState(&known, parent)
		}
	}
	return n.driver(cr.ID).lead().Inherit(&known, cr)
}

// splitMergeJob is one attempt to split or merge ranges (R4, S1). The process acquires leadership of the
// ranges, freezes them and proposes the command. Once the outcome is known, queued appends continue in the new
// ranges or in the old ones.
type splitMergeJob struct {
	n         *node
	parts     []*rangeDriver
	at        ident.Position // split position
	until     quorum.Instant
	before    []*catalog.Range
	proposals []quorum.Proposal
	over      bool
}

// split starts splitting a range at a position.
func (n *node) split(id ident.RangeID, at ident.Position) { n.reshape(at, id) }

func (n *node) merge(left, right ident.RangeID) { n.reshape(0, left, right) }

func (n *node) reshape(at ident.Position, ids ...ident.RangeID) {
	if n.splitMergeJobs > 0 || !n.registered() {
		return
	}
	n.splitMergeJobs++
	e := &splitMergeJob{n: n, at: at, until: n.Clock().Add(4 * time.Second)}
	for _, id := range ids {
		e.parts = append(e.parts, n.driver(id))
	}
	e.awaitLeadership()
}

// awaitLeadership retries until this process leads all the ranges to be split or merged, and then pauses
// appends to them.
func (e *splitMergeJob) awaitLeadership() {
	ready := true
	for _, p := range e.parts {
		cr := e.n.catalogRange(p.id)
		if cr == nil || cr.Open == nil || p.Ended() != nil || e.n.Clock() >= e.until {
			e.finish()
			return
		}
		p.lead().AcquireLeadership()
		ready = ready && p.Serves()
	}
	if !ready {
		e.n.InputAfter(leader.RetryInterval, e.awaitLeadership)
		return
	}
	for _, p := range e.parts {
		e.before = append(e.before, e.n.catalogRange(p.id))
	}
	e.freeze()
	e.n.InputAfter(3*time.Second, e.abort)
}

func (e *splitMergeJob) finish() {
	if !e.over {
		e.over = true
		e.n.splitMergeJobs--
	}
}

// freeze pauses appends to the ranges one at a time, and then proposes the split or merge.
func (e *splitMergeJob) freeze() {
	i := len(e.proposals)
	if i == len(e.parts) {
		e.propose()
		return
	}
	p := e.parts[i]
	err := p.lead().Freeze(func(q quorum.Proposal) {
		e.proposals = append(e.proposals, q)
		if e.over {
			p.lead().Thaw()
			return
		}
		e.freeze()
	})
	if err != nil {
		e.abort()
	}
}

// abort cancels the split or merge and resumes appends to its ranges.
func (e *splitMergeJob) abort() {
	if e.over {
		return
	}
	e.finish()
	for _, p := range e.parts[:min(len(e.proposals)+1, len(e.parts))] {
		p.lead().Thaw()
	}
}

func (e *splitMergeJob) propose() {
	n := e.n
	e.finish()
	ends := make([]catalog.Ending, len(e.parts))
	for i, q := range e.proposals {
		ends[i] = catalog.Ending{Range: e.parts[i].id, Epoch: q.Epoch, Version: q.Version, Open: q.Open, Seal: q.Seal}
	}
	t, r := n.topic(), e.before[0]
	var cmd catalog.Command = catalog.Split{
		Topic: t.ID, Ending: ends[0], At: e.at,
		Below: n.place(t, r.ID, ends[0].Version, n.store), Above: n.place(t, r.ID, ends[0].Version+1, n.store),
	}
	if len(ends) == 2 {
		cmd = catalog.Merge{Topic: t.ID, Left: ends[0], Right: ends[1], Replicas: n.place(t, r.ID, ends[0].Version, n.store)}
	}
	n.control.Propose(cmd, func(o plane.Outcome) {
		for i, p := range e.parts {
			p.reportOutcome(e.proposals[i].Serial, o)
		}
	})
}

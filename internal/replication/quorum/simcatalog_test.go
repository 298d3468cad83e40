package quorum

import (
	"cmp"
	"iter"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// simCatalog is a catalog that never fails.
type simCatalog struct {
	sim   *sim
	state *catalog.State
	id    ident.TopicID
	count int                      // slots per segment
	gone  map[ident.SegmentID]bool // deleted segments
}

func newSimCatalog(s *sim, slots int) *simCatalog {
	c := &simCatalog{
		sim: s, state: catalog.New(), id: ident.TopicID{1}, count: slots, gone: map[ident.SegmentID]bool{},
	}
	n := s.nodes[0]
	n.life = 1 << 30 // the range's first owner is a process that has exited
	_, err := c.state.Apply(catalog.CreateTopic{
		ID: c.id, Name: catalog.Name{Tenant: catalog.DefaultTenant, Namespace: catalog.DefaultNamespace, Topic: "t"},
		Type: catalog.Log, Settings: catalog.DefaultSettings(), Created: 1, Owner: n.owner(),
		Replicas: c.place(n.store),
	})
	s.must(err)
	return c
}

func (c *simCatalog) topic() *catalog.Topic {
	t, _ := c.state.Topic(c.id)
	return t
}

// activeRange returns the range that receives the appends, which is always the one with the lowest keys.
func (c *simCatalog) activeRange() *catalog.Range { return c.topic().Route(0) }

// lineage returns the active range and its ancestors, oldest first.
func (c *simCatalog) lineage() []ident.RangeID {
	out := []ident.RangeID{c.activeRange().ID}
	for {
		r, _ := c.topic().Range(out[0])
		if len(r.Parents) == 0 {
			return out
		}
		out = slices.Insert(out, 0, r.Parents[0])
	}
}

// slots returns the replicas of a segment, or nil if it was deleted.
func (c *simCatalog) slots(id ident.SegmentID) []ident.StoreID {
	for _, r := range c.topic().Ranges {
		if r.Open != nil && r.Open.ID == id {
			return r.Open.Replicas
		}
		i, ok := slices.BinarySearchFunc(r.Segments, id, func(s catalog.SealedSegment, id ident.SegmentID) int {
			return cmp.Compare(s.ID, id)
		})
		if ok {
			return r.Segments[i].Replicas
		}
	}
	return nil
}

// allSlots iterates over the replica sets of all existing segments.
func (c *simCatalog) allSlots() iter.Seq[[]ident.StoreID] {
	return func(yield func([]ident.StoreID) bool) {
		for _, r := range c.topic().Ranges {
			for i := range r.Segments {
				if !yield(r.Segments[i].Replicas) {
					return
				}
			}
			if r.Open != nil && !yield(r.Open.Replicas) {
				return
			}
		}
	}
}

func (c *simCatalog) open(id ident.SegmentID) bool { return c.activeRange().Open.ID == id }

func (c *simCatalog) retired(id ident.SegmentID) bool { return c.gone[id] }

// place picks random replicas for a new segment, including the writer's store. Some slots may be vacant.
func (c *simCatalog) place(writer ident.StoreID) []ident.StoreID {
	slots := []ident.StoreID{writer}
	var others []*node
	for _, n := range c.sim.nodes {
		if !n.lost && n.store != writer {
			others = append(others, n)
		}
	}
	c.sim.rng.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	slices.SortStableFunc(others, func(a, b *node) int {
		switch {
		case a.bad == b.bad:
			return 0
		case a.bad:
			return 1
		}
		return -1
	})
	for len(slots) < c.count && len(others) > 0 {
		slots = append(slots, others[0].store)
		others = others[1:]
	}
	for len(slots) < c.count {
		slots = append(slots, ident.StoreID{})
	}
	// A late command may name a writer whose store has been lost since. The segment then cannot afford a vacant
	// slot as well.
	if w := c.sim.nodeOf(writer); !w.lost && !w.bad && c.sim.chance(8) {
		slots[len(slots)-1] = ident.StoreID{}
	}
	c.sim.rng.Shuffle(len(slots), func(i, j int) { slots[i], slots[j] = slots[j], slots[i] })
	return slots
}

func (c *simCatalog) view(id ident.RangeID) View {
	r, _ := c.topic().Range(id)
	return View{Range: r}
}

// apply submits a proposal's command to the catalog and reports whether it was applied.
func (c *simCatalog) apply(owner catalog.Owner, id ident.RangeID, p Proposal) bool {
	before, _ := c.topic().Range(id)
	var cmd catalog.Command
	switch p.Kind {
	case ProposeGrant:
		if !p.To.Process.IsZero() {
			owner = p.To
		}
		cmd = catalog.Grant{
			Topic: c.id, Range: id, Epoch: p.Epoch, Version: p.Version, Open: p.Open, Seal: p.Seal, Owner: owner,
			Replicas: c.place(owner.Store),
		}
	case ProposeRoll:
		cmd = catalog.Roll{
			Topic: c.id, Range: id, Epoch: p.Epoch, Version: p.Version, Open: p.Open, Seal: p.Seal,
			Replicas: c.place(before.Owner.Store),
		}
	case ProposeEnd:
		at := before.KeyRange.First + (before.KeyRange.Last-before.KeyRange.First)/2 + 1
		cmd = catalog.Split{
			Topic: c.id, At: at, Below: c.place(before.Owner.Store), Above: c.place(before.Owner.Store),
			Ending: catalog.Ending{Range: id, Epoch: p.Epoch, Version: p.Version, Open: p.Open, Seal: p.Seal},
		}
		if c.sim.chance(3) {
			return false // the driver rejects the split
		}
	}
	res, err := c.state.Apply(cmd)
	if err != nil {
		c.sim.logf("catalog: refuses %v of %v: %v", p.Kind, p.Open, err)
		return false
	}
	if res.Repeated {
		return true
	}
	c.sim.logf("catalog: %v of %v at %d", p.Kind, p.Open, p.Seal.End)
	for _, r := range res.Retired {
		c.gone[r.Segment] = true
	}
	switch p.Kind {
	case ProposeEnd:
		c.sim.counts.Ends++
	case ProposeGrant:
		c.sim.counts.Takes++
	case ProposeRoll:
		c.sim.counts.Rolls++
	}
	c.sim.oracle.sealed(before, p.Seal)
	return true
}

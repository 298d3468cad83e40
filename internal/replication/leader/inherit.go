package leader

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/producers"
)

// Parents collects the final in-memory state of the ranges that were split or merged, for one child range to
// inherit.
type Parents struct {
	producers []*producers.State
	keys      []*KeyIndex
	last      ident.Timestamp
}

// ExportState adds this range's producer state and key index to p. parent is the range's catalog entry after
// the split or merge. It does nothing unless this process ended the range: a leader that was deposed without
// noticing has records that never committed, and lacks those of its successors.
func (r *Leader) ExportState(p *Parents, parent *catalog.Range) {
	if (parent.Owner != r.cfg.Self || parent.Epoch != r.log.Epoch()) && !r.breaks(ruleParentOwner) {
		return
	}
	r.rollBack(parent.End())
	if r.producers != nil {
		p.producers, p.last = append(p.producers, r.producers), max(p.last, parent.LastTime)
	}
	if r.keys != nil {
		r.endedKeys, r.keys = r.keys, nil
	}
	if r.endedKeys != nil {
		p.keys = append(p.keys, r.endedKeys)
	}
}

// Inherit initializes a child range from its parents' in-memory state, which saves replaying their logs. It
// applies only if this process is the child's first leader, and the state is valid only in the epoch of the
// given catalog entry. Any state that cannot be inherited is recovered from the log later. Inherit reports
// whether there is producer state, which should soon be written to the child's own log.
func (r *Leader) Inherit(p *Parents, cr *catalog.Range) bool {
	parents := len(cr.Parents)
	if parents == 0 || cr.Owner != r.cfg.Self && !r.breaks(ruleParentOwner) || r.breaks(ruleInherit) {
		return false
	}
	r.inherited = cr.Epoch
	if len(p.producers) == parents {
		r.producers, _ = childProducers(p.producers, cr.ID, cr.KeyRange, p.last, r.cfg.broken)
	}
	if len(p.keys) == parents {
		r.keys = childKeys(p.keys, cr.ID, cr.KeyRange)
	}
	return r.producers != nil && !r.producers.Empty()
}

// childKeys derives a range's key index from those of its one or two parents. It returns nil if the index must
// be recovered from the log.
func childKeys(parents []*KeyIndex, id ident.RangeID, keyRange keyspace.KeyRange) *KeyIndex {
	var x *keyindex.Index
	var err error
	if len(parents) == 1 {
		x, err = parents[0].Child(id, keyRange)
	} else if parents[0].erasures == parents[1].erasures {
		x, err = keyindex.Merge(parents[0].Index, parents[1].Index, id)
	}
	if x == nil || err != nil {
		return nil
	}
	return parents[0].withIndex(x)
}

// Moved ends the range after a split or merge, and returns the queued appends for the caller to route to the
// children.
func (r *Leader) Moved() []Append {
	r.ended, r.open = ErrMoved, false
	return r.drainQueue()
}

// QueueFromParent queues an append that was queued in a parent range. To preserve order, the caller must pass
// all of them, in order, before the range receives new appends.
func (r *Leader) QueueFromParent(a Append) {
	r.cfg.QueueBudget.add(a.Size())
	r.queue = append(r.queue, a)
}

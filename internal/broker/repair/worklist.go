package repair

import (
	"cmp"
	"maps"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
)

// fullPassIntervals is the number of Config.Interval periods after which all segments are checked again, although
// nothing is known to have changed.
const fullPassIntervals = 3600

// worklist holds the ranges whose sealed segments need to be checked. A range is added when its catalog entry or
// the settings of its topic change, and stays until the caller marks it as done. The zero value adds all ranges at
// the next update.
type worklist struct {
	version controlplane.Version
	// seen holds the last known catalog entries of the topics that have sealed segments. When a topic changes, its old
	// entry is used to skip the unchanged ranges.
	seen    map[ident.TopicID]*catalog.Topic
	pending map[ident.RangeID]workItem
}

// workItem is a range that has sealed segments, with its topic.
type workItem struct {
	topic *catalog.Topic
	rng   *catalog.Range
}

// update applies the changes since w.version and returns the pending ranges, sorted by ID.
func (w *worklist) update(d controlplane.Delta) []workItem {
	if d.All {
		w.seen, w.pending = map[ident.TopicID]*catalog.Topic{}, map[ident.RangeID]workItem{}
	}
	w.version = d.Version
	for _, id := range d.Deleted {
		w.replace(&catalog.Topic{ID: id})
	}
	for _, t := range d.Topics {
		w.replace(t)
	}
	if len(w.pending) == 0 {
		return nil
	}
	return slices.SortedFunc(maps.Values(w.pending), func(a, b workItem) int { return cmp.Compare(a.rng.ID, b.rng.ID) })
}

// replace records the current entry of a topic.
func (w *worklist) replace(t *catalog.Topic) {
	old := w.seen[t.ID]
	if old == nil && !hasSealedSegments(t) {
		return
	}
	var checked map[*catalog.Range]bool
	if old != nil {
		checked = make(map[*catalog.Range]bool, len(old.Ranges))
		for _, cr := range old.Ranges {
			_, pending := w.pending[cr.ID]
			checked[cr] = !pending && old.Settings == t.Settings
			delete(w.pending, cr.ID)
		}
		delete(w.seen, t.ID)
	}
	for _, cr := range t.Ranges {
		if len(cr.Segments) == 0 {
			continue
		}
		w.seen[t.ID] = t
		if !checked[cr] {
			w.pending[cr.ID] = workItem{t, cr}
		}
	}
}

// done removes a range until it changes again.
func (w *worklist) done(x workItem) { delete(w.pending, x.rng.ID) }

func hasSealedSegments(t *catalog.Topic) bool {
	return slices.ContainsFunc(t.Ranges, func(cr *catalog.Range) bool { return len(cr.Segments) > 0 })
}

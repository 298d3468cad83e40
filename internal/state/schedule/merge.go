package schedule

import (
	"errors"
	"slices"

	"github.com/quirelog/quire/internal/state/keyindex"
)

const (
	// fanIn is the number of runs of one tier that a merge combines. Each tier holds runs fanIn times as large as the
	// previous one, and the first those below firstTierBytes.
	fanIn          = 8
	firstTierBytes = 8 << 10
	// maxRunBytes limits the result of a merge, and so the time and the spare disk space that it needs.
	maxRunBytes = 256 << 20
	// quickBytes limits the size of a quick merge.
	quickBytes = 4 << 20
	// A run is rewritten once it lists rewriteRemovals removed entries, or if they are half of it.
	rewriteRemovals = 2048
)

// ErrOvertaken means that the runs of a merge have changed too much while it was written. The caller plans another.
var ErrOvertaken = errors.New("the runs have changed during their merge")

// MergeConditions are the inputs to the choice of a merge.
type MergeConditions struct {
	// Quick asks for a merge of small runs. The writer of new runs does these itself, so it cannot outrun them, and a long
	// merge does not let small runs pile up. Without Quick, the result is any other merge.
	Quick bool
	// Store is the store for new runs. A run in another one is moved there.
	Store int
	// Trimmed reports whether an operator has removed a record from the log. It may be nil, and must not change its answers.
	Trimmed func(keyindex.Place) bool
	// Skip reports whether a run must be left alone, for example because it is in another merge.
	Skip func(RunID) bool
}

// Merge replaces runs with one that has their remaining entries. Entries can be taken and removed while it is written.
type Merge struct {
	sources []Run
	trimmed func(keyindex.Place) bool
	result  Run
	// filters holds the arguments of Drop, and filtered the entries that they have matched.
	filters  []func(*Entry) bool
	filtered map[Position]bool
	// dropped counts the trimmed entries that the result lacks.
	dropped uint64
	// unreadable is the source at which Write has failed, or 0.
	unreadable RunID
}

// HasTrimmed reports whether the schedule's pages may hold a record that a trim has removed.
func (m Manifest) HasTrimmed(trimmed func(keyindex.Place) bool) bool {
	return slices.ContainsFunc(m.runs, func(r Run) bool { return r.hasTrimmed(trimmed) })
}

// PlanMerge returns the next merge, or nil if none is needed.
func (m Manifest) PlanMerge(c MergeConditions) *Merge {
	tiers := map[uint64][]Run{}
	for _, r := range m.runs {
		if r.err != nil || c.Skip(r.id) {
			continue
		}
		if !c.Quick && r.needsRewrite(c) {
			return &Merge{sources: []Run{r}, trimmed: c.Trimmed}
		}
		limit := uint64(firstTierBytes)
		for limit <= r.bytes() {
			limit *= fanIn
		}
		if most := limit * fanIn; most > maxRunBytes || c.Quick != (most <= quickBytes) {
			continue
		}
		if tiers[limit] = append(tiers[limit], r); len(tiers[limit]) == fanIn {
			return &Merge{sources: tiers[limit], trimmed: c.Trimmed}
		}
	}
	return nil
}

func (r *Run) needsRewrite(c MergeConditions) bool {
	removed := uint64(r.removed.Len())
	return r.share != Share{} || r.id.Store() != c.Store || r.hasTrimmed(c.Trimmed) || removed >= min(rewriteRemovals, r.left().Total())
}

// Sources returns the runs that the merge reads. Their pages must exist until Finish has returned.
func (g *Merge) Sources() (ids []RunID) {
	for i := range g.sources {
		ids = append(ids, g.sources[i].id)
	}
	return ids
}

// Unreadable returns the run that made Write fail, or 0 if there is none.
func (g *Merge) Unreadable() RunID { return g.unreadable }

func (g *Merge) keeps(e *Entry) bool {
	return (g.trimmed == nil || e.Redriven || !g.trimmed(e.Place)) && !g.filtered[e.Position]
}

// Write stores the merged run under the given ID. It holds one page of each source in memory.
func (g *Merge) Write(src Source, sink Sink, id RunID) (err error) {
	w := newWriter(sink, id)
	for _, t := range []table{byDue, byPlace, byKey} {
		if err := g.writeTable(src, w, t); err != nil {
			return err
		}
	}
	g.result, err = w.finish()
	return err
}

func (g *Merge) writeTable(src Source, w *writer, t table) error {
	its := make([]*iterator, len(g.sources))
	for i := range its {
		its[i] = iterate(src, &g.sources[i], t, g.sources[i].firstPage(t))
	}
	failed := mergeRows(its, func(it *iterator) bool {
		e := it.entry()
		keeps := g.keeps(e)
		if keeps && e.Size > pageBytes {
			item := it.item()
			if item.Payload, w.err = ReadPayload(src, &item); w.err != nil {
				g.unreadable = it.run.id
			}
			e = &item.Entry
		}
		switch {
		case t == byDue && (!keeps || g.filter(e)):
			g.dropped++
		case keeps:
			w.add(t, e)
		}
		return w.err == nil
	})
	if failed != nil {
		g.unreadable = failed.run.id
		return failed.err
	}
	w.endTable(t)
	return w.err
}

// Finish returns the edit that replaces the sources in m, the current manifest, with the merged run. It also returns the
// number of trimmed entries that the edit removes.
//
// Take removes entries in order, so those taken since the merge was planned are nearly always a prefix of the merged run,
// and its cursor starts after them. The few others, and those that Remove has taken, are listed as removed.
func (g *Merge) Finish(src Source, m Manifest) (_ Edit, trimmed uint64, err error) {
	edit := m.edit()
	current := make([]Run, len(g.sources))
	start, left := g.result.end, uint64(0)
	for i := range g.sources {
		if current[i], err = edit.extract(&g.sources[i]); err != nil {
			return Edit{}, 0, err
		}
		if left += current[i].left().Total(); current[i].left().Total() > 0 && current[i].next.before(start) {
			start = current[i].next
		}
	}
	result := g.result
	it := seekPosition(src, &result, start)
	if it.err != nil {
		return Edit{}, 0, it.err
	}
	if !it.valid() {
		return edit, min(left, g.dropped), nil
	}
	result.moveTo(it.number, it.page, it.i)
	for i := range g.sources {
		if err := g.removeDeparted(src, &result, &g.sources[i], &current[i]); err != nil {
			return Edit{}, 0, err
		}
	}
	edit.runs = append(edit.runs, result)
	return edit, min(left-min(left, result.left().Total()), g.dropped), nil
}

// extract removes from e the run that was has become, and returns it. If that run is gone, the result is empty and has its
// cursor at the end.
func (e *Edit) extract(was *Run) (Run, error) {
	overlaps := func(r Run) bool { return r.id == was.id && r.next.before(was.end) && was.next.before(r.end) }
	i := slices.IndexFunc(e.runs, overlaps)
	if i < 0 {
		return Run{next: was.end, end: was.end}, nil
	}
	r := e.runs[i]
	if e.runs = slices.Delete(e.runs, i, i+1); r.end != was.end || slices.ContainsFunc(e.runs, overlaps) {
		return Run{}, ErrOvertaken // an unreadable page has divided it
	}
	return r, nil
}

// removeDeparted removes from result the entries that a source had when the merge was planned, and no longer has now.
func (g *Merge) removeDeparted(src Source, result, was, now *Run) error {
	remove := func(e *Entry) {
		if was.has(e) && g.keeps(e) {
			result.Remove(e)
		}
	}
	for x := range now.removed.All() {
		if !was.isRemoved(x.Position) {
			item, err := was.read(src, x.Position)
			if err != nil {
				return err
			}
			remove(&item.Entry)
		}
	}
	if !result.next.before(now.next) || was.next == now.next {
		return nil
	}
	it := seekPosition(src, was, result.next)
	for ; it.valid() && it.entry().before(now.next); it.next() {
		if remove(it.entry()); result.removed.Len() > maxRemovals {
			return ErrOvertaken
		}
	}
	return it.err
}

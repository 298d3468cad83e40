package schedule

import (
	"slices"

	"github.com/quirelog/quire/internal/state/keyindex"
)

// This file serves the removal of single records, which the manifest cannot locate as it does those of a trim.

// RunIDs returns the IDs of the runs, sorted.
func (m Manifest) RunIDs() (ids []RunID) {
	for i := range m.runs {
		ids = append(ids, m.runs[i].id)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// PayloadPages returns the pages with payloads that the schedule needs.
func (m Manifest) PayloadPages() (refs []Ref) {
	for i := range m.runs {
		for r, page := &m.runs[i], m.runs[i].page; page < r.pages[byDue]; page++ {
			refs = append(refs, Ref{r.id, page})
		}
	}
	return refs
}

// ID returns the ID of the page that ref names.
func (ref Ref) ID() PageID { return PageID{Run: ref.Run, number: ref.Page} }

// PageContains reports whether a page has a matching entry, even one that has been taken or removed. matches gets the payload.
func PageContains(src Source, ref Ref, matches func(*Entry) bool) (bool, error) {
	page, err := src.Page(ref.ID())
	if err != nil {
		return false, err
	}
	for i := range page.rows {
		item := Item{page.rows[i], ref}
		if item.Payload, err = ReadPayload(src, &item); err != nil || matches(&item.Entry) {
			return err == nil, err
		}
	}
	return false, nil
}

// Places returns the places of the matching entries of a run, in the order of the log. It reads no payload.
func (m Manifest) Places(src Source, id RunID, matches func(*Entry) bool) (places []keyindex.Place, _ error) {
	var its []*iterator
	for i := range m.runs {
		if r := &m.runs[i]; r.id == id {
			its = append(its, iterate(src, r, byPlace, 0))
		}
	}
	failed := mergeRows(its, func(it *iterator) bool {
		if matches(it.entry()) {
			places = append(places, it.entry().Place)
		}
		return true
	})
	if failed != nil {
		return nil, failed.err
	}
	return places, nil
}

// PlanRewrite returns a merge that rewrites a run, or its first part if it is divided. It returns nil if the schedule lacks that run.
func (m Manifest) PlanRewrite(id RunID) *Merge {
	if i := slices.IndexFunc(m.runs, func(r Run) bool { return r.id == id }); i >= 0 {
		return &Merge{sources: []Run{m.runs[i]}}
	}
	return nil
}

// Drop makes the merge treat the matching entries as trimmed, even redriven ones. matches gets the payload. Drop must precede Write.
func (g *Merge) Drop(matches func(*Entry) bool) {
	g.filters, g.filtered = append(g.filters, matches), map[Position]bool{}
}

// filter reports whether Drop applies to a row of byDue, and remembers that for the other tables.
func (g *Merge) filter(e *Entry) bool {
	for _, matches := range g.filters {
		if matches(e) {
			g.filtered[e.Position] = true
			return true
		}
	}
	return false
}

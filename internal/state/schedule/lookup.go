package schedule

import (
	"errors"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// maxRemovals limits the removed entries that a run lists, because the list is part of each write of the queue's state. A
// merge rewrites a run long before that.
const maxRemovals = 1 << 15

// ErrBusy means that entries are removed faster than merges rewrite their runs.
var ErrBusy = errors.New("too many entries have been removed from a run that has yet to be rewritten")

// Find returns the entry of the record at p. It fails only if no run has the entry and one could not be searched.
func (m Manifest) Find(src Source, p keyindex.Place) (_ Item, found bool, err error) {
	for i := range m.runs {
		r := &m.runs[i]
		it := seek(src, r, byPlace, func(e *Entry) bool { return comparePlaces(e.Place, p) >= 0 })
		for ; it.valid() && it.entry().Place == p; it.next() {
			if r.has(it.entry()) {
				item, err := r.read(src, it.entry().Position)
				return item, err == nil, err
			}
		}
		if it.err != nil {
			err = it.err
		}
	}
	return Item{}, false, err
}

// read returns the entry at a position that an index has named.
func (r *Run) read(src Source, at Position) (Item, error) {
	it := seek(src, r, byDue, func(e *Entry) bool { return !e.before(at) })
	switch {
	case it.err != nil:
		return Item{}, it.err
	case !it.valid() || it.entry().Position != at:
		return Item{}, corruptPage(r.pageID(byDue, it.number), "lacks an entry that an index lists")
	}
	return it.item(), nil
}

// Remove returns the edit that takes the items out of the schedule, whether they are due or not.
func (m Manifest) Remove(items ...Item) (Edit, error) {
	edit := m.edit()
	for i := range edit.runs {
		r := &edit.runs[i]
		for j := range items {
			if items[j].Ref.Run != r.id {
				continue
			}
			if r.removed.Len() >= maxRemovals {
				return Edit{}, ErrBusy
			}
			r.Remove(&items[j].Entry)
		}
	}
	return edit, nil
}

// Hold describes the entries that hold one key.
type Hold struct {
	// Count is their number, or at least the limit that was asked for.
	Count int
	// First is the position of the one with the lowest Seq.
	First Position
	// Err is set if a run could not be searched, so that there may be others.
	Err error
}

// Holds returns the Hold of each of the keys, which must be sorted. It counts up to limit entries for each.
func (m Manifest) Holds(src Source, keys []uint64, limit int) []Hold {
	holds := make([]Hold, len(keys))
	for i := range m.runs {
		s := keySearch{src: src, run: &m.runs[i]}
		for k, key := range keys {
			h := &holds[k]
			err := s.each(key, limit, func(e *Entry) {
				if h.Count++; h.Count == 1 || e.Seq < h.First.Seq {
					h.First = e.Position
				}
			})
			if err != nil {
				h.Err = err
			}
		}
	}
	return holds
}

// Holders returns the first entries that hold a key, up to limit, in the order of their Seq. It leaves out their
// payloads, which ReadTaken returns.
func (m Manifest) Holders(src Source, key uint64, limit int) ([]Item, error) {
	type holder struct {
		*Entry
		run *Run
	}
	var all []holder
	for i := range m.runs {
		s := keySearch{src: src, run: &m.runs[i]}
		if err := s.each(key, limit, func(e *Entry) { all = append(all, holder{e, s.run}) }); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(all, func(a, b holder) int { return byKey.compare(a.Entry, b.Entry) })
	items := make([]Item, min(len(all), limit))
	for i := range items {
		var err error
		if items[i], err = all[i].run.read(src, all[i].Position); err != nil {
			return nil, err
		}
		items[i].Payload = nil
	}
	return items, nil
}

// keySearch looks up ascending keys in one run.
type keySearch struct {
	src Source
	run *Run
	// filter is the filter page with the given number, or nil.
	number uint32
	filter *keyFilter
}

// each calls f with the first entries that hold key, up to limit.
func (s *keySearch) each(key uint64, limit int, f func(*Entry)) error {
	if ok, err := s.loadFilter(key); !ok || !s.filter.mayContain(key) {
		return err
	}
	page, _ := slices.BinarySearch(s.filter.lastKeys, key)
	it := iterate(s.src, s.run, byKey, s.number*pagesPerFilter+uint32(page))
	for it.skipTo(func(e *Entry) bool { return e.Key >= key }); limit > 0 && it.valid() && it.entry().Key == key; it.next() {
		if s.run.has(it.entry()) {
			f(it.entry())
			limit--
		}
	}
	return it.err
}

// loadFilter moves to the first filter that can have key, and reports whether there is one.
func (s *keySearch) loadFilter(key uint64) (bool, error) {
	if s.filter != nil && key <= s.filter.lastKey() {
		return true, nil
	}
	s.filter = nil
	number, err := searchPages(s.src, s.run, filters, s.number, func(p *Page) bool { return key <= p.filter.lastKey() })
	if err != nil {
		return false, err
	}
	if s.number = number; number == s.run.pages[filters] {
		return false, nil
	}
	p, err := s.src.Page(s.run.pageID(filters, number))
	if err == nil {
		s.filter = &p.filter
	}
	return err == nil, err
}

// List calls yield with the entries from a position on, earliest first, until it returns false.
func (m Manifest) List(src Source, from Position, yield func(Item) bool) error {
	var its []*iterator
	for i := range m.runs {
		if r := &m.runs[i]; from.before(r.end) {
			its = append(its, seekPosition(src, r, from))
		}
	}
	if failed := mergeRows(its, func(it *iterator) bool { return yield(it.item()) }); failed != nil {
		return failed.err
	}
	return nil
}

// CountDue returns how many entries are due at the given time. It is exact if Counts is.
func (m Manifest) CountDue(src Source, now ident.Timestamp) (due Counts, err error) {
	for _, r := range m.runs {
		if now < r.next.Due {
			continue
		}
		c := r.left()
		if now < r.end.Due {
			it := seekPosition(src, &r, Position{Due: now + 1})
			if it.err != nil {
				return due, it.err
			}
			if it.valid() {
				r.moveTo(it.number, it.page, it.i)
				c = c.minus(r.left())
			}
		}
		due = due.plus(r.share.estimate(c))
	}
	return due, nil
}

// ReadPayload returns the payload of an item, which may alias its page.
func ReadPayload(src Source, item *Item) ([]byte, error) {
	if item.Size <= pageBytes {
		return item.Payload, nil
	}
	b := make([]byte, 0, item.Size)
	for id := (PageID{Run: item.Ref.Run, number: item.Ref.Page, chunk: 1}); len(b) < int(item.Size); id.chunk++ {
		p, err := src.Page(id)
		if err != nil {
			return nil, err
		}
		if len(p.body) != min(int(item.Size)-len(b), chunkBytes) {
			return nil, corruptPage(id, "has a wrong length")
		}
		b = append(b, p.body...)
	}
	return b, nil
}

// ReadTaken returns the payload of the record at p, given the Ref of the item that it was taken as.
func ReadTaken(src Source, ref Ref, p keyindex.Place) ([]byte, error) {
	id := ref.ID()
	page, err := src.Page(id)
	if err != nil {
		return nil, err
	}
	for i := range page.rows {
		if e := &page.rows[i]; e.Place == p && e.Size > 0 {
			return ReadPayload(src, &Item{*e, ref})
		}
	}
	return nil, corruptPage(id, "lacks a record that was taken from it")
}

package schedule

import "sort"

// iterator reads the rows of one table of a run, including those that have been taken or removed.
type iterator struct {
	src   Source
	run   *Run
	table table
	// The iterator is at row i of page, which has the given number. page is nil at the end and after an error.
	number uint32
	page   *Page
	i      int
	err    error
}

// iterate returns an iterator at the first row of a page.
func iterate(src Source, r *Run, t table, number uint32) *iterator {
	it := &iterator{src: src, run: r, table: t}
	it.load(number)
	return it
}

// seek returns an iterator at the first row for which reached is true. reached must be monotonic in the table's order.
func seek(src Source, r *Run, t table, reached func(*Entry) bool) *iterator {
	first := r.firstPage(t)
	number, err := searchPages(src, r, t, first, func(p *Page) bool { return reached(&p.rows[len(p.rows)-1]) })
	if err != nil {
		return &iterator{err: err}
	}
	it := iterate(src, r, t, number)
	it.skipTo(reached)
	return it
}

// searchPages returns the first page of a table, from the given one, for which reached is true, or else the table's end.
func searchPages(src Source, r *Run, t table, first uint32, reached func(*Page) bool) (number uint32, err error) {
	i := sort.Search(int(r.pages[t]-first), func(i int) bool {
		var p *Page
		if err == nil {
			p, err = src.Page(r.pageID(t, first+uint32(i)))
		}
		return err != nil || reached(p)
	})
	return first + uint32(i), err
}

func (it *iterator) load(number uint32) {
	if it.number, it.page, it.i = number, nil, 0; number < it.run.pages[it.table] {
		if it.page, it.err = it.src.Page(it.run.pageID(it.table, number)); it.err != nil {
			it.page = nil
		}
	}
}

// skipTo moves to the first row of the current page for which reached is true, or else to the next page.
func (it *iterator) skipTo(reached func(*Entry) bool) {
	if it.valid() {
		it.i = sort.Search(len(it.page.rows), func(i int) bool { return reached(&it.page.rows[i]) }) - 1
		it.next()
	}
}

func (it *iterator) valid() bool { return it.page != nil }

func (it *iterator) entry() *Entry { return &it.page.rows[it.i] }

// item returns the current row of byDue.
func (it *iterator) item() Item { return Item{*it.entry(), Ref{it.run.id, it.number}} }

func (it *iterator) next() {
	if it.i++; it.i == len(it.page.rows) {
		it.load(it.number + 1)
	}
}

// seekPosition returns an iterator at the first row of byDue that is not before at.
func seekPosition(src Source, r *Run, at Position) *iterator {
	reached := func(e *Entry) bool { return !e.before(at) }
	if r.next.before(at) {
		return seek(src, r, byDue, reached)
	}
	return iterate(src, r, byDue, r.page)
}

// mergeRows calls yield with the iterator whose row comes first, for each row that its run still has, until yield returns
// false. The iterators must read the same table. It returns the first iterator that has failed, if any.
func mergeRows(its []*iterator, yield func(*iterator) bool) (failed *iterator) {
	for {
		var first *iterator
		for _, it := range its {
			switch {
			case it.err != nil:
				return it
			case it.valid() && (first == nil || it.table.compare(it.entry(), first.entry()) < 0):
				first = it
			}
		}
		if first == nil || first.run.has(first.entry()) && !yield(first) {
			return nil
		}
		first.next()
	}
}

package schedule

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

const (
	// RetryInterval is how long the entries of an unreadable page are postponed.
	RetryInterval = 2 * time.Second
	// maxSkippedPages is the number of consecutive unreadable pages past which one Take looks for a readable one.
	maxSkippedPages = 16
	// maxTakeBytes limits the payloads that one Take returns, apart from the last, because each keeps its page in memory.
	maxTakeBytes = 1 << 20
)

// Take returns up to limit entries that are due, earliest first, and the edit that removes them. It returns fewer if their
// payloads are large. It also moves each cursor past removed entries, even if limit is 0.
//
// Take does not fail. If a page is unreadable, the edit postpones its entries and divides the run, so that the following
// pages can be taken; see Unreadable.
func (m Manifest) Take(src Source, now ident.Timestamp, limit int) ([]Item, Edit) {
	t := taker{src: src, now: now}
	for _, r := range m.runs {
		t.cursors = append(t.cursors, &cursor{Run: r})
	}
	var items []Item
	for size := 0; ; {
		c := t.earliest(len(items) < limit && size < maxTakeBytes)
		if c == nil {
			break
		}
		if !t.load(c) {
			continue
		}
		if e := &c.loaded.rows[c.row]; c.has(e) {
			items, size = append(items, Item{*e, Ref{c.id, c.page}}), size+len(e.Payload)
		}
		c.advance()
	}
	edit := Edit{base: len(m.runs)}
	for _, c := range t.cursors {
		edit.runs = append(edit.runs, c.Run)
	}
	return items, edit
}

// taker is the state of one call to Take.
type taker struct {
	src     Source
	now     ident.Timestamp
	cursors []*cursor
}

// cursor is a run that is being taken from. If loaded is not nil, it is the page at the cursor, and row is the entry.
type cursor struct {
	Run
	loaded *Page
	row    int
}

// earliest returns the cursor to advance next, or nil. Unless wanted is true, that is only one at a removed entry.
func (t *taker) earliest(wanted bool) (first *cursor) {
	for _, c := range t.cursors {
		if c.from != c.to && c.wakeAt() <= t.now && (wanted || c.startsWithRemoved()) && (first == nil || c.next.before(first.next)) {
			first = c
		}
	}
	return first
}

// load reads the page at the cursor, and reports whether it could.
func (t *taker) load(c *cursor) bool {
	if c.loaded != nil {
		return true
	}
	id := c.pageID(byDue, c.page)
	p, err := t.src.Page(id)
	if err == nil && !c.enter(p) {
		err = corruptPage(id, "does not match the cursor of its run")
	}
	if c.err, c.retryAt = err, 0; err == nil {
		return true
	}
	c.retryAt = t.now.Add(RetryInterval)
	t.skipUnreadable(c)
	return false
}

// skipUnreadable gives the pages after an unreadable one a cursor of their own.
func (t *taker) skipUnreadable(c *cursor) {
	for number := c.page + 1; number < c.pages[byDue] && number <= c.page+maxSkippedPages; number++ {
		if p, err := t.src.Page(c.pageID(byDue, number)); err == nil {
			front, back := c.splitAt(number, p)
			c.Run, t.cursors = front, append(t.cursors, &cursor{Run: back, loaded: p})
			return
		}
	}
}

// enter makes p the loaded page, and reports whether it matches the cursor.
func (c *cursor) enter(p *Page) bool {
	row, found := p.search(c.next)
	if !found || p.countBefore(row) != c.from {
		return false
	}
	c.loaded, c.row = p, row
	return true
}

func (c *cursor) advance() {
	if c.startsWithRemoved() {
		c.passRemovals(Position{c.next.Due, c.next.Seq + 1})
	}
	c.from[c.loaded.rows[c.row].Kind]++
	if c.row++; c.row < len(c.loaded.rows) {
		c.next = c.loaded.rows[c.row].Position
		return
	}
	c.page, c.next, c.loaded = c.page+1, c.loaded.following, nil
}

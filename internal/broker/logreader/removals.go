package logreader

import (
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// Removals tells which of a topic's records retention, compaction or a trim has removed. It uses only the local catalog, so
// it does no I/O, and may miss the latest removals. The zero value reports none.
type Removals struct{ l *Log }

// Removals returns the removals of the log.
func (l *Log) Removals() Removals { return Removals{l} }

// ByCompaction reports whether the topic is compacted, so that the current value of each key remains.
func (r Removals) ByCompaction() bool { return r.l != nil && r.l.info().Type.Compacts() }

// Has reports whether the record at p, which a reader has seen, is removed.
func (r Removals) Has(p keyindex.Place) bool {
	if r.l == nil {
		return false
	}
	info := r.l.info()
	if cr, ok := info.Range(p.Range); ok {
		return p.Offset < cr.First().Offset
	}
	return p.Range < info.Ranges[len(info.Ranges)-1].ID // otherwise the local catalog has yet to learn of the range
}

// After returns the gap that the next read from a cursor will report, or the zero value if there is none. It leaves out
// the ranges that are no longer in the catalog, since the reader may have finished them.
func (r Removals) After(c cursors.Cursor) Gap {
	if r.l == nil {
		return Gap{}
	}
	c, err := r.l.Normalize(c)
	if err != nil {
		return Gap{} // the reader's own reads report an invalid cursor
	}
	if _, gap, err := r.l.locator.skipRemoved(c); err == nil && gap != nil {
		return *gap
	}
	return Gap{}
}

// Skip returns the cursor past the removed records that follow c, as a read would, and the gap, or nil if there is none.
// Unlike After, it reports a range that is no longer in the catalog, as a gap of unknown size.
func (r Removals) Skip(c cursors.Cursor) (cursors.Cursor, *Gap) {
	if r.l == nil {
		return c, nil
	}
	_, gap, err := r.l.locator.skipRemoved(c)
	if err != nil || gap == nil {
		return c, nil // the reader's own reads report an invalid cursor
	}
	next, err := r.l.Normalize(c) // it notes which copies the reader is owed for the missing ranges
	if err == nil {
		next, _, err = r.l.locator.skipRemoved(next)
	}
	if err != nil {
		return c, nil
	}
	return next, gap
}

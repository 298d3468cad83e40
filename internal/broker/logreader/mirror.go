package logreader

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Mirror describes a subscriber that keeps a copy of the current values of a log with a key index. Retention and trims
// remove such values without appending anything, so the subscriber gets a gap of unknown size whenever records that its copy
// may depend on are removed, even though it has read them. The zero value describes any other subscriber.
type Mirror struct {
	// From is a cursor before all records that the copy depends on.
	From string
	// Resumed is set if the copy is older than From, and may depend on any record that the log has ever had.
	Resumed bool
	// Intact, if not nil, is called after a removal. If it returns true, there is no gap.
	Intact func(context.Context) bool
}

// mirror is the state of a subscription with a Mirror.
type mirror struct {
	Mirror
	from cursors.Cursor
	// checked is the catalog entry that removed has last examined.
	checked *catalog.Topic
}

// newMirror returns nil if the subscriber needs no extra gaps.
func (l *Log) newMirror(ctx context.Context, m Mirror) (*mirror, error) {
	if m.From == "" || l.info().Type.Compacts() {
		return nil, nil
	}
	from, _, err := l.locator.resolveCursor(ctx, m.From)
	return &mirror{Mirror: m, from: from}, err
}

// removed returns a gap if records that the copy may depend on were removed since the last call, and otherwise nil.
func (m *mirror) removed(ctx context.Context, l *Log) *Gap {
	if m == nil || m.checked == l.info() {
		return nil
	}
	m.checked = l.info()
	next, gap, err := l.locator.skipRemoved(m.from)
	if err == nil {
		m.from = next // the subscription's own reads report an invalid cursor
	}
	if gap == nil && m.Resumed && WasTrimmed(m.checked) {
		gap = &Gap{Reason: GapRetention}
	}
	if m.Resumed = false; gap == nil || m.Intact != nil && m.Intact(ctx) {
		return nil
	}
	return &Gap{Reason: gap.Reason}
}

// WasTrimmed reports whether retention or a trim may have removed records of a topic. Ranges are numbered from 1, and leave
// the catalog only when their records have gone.
func WasTrimmed(t *catalog.Topic) bool {
	return int(t.Ranges[len(t.Ranges)-1].ID) != len(t.Ranges) ||
		slices.ContainsFunc(t.Ranges, func(cr *catalog.Range) bool { return cr.First().UserBefore > 0 })
}

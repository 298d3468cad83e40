package logreader

import (
	"context"
	"errors"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// locator turns the positions that clients name into cursors, and validates the cursors that they present.
type locator struct {
	*topicView
	segments *Segments
}

// resolve converts a start position to a cursor, and returns the gap before it, if any. It takes into account
// all records acknowledged before the call.
func (l *locator) resolve(ctx context.Context, s Start) (cursors.Cursor, *Gap, error) {
	l.topic.Refresh()
	switch s.Kind {
	case StartBeginning:
		c, err := l.start()
		return c, nil, err
	case StartEnd:
		c, err := l.confirmedEnd(ctx)
		return l.anchorAtRestore(c), nil, err
	case StartHighWatermark:
		err := l.topic.SyncWatermarks(ctx)
		return l.anchorAtRestore(l.end()), nil, err
	case StartTime:
		c, err := l.resolveTime(ctx, s.Time)
		if err == nil {
			c, err = l.limitToStable(ctx, c)
		}
		return l.anchorAtRestore(c), nil, err
	case StartVersion:
		return l.resolveVersion(ctx, s.Position, s.Version)
	case StartCursor:
		return l.resolveCursor(ctx, s.Cursor)
	}
	return cursors.Cursor{}, nil, status.New(status.InvalidArgument, "unknown start position kind %d", s.Kind)
}

// resolveTime returns the cursor before the first records appended at or after a time. If the leaders are
// unreachable, it succeeds only if it finds such a record in every range. The locally known end of a range may
// be stale, so older records could still follow it.
func (l *locator) resolveTime(ctx context.Context, at ident.Timestamp) (cursors.Cursor, error) {
	unconfirmed := l.topic.SyncWatermarks(ctx)
	if unconfirmed != nil {
		l.topic.LearnFromReplicas()
	}
	c, err := l.seekTime(at)
	if unconfirmed != nil && (err != nil || slices.ContainsFunc(c.Entries, l.atOpenEnd)) {
		return c, unconfirmed
	}
	l.addStartGaps(&c)
	return c, err
}

// atOpenEnd reports whether a cursor's position in a range is at the locally known end, and the range still
// accepts appends.
func (l *locator) atOpenEnd(e cursors.Entry) bool {
	cr, ok := l.info().Range(e.Place.Range)
	return ok && cr.Open != nil && e.Place.Offset >= l.segments.Committed(cr).Offset
}

// start returns the cursor before the first retained records. Earlier records are not reported as a gap, even
// if they spanned several ranges.
func (l *locator) start() (cursors.Cursor, error) {
	c := l.topic.State().Graph.Start(l.id)
	l.addStartGaps(&c)
	c, _, err := l.skipRemoved(c)
	return c, err
}

// skipRemoved moves a cursor past the records that retention, compaction or a trim has removed, and returns the gap.
func (l *locator) skipRemoved(c cursors.Cursor) (cursors.Cursor, *Gap, error) {
	state := l.topic.State()
	graph := &state.Graph
	s := readResult{next: c}
	for moved := true; moved; {
		f, err := graph.Normalize(s.next)
		if err != nil {
			return s.next, nil, err
		}
		if f.Forgotten {
			s.gap = s.gap.merge(&Gap{Reason: GapRetention})
		}
		s.next, moved = f.Cursor, false
		parts := state.parts(graph, &s.next)
		for i := range parts {
			if p := &parts[i]; s.place(p).Offset < p.cr.First().Offset {
				l.skipTrimmed(&s, p)
				moved = true
			}
		}
	}
	return s.next, s.gap, nil
}

// end returns the cursor at the known high watermarks of the active ranges.
func (l *locator) end() cursors.Cursor { return l.endOf(l.topic.State()) }

func (l *locator) endOf(state *State) cursors.Cursor {
	c := cursors.Cursor{Topic: l.id}
	for _, cr := range state.ActiveRanges {
		c.Entries = append(c.Entries, cursors.Entry{KeyRange: cr.KeyRange, Place: l.segments.Committed(cr)})
	}
	return c
}

// seekTime returns the cursor before the first records appended at or after a time. A child's records are never
// older than its parents', so it skips sealed ranges that ended earlier and continues with their children.
func (l *locator) seekTime(at ident.Timestamp) (cursors.Cursor, error) {
	state := l.topic.State()
	graph := &state.Graph
	c := graph.Start(l.id)
	for {
		f, err := graph.Normalize(c)
		if err != nil {
			return c, err
		}
		c = f.Cursor
		passed := false
		for i := range c.Entries {
			e := &c.Entries[i]
			cr := state.readable(e)
			switch {
			case cr == nil:
			case cr.Sealed() && cr.LastTime < at && e.Place.Offset < cr.End():
				l.segments.setOffset(cr, &e.Place, cr.End())
				passed = true
			default:
				if e.Place, err = l.segments.seekRange(cr, at); err != nil {
					return c, err
				}
				// If the cursor is at the end of a sealed range, continue in its children. A trim may have
				// removed all records of the range and the first records of its children.
				passed = passed || cr.Sealed() && e.Place.Offset == cr.End()
			}
		}
		if !passed {
			return c, nil
		}
	}
}

// resolveCursor decodes and validates a cursor token, and returns any gap caused by lost records. Another
// broker may have just issued the token, so it is rejected only after syncing with the cluster (S3).
func (l *locator) resolveCursor(ctx context.Context, token string) (cursors.Cursor, *Gap, error) {
	c, err := decodeCursor(token)
	if err != nil {
		return c, nil, err
	}
	if c.Topic != l.id {
		if err := l.host.Barrier(ctx); err != nil {
			return c, nil, err
		}
		return c, nil, foreignCursorError(l.host, c.Topic, l.name)
	}
	return l.locate(ctx, func() (cursors.Cursor, *Gap, error) { return l.validateCursor(c) })
}

// locate calls the find callback, and retries it with fresher metadata as long as it returns cursor_invalid. It
// first updates the high watermarks from the local replicas, and then syncs with the control plane and the
// leaders.
func (l *locator) locate(ctx context.Context, find func() (cursors.Cursor, *Gap, error)) (cursors.Cursor, *Gap, error) {
	c, gap, err := find()
	if status.CodeOf(err) == status.CursorInvalid {
		l.topic.LearnFromReplicas()
		c, gap, err = find()
	}
	if status.CodeOf(err) != status.CursorInvalid {
		return c, gap, err
	}
	if err := l.host.BarrierOf(ctx, l.name); err != nil {
		return c, nil, err
	}
	if err := l.topic.SyncWatermarks(ctx); err != nil {
		return c, nil, err
	}
	return find()
}

// validateCursor checks each entry of a cursor of this topic. It returns a copy of the cursor that is corrected
// for lost records.
func (l *locator) validateCursor(c cursors.Cursor) (cursors.Cursor, *Gap, error) {
	state := l.topic.State()
	var gap *Gap
	if c.Entries, gap = l.rewindToRestore(state.Info, c.Entries); state.Graph.Behind(c) {
		return c, nil, l.neverExisted()
	}
	for i := range c.Entries {
		e := &c.Entries[i]
		cr, ok := state.Info.Range(e.Place.Range)
		if !ok && isForeignRange(state.Info, e) {
			return c, nil, l.neverExisted()
		}
		if !ok {
			continue // no longer in the catalog; the read reports the gap
		}
		lost, err := l.validatePlace(cr, e)
		if err != nil {
			return c, nil, err
		}
		gap = gap.merge(lost)
	}
	return c, gap, nil
}

func (l *locator) neverExisted() error {
	return status.New(status.CursorInvalid, "the cursor refers to a position that never existed in topic %q", l.name.Short())
}

// validatePlace rejects a cursor position that the range never had. If the position was among unsynced records
// that a crash lost, it moves the position back to the last offset that survived from that leader epoch, and
// returns the gap.
func (l *locator) validatePlace(cr *catalog.Range, e *cursors.Entry) (*Gap, error) {
	if both, ok := e.KeyRange.Intersect(cr.KeyRange); !ok || both != e.KeyRange {
		return nil, l.neverExisted()
	}
	end := l.segments.Committed(cr)
	at := e.Place
	sealed := at.Offset
	switch {
	case at.Epoch < end.Epoch:
		sealed = sealedBelow(cr, at)
	case at.Epoch > end.Epoch || at.Offset > end.Offset:
		return nil, status.New(status.CursorInvalid, "the cursor is beyond the end of topic %q", l.name.Short())
	}
	if hasForeignEpoch(cr, at) {
		l.segments.setOffset(cr, &e.Place, sealed)
		return &Gap{Reason: GapLost}, nil
	}
	if sealed >= at.Offset {
		return nil, nil
	}
	l.segments.setOffset(cr, &e.Place, sealed)
	// A read-only primary's leaders still append their own records after the final cut. Losing only those is no gap. Once retention has
	// reached this offset, the counts can be equal by chance.
	if at.Users() == e.Place.Users() && (sealed > cr.Start || cr.Start == 0) {
		return nil, nil
	}
	return &Gap{Reason: GapLost, Records: at.Users() - min(at.Users(), e.Place.Users()), Known: true}, nil
}

// sealedBelow returns the offset of a location, capped at the offset where that location's leader epoch ended
// in the range.
func sealedBelow(cr *catalog.Range, at cursors.Place) ident.Offset {
	for _, g := range cr.All() {
		if g.Epoch > at.Epoch {
			return min(at.Offset, max(g.Base, cr.Start))
		}
	}
	return min(at.Offset, max(cr.End(), cr.Start))
}

func decodeCursor(token string) (cursors.Cursor, error) {
	c, err := cursors.Decode(token)
	if errors.Is(err, cursors.ErrMalformed) {
		return c, status.New(status.CursorInvalid, "invalid cursor: %w", err)
	}
	return c, err
}

// foreignCursorError returns the error for a cursor whose topic ID is not the requested topic's. It
// distinguishes other topics, deleted topics and unknown ones.
func foreignCursorError(host Host, id ident.TopicID, name catalog.Name) error {
	var other *catalog.Topic
	var grave catalog.Tombstone
	var gone, forgetful bool
	host.View(func(s *catalog.Catalog) {
		other, _ = s.Topic(id)
		grave, gone = s.Deleted(id)
		forgetful = s.HasDroppedTombstones()
	})
	switch {
	case other != nil:
		return status.New(status.CursorInvalid, "the cursor belongs to topic %q, not %q", other.Name.Short(), name.Short())
	case gone:
		return status.New(status.CursorTopicGone, "the cursor belongs to topic %q, which was deleted at %s",
			grave.Name.Short(), grave.Deleted.Time().Format("2006-01-02T15:04:05Z"))
	case forgetful:
		return status.New(status.CursorTopicGone, "the cursor belongs to a topic that no longer exists")
	}
	return status.New(status.CursorInvalid, "the cursor belongs to a topic that is unknown to this broker")
}

// RefineNotFound replaces a topic_not_found error with cursor_topic_gone if s is a cursor of a deleted topic.
// It returns other errors unchanged.
func (s Start) RefineNotFound(host Host, err error) error {
	if s.Kind != StartCursor || status.CodeOf(err) != status.TopicNotFound {
		return err
	}
	c, derr := decodeCursor(s.Cursor)
	if derr != nil {
		return err
	}
	if ferr := foreignCursorError(host, c.Topic, catalog.Name{}); status.CodeOf(ferr) == status.CursorTopicGone {
		return ferr
	}
	return err
}

// newest moves a cursor from the end to before approximately the newest n records. It steps back in each
// range by an equal share of n.
func (l *locator) newest(c cursors.Cursor, n uint64) cursors.Cursor {
	state := l.topic.State()
	share := ident.Offset(n / uint64(len(c.Entries)))
	for i := range c.Entries {
		p := &c.Entries[i].Place
		cr, _ := state.Info.Range(p.Range)
		if cr == nil {
			continue
		}
		l.segments.setOffset(cr, p, p.Offset-min(p.Offset-min(p.Offset, cr.First().Offset), share))
	}
	return c
}

// Resolve returns the normalized cursor for a start position.
func (l *Log) Resolve(ctx context.Context, s Start) (cursors.Cursor, error) {
	at, _, err := l.locator.resolve(ctx, s)
	if err != nil {
		return at, err
	}
	f, err := l.topic.State().Graph.Normalize(at)
	return f.Cursor, err
}

// Normalize returns the canonical form of a cursor for the topic's current ranges.
func (l *Log) Normalize(c cursors.Cursor) (cursors.Cursor, error) {
	l.topic.Refresh()
	f, err := l.topic.State().Graph.Normalize(c)
	return f.Cursor, err
}

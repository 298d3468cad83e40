package logreader

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// This file keeps positions at or before the stable offset: the first record of a partition's oldest open Kafka transaction. A reader that
// started beyond it would miss that transaction when it commits.

// UnknownStable stands for the stable offset of a partition of which this broker has no view. It is also Kafka's value for that.
const UnknownStable = -1

// stableOffset returns the known stable offset of a partition, which may be below its start. The caller must have taken end, the high
// watermark, before the call.
func (v *topicView) stableOffset(active *catalog.Range, end int64) int64 {
	switch view, used := v.topic.TxnView(active); {
	case view != nil:
		return min(view.Stable, end)
	case used:
		return UnknownStable
	}
	return end
}

// Stable returns the known last stable offset or UnknownStable, given the results of Bounds or SyncedBounds.
func (p Partition) Stable(start, end int64) int64 {
	if stable := p.l.stableOffset(p.Range(), end); stable != UnknownStable {
		return max(start, stable)
	}
	return UnknownStable
}

// hasTransactions reports whether the topic is known to have had a Kafka transaction.
func (v *topicView) hasTransactions() bool {
	state := v.topic.State()
	return state.Info.Partitioned() && slices.ContainsFunc(state.ActiveRanges, func(cr *catalog.Range) bool {
		_, used := v.topic.TxnView(cr)
		return used
	})
}

// stableEnd returns the cursor at which a reader has read everything that it can now.
func (l *locator) stableEnd() (cursors.Cursor, error) {
	for stale := 0; ; stale++ {
		state := l.topic.State()
		c := l.endOf(state)
		if !l.hasTransactions() {
			return c, nil
		}
		err := l.rewindToStable(state, &c)
		if l.topic.Refresh(); l.topic.State() != state && stale < maxStaleAttempts {
			continue
		}
		if errors.Is(err, storage.ErrOutOfRange) {
			err = status.New(status.Unavailable, "the end of topic %q is not readable yet", l.name.Short())
		}
		return c, err
	}
}

// confirmedEnd is like stableEnd, with all records and markers that were acknowledged before the call.
func (l *locator) confirmedEnd(ctx context.Context) (c cursors.Cursor, err error) {
	for range maxStaleAttempts {
		if err = l.topic.SyncWatermarks(ctx); err == nil {
			c, err = l.stableEnd()
		}
		if !errors.Is(err, errNoView) {
			break
		}
	}
	return c, err
}

// rewindToStable moves a cursor back from the high watermarks. A transaction that began before a partition was added also holds
// that one, because its keys must stay in order.
func (l *locator) rewindToStable(state *State, c *cursors.Cursor) error {
	var held []cursors.Place
	for i, active := range state.ActiveRanges {
		end := int64(active.KafkaOffset(c.Entries[i].Place.Users()))
		switch stable := l.stableOffset(active, end); {
		case stable == UnknownStable:
			return errNoView
		case stable < end:
			at, err := l.segments.stablePlace(state.Info.Chain(active), stable)
			if err != nil {
				return err
			}
			held = append(held, at)
		}
	}
	slices.SortFunc(held, func(a, b cursors.Place) int { return cmp.Compare(b.Range, a.Range) })
	for _, at := range held {
		cr, _ := state.Info.Range(at.Range)
		rewind(c, cr.KeyRange, at)
	}
	return nil
}

// stablePlace returns the location of the first readable record of a partition at or after its stable offset.
func (s *Segments) stablePlace(chain []*catalog.Range, stable int64) (cursors.Place, error) {
	var cr *catalog.Range
	for _, cr = range chain {
		if stable = max(stable, int64(cr.KafkaOffset(cr.First().UserBefore))); stable < int64(cr.KafkaOffset(cr.UsersBeforeEnd())) {
			break
		}
	}
	b := s.lastUndecided(cr.ID)
	if open, ok := cr.Find(b.base); ok && open.ID == b.segment && b.kafkaOffset == stable {
		return cursors.Place{Range: cr.ID, Epoch: open.Epoch, Offset: b.base, Hidden: uint64(b.base) - (uint64(stable) - cr.KafkaOffset(0))}, nil
	}
	at, err := s.placeOfKafkaOffset(cr, stable)
	if err != nil {
		return at, err
	}
	return s.skipInternal(cr, at)
}

// skipInternal moves a location past the batches without Kafka offsets that follow it, which may be the copies of a redrive.
func (s *Segments) skipInternal(cr *catalog.Range, at cursors.Place) (cursors.Place, error) {
	for s.lostAt(cr, at.Offset) == nil {
		r, err := s.readRange(cr, at.Offset, storage.Limit{Bytes: minPartBytes}, readUncommitted)
		if err != nil || len(r.List) == 0 {
			return at, err
		}
		for _, b := range r.List {
			h, err := batch.ParseHeader(b)
			if err != nil || h.Kind == batch.Data {
				r.Release()
				return at, err
			}
			at.Epoch, at.Offset, at.Hidden = h.Epoch, h.End(), h.Hidden(h.End())
		}
		r.Release()
	}
	return at, nil
}

// limitToStable moves a cursor back where it is beyond the stable offset, once the leaders have confirmed that.
func (l *locator) limitToStable(ctx context.Context, c cursors.Cursor) (cursors.Cursor, error) {
	if !l.hasTransactions() {
		return c, nil
	}
	if end, err := l.stableEnd(); err == nil && end.Reached(c) {
		return c, nil
	}
	end, err := l.confirmedEnd(ctx)
	if err != nil {
		return c, err
	}
	return c.Until(end), nil
}

// resolveEnd is like resolveBound for the upper bound of a read, which must be able to reach it.
func (l *locator) resolveEnd(ctx context.Context, s Start) (cursors.Cursor, error) {
	c, err := l.resolveBound(ctx, s)
	if err != nil || s.Kind != StartCursor {
		return c, err
	}
	return l.limitToStable(ctx, c)
}

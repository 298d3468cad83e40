package redisstreams

import (
	"context"
	"errors"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/base/timeofday"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/redisstream"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// An erasure takes the steps of reclaiming space (see reclaim.go), however little is dead. A removed entry precedes the event
// that removed it, so the log has no entry that was removed by some time if it has no such event from before that time.

// Erasure is the progress of erasing the removed entries of one topic. The zero value knows nothing about the topic.
type Erasure struct {
	// Through is the time up to which all removed entries are erased, unless Retained explains why they stay.
	Through  ident.Timestamp
	Retained string
	// cut is the topic's catalog entry after its segments were sealed, at the time sealed. It is kept until they are
	// deleted, so that the next attempt does not copy the streams again.
	cut    *catalog.Topic
	sealed ident.Timestamp
}

// Covers reports whether Erase has nothing to do for a cutoff, given the current time.
func (e *Erasure) Covers(cutoff, now ident.Timestamp) bool {
	return cutoff <= e.Through && e.Through <= now
}

// ErrHeld means that an erasure must wait for groups or queues.
var ErrHeld = errors.New("groups or queues of the topic have not processed its records yet: let them catch up, or delete them")

// Erase removes the entries that were deleted or trimmed up to the cutoff from a topic's log, and updates e.
func (s *Store) Erase(ctx context.Context, t *topics.Topic, cutoff ident.Timestamp, e *Erasure) error {
	if e.Through > s.broker.Now() {
		*e = Erasure{} // the clock was set back
	}
	for e.Through < cutoff {
		if e.cut == nil || !t.Info().RewritesStreams() {
			if err := s.cutIfRemoved(ctx, t, cutoff, e); err != nil || e.cut == nil {
				return err
			}
		}
		if err := s.eraseCut(ctx, t, e.cut); err != nil {
			return err
		}
		*e = Erasure{Through: e.sealed}
	}
	return nil
}

// cutIfRemoved seals the open segments if entries were removed up to the cutoff and can be erased. Otherwise it advances
// e.Through as far as the log allows, so that the log need not be read again until then.
func (s *Store) cutIfRemoved(ctx context.Context, t *topics.Topic, cutoff ident.Timestamp, e *Erasure) error {
	now := s.broker.Now() - 1 // a later removal can have the current time
	through := now
	err := s.scan(t, func(r *record.Record, _ keyindex.Version) error {
		switch at := ident.Timestamp(r.AppendTime.UnixMicro()); {
		case !redisstream.RemovesEntries(r):
		case timeofday.IsAhead(at, s.broker.Now()):
			through = 0 // its age is unknown
		default:
			through = min(through, at-1)
		}
		return ctx.Err()
	})
	switch {
	case errors.Is(err, errOtherData):
		*e = Erasure{Through: now, Retained: "removed entries of Redis streams stay, because the topic also has other records: move those to another topic"}
	case err != nil:
		return err
	case through >= min(cutoff, now):
		*e = Erasure{Through: through}
	case !t.Info().RewritesStreams():
		*e = Erasure{Through: now, Retained: "removed entries of Redis streams stay until retention-age or retention-bytes deletes them"}
	default:
		sealed := s.broker.Now() - 1
		cut, err := t.SealSegments(ctx)
		e.cut, e.sealed = cut, sealed
		return err
	}
	return nil
}

// eraseCut rewrites the streams, and deletes the segments that are sealed in cut.
func (s *Store) eraseCut(ctx context.Context, t *topics.Topic, cut *catalog.Topic) error {
	tasks.Pause(ctx, reclaimInterval) // for readers of the log
	if held, err := t.ReadersHold(cut); err != nil {
		return err
	} else if held {
		return ErrHeld
	}
	if size := t.Bytes(); !t.HasSpaceToCopy(size) {
		dead, err := s.survey(t)
		if err != nil {
			return err
		}
		if !t.HasSpaceToCopy(uint64((1 - dead + surveyError) * float64(size))) {
			return status.New(status.DiskFull, "the disk has no space for a copy of the live entries")
		}
	}
	if err := s.makeRedundant(t, cut); err != nil {
		return err
	}
	const trimAttempts = 3 // a trim conflicts with a change of settings, and may have to wait for a producer snapshot
	for range trimAttempts {
		if complete, err := t.TrimSealed(ctx, cut, keyindex.Version{}); complete || err != nil {
			return err
		}
		tasks.Pause(ctx, reclaimInterval)
	}
	return status.New(status.Unavailable, "the old segments could not be deleted yet")
}

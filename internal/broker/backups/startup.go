package backups

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// A primary is usually down when its standby is promoted. When it returns, only a majority can make it read-only, and that majority could
// commit writes first. So each node reads the marker before it serves, and rejects writes by itself until the catalog has the mode.

const (
	// startupMarkerTimeout is how long an unreachable bucket delays the start of a node.
	startupMarkerTimeout = 3 * time.Second
	// These limit the pause between two attempts to record a promotion.
	minRecordInterval = 100 * time.Millisecond
	maxRecordInterval = 10 * time.Second
)

// SuspendIfPromoted suspends this node's writes if the bucket has the marker of a standby, and reports whether it did. The caller must then
// run RecordPromotion. It needs only the local catalog.
func (s *Switch) SuspendIfPromoted(ctx context.Context) bool {
	found, err := s.hasMarker(ctx)
	if found {
		s.cfg.Log.Error("a standby has been promoted, so this cluster must not accept writes")
		s.cfg.Control.SuspendWrites(true)
	} else if err != nil {
		s.cfg.Log.Warn("cannot check whether a standby was promoted while this node was down", "err", err)
	}
	return found
}

func (s *Switch) hasMarker(ctx context.Context) (bool, error) {
	record := s.cfg.bucketRecord()
	if s.cfg.Bucket == nil || record.Owner.IsZero() {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, startupMarkerTimeout)
	defer cancel()
	_, found, err := archive.ReadPromotion(ctx, s.cfg.Bucket, record.Owner)
	return found, err
}

// RecordPromotion makes the cluster read-only, and then ends the suspension. It retries until ctx is done.
func (s *Switch) RecordPromotion(ctx context.Context) {
	for attempt := 1; ctx.Err() == nil; attempt++ {
		err := s.change(ctx, func(site catalog.Site) (catalog.Site, error) {
			// An operator may have discarded the marker while this node was cut off.
			if found, err := s.hasMarker(ctx); !found {
				return site, err
			}
			return site.Superseded(s.cfg.Clock.Timestamp()), nil
		})
		if err == nil {
			s.cfg.Control.SuspendWrites(false)
			return
		}
		s.cfg.Log.Debug("failed to make the cluster read-only", "err", err)
		tasks.Pause(ctx, backoff.Policy{Min: minRecordInterval, Max: maxRecordInterval}.Delay(attempt))
	}
}

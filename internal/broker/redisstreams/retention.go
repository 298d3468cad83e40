package redisstreams

import (
	"cmp"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/state/redisstream"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// Retention deletes old entries, but it must not delete groups. Before it deletes segments, it calls saveGroups, which
// appends a checkpoint for each stream with group events in them. The broker that applies retention may not serve
// Redis, so the streams in use are also checkpointed periodically.

// checkpointsPerRetention is how many times the consumer groups of an active stream are appended to the log
// again within the topic's retention limit, so that retention does not delete them.
const checkpointsPerRetention = 4

// needsCheckpoint reports whether the stream has groups whose records retention may remove soon. The age of
// these records is unknown just after the stream is loaded, so any retention limit then requires a checkpoint.
func (q *Queue) needsCheckpoint() bool {
	if len(q.state.Groups()) == 0 {
		return false
	}
	settings := &q.log.topic.Info().Settings
	age, bytes := settings.RetentionAge, settings.RetentionBytes
	if q.lastCheckpoint.IsZero() {
		return age > 0 || bytes > 0
	}
	return age > 0 && time.Since(q.lastCheckpoint) >= age/checkpointsPerRetention ||
		bytes > 0 && q.log.appended.Load()-q.checkpointLogBytes >= bytes/checkpointsPerRetention
}

// maxRetentionDelay is how long retention is postponed if saving the streams' consumer groups fails, or itself
// fills much of the retention limit.
const maxRetentionDelay = time.Minute

type guardState struct {
	failingSince, pausedUntil time.Time
}

// saveGroups implements topics.RetentionGuard.
func (s *Store) saveGroups(t *topics.Topic, info *catalog.Topic, gone []planner.Expiry) bool {
	l := s.logOf(t)
	if len(gone) == 0 || time.Now().Before(l.pausedUntil) {
		return false
	}
	keys, readErr := streamsWithGroups(t, info, gone)
	var checkpoints errgroup.Group
	checkpoints.SetLimit(maxConcurrentRewrites)
	var written atomic.Uint64
	for key := range keys {
		checkpoints.Go(func() error {
			return s.rewrite(rewriteJob{topic: t.Name(), key: []byte(key), frees: true, written: &written})
		})
	}
	err := cmp.Or(checkpoints.Wait(), readErr)
	if limit := info.Settings.RetentionBytes; limit > 0 && written.Load() > limit/2 {
		// The saved consumer groups fill over half of the retention limit. Pause retention, or each save would
		// push the previous one out and trigger another save.
		l.pausedUntil = time.Now().Add(maxRetentionDelay)
	}
	if err != nil {
		l.failingSince = cmp.Or(l.failingSince, time.Now())
		// Postpone retention after a failure, but not for long, and not if the disk is full and needs retention
		// to free space.
		if s.ctx.Err() != nil || status.CodeOf(err) != status.DiskFull && time.Since(l.failingSince) < maxRetentionDelay {
			return false
		}
		s.cfg.Log.Warn("retention may delete groups of Redis streams: failed to save them", "topic", t.Name(), "err", err)
	}
	l.failingSince = time.Time{}
	return true
}

// streamsWithGroups returns the keys that have group events in the listed segments. After an error it returns those
// found so far.
func streamsWithGroups(t *topics.Topic, info *catalog.Topic, gone []planner.Expiry) (map[string]bool, error) {
	keys := map[string]bool{}
	for _, x := range gone {
		cr, _ := info.Range(x.Range)
		for i := 0; i < len(cr.Segments) && cr.Segments[i].ID <= x.Through; i++ {
			for at := cr.Segments[i].Base; at < cr.Segments[i].End; {
				batches, err := t.Log().Segments().ReadRange(cr, at, storage.Limit{Bytes: fetchBytes, Records: batch.MaxRecords})
				if err == nil && len(batches.List) == 0 {
					err = logreader.ErrShortReplica
				}
				if err == nil {
					at, err = addGroupKeys(keys, batches.List)
					batches.Release()
				}
				if err != nil {
					return keys, err
				}
			}
		}
	}
	return keys, nil
}

// addGroupKeys adds the keys of the group events in batches, and returns the offset after the last batch.
func addGroupKeys(keys map[string]bool, batches [][]byte) (end ident.Offset, err error) {
	var r batch.Reader
	for _, b := range batches {
		if err := r.Reset(b); err != nil {
			return 0, err
		}
		for r.Next() {
			for name, value := range r.Record().Headers() {
				if string(name) == redisstream.Header && redisstream.ConcernsGroup(value) {
					keys[string(r.Record().Key)] = true
				}
			}
		}
		if err := r.Err(); err != nil {
			return 0, err
		}
	}
	return r.Header().End(), nil
}

package redisstreams

import (
	"context"
	"errors"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/redisstream"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// current reports whether the state matches the log, and returns the version of the stream's newest record. The
// version is zero if there is no such record, and may be zero if that record deletes the stream.
func (q *Queue) current(ctx context.Context) (newest keyindex.Version, current bool, err error) {
	version, ok := q.store.broker.TryVersion(q.topic, q.key)
	if !ok {
		v, err := q.store.broker.ReadKey(ctx, kv.KeyRead{Topic: q.topic, Key: q.key})
		if err != nil {
			return newest, false, err
		}
		if v.Version == "" {
			return newest, !q.state.Exists, nil // the stream never existed, or an older leader has found it deleted
		}
		version = v.Version
	}
	if version != "" {
		newest, err = keyindex.ParseVersion(version)
	}
	return newest, err == nil && newest == q.history.Version, err
}

// reset discards the state, so that the next load rebuilds it from the log.
func (q *Queue) reset() {
	q.state, q.history, q.loaded, q.hinted = redisstream.Stream{}, redisstream.History{}, false, false
}

// load brings the stream's state up to date with the log, unless it is already loaded. The caller sets stale if
// it has just found that the state differs from the log.
func (q *Queue) load(ctx context.Context, stale bool) error {
	if q.loaded {
		return nil
	}
	t, err := q.store.broker.Lookup(q.topic)
	if err != nil {
		return err
	}
	before := q.history.Version
	if q.log == nil || q.log.topic.ID() != t.ID() { // a recreated topic must not inherit the state of the deleted one
		q.log = q.store.logOf(t)
		q.reset()
	}
	// A new stream needs no replay. But a leader of an older release does not tell other brokers whether it is new or
	// deleted. A conditional append to a deleted stream needs the version of its last record, which only a replay
	// finds.
	var start keyindex.Version
	if q.history.Version == start {
		newest, current, err := q.current(ctx)
		if q.loaded = current && !stale; q.loaded || err != nil {
			return err
		}
		start = q.findBase(ctx, newest)
	}
	if err := q.catchUp(ctx, start); err != nil {
		return err
	}
	if q.history.Version == (keyindex.Version{}) {
		// The replay found no record, but the leader's key index may still list one that was trimmed. Looking
		// the key up makes the leader drop that stale entry.
		if _, err := q.store.Exists(ctx, q.topic, q.key); err != nil {
			return err
		}
	}
	if q.loaded = true; q.history.Version != before {
		q.wakeReaders()
	}
	return nil
}

// findBase looks for a shortcut for loading a stream, so that its whole history need not be replayed. It reads
// the stream's newest record and returns the starting version suggested in its header, or the record's own
// version if it deletes the stream. The result is only a hint, which the replay verifies. Zero means that the
// replay must start at the beginning of the log.
func (q *Queue) findBase(ctx context.Context, newest keyindex.Version) (base keyindex.Version) {
	if newest == base || !q.log.topic.Info().HoldsRedisStreams() {
		return base
	}
	// Ignore errors: if one persists, the replay reports it.
	_, _ = q.fetch(ctx, logreader.StartAtVersion(q.key, newest), 1, func(r *record.Record, at keyindex.Version) error {
		if hint, ok := redisstream.HeaderOf(r, redisstream.BaseHeader); ok {
			base, _ = keyindex.ParseVersion(string(hint))
		} else if r.Deleted {
			base = at
		}
		return nil
	})
	return base
}

// errRestart means that a replay has missed records and must start again at the beginning of the log.
var errRestart = errors.New("records were trimmed from the log while Redis streams were being loaded from it")

// catchUp replays the records that have not been applied to the state yet. If the state is empty and hint is
// not zero, it first tries to start at the version hint instead of at the beginning of the log.
func (q *Queue) catchUp(ctx context.Context, hint keyindex.Version) error {
	var from logreader.Start
	switch {
	case q.history.Version != keyindex.Version{}:
		from = logreader.StartAtVersion(q.key, q.history.Version)
	case hint != keyindex.Version{}:
		from, q.hinted = logreader.StartAtVersion(q.key, hint), true
	}
	for gaps := map[string]bool{}; ; from = (logreader.Start{}) {
		err := q.replay(ctx, from, gaps)
		invalid := from.Kind == logreader.StartVersion && status.CodeOf(err) == status.CursorInvalid
		// A replay that started in the middle of the log yields the stream's full state only if it passed a
		// deletion of the stream, or a rewrite that appended all its contents again.
		if invalid || errors.Is(err, errRestart) || err == nil && q.hinted && q.history.Base == (keyindex.Version{}) {
			q.reset()
			continue
		}
		q.hinted = q.hinted && err != nil && q.history.Version != keyindex.Version{}
		return err
	}
}

// replay applies the stream's records from the given position to the end of the log. If the state is not empty,
// the first record read must be the last one already applied. Trimming removes the oldest records first, so
// finding that record proves that none was missed. gaps holds the gaps in the log that have already caused a
// restart and are therefore treated as permanent.
func (q *Queue) replay(ctx context.Context, from logreader.Start, gaps map[string]bool) error {
	connected := q.history.Version == keyindex.Version{}
	for {
		empty := q.history.Version == keyindex.Version{}
		d, err := q.fetch(ctx, from, 0, func(r *record.Record, at keyindex.Version) error {
			if !connected {
				if connected = at == q.history.Version; !connected {
					return errRestart
				}
				return nil
			}
			e := q.state.Replay(r, at, r.AppendTime)
			q.history.Add(&e, at)
			return nil
		})
		q.account()
		switch {
		case d.Gap != nil && d.Gap.Reason == logreader.GapRetention && !empty && !gaps[d.Start]:
			gaps[d.Start] = true
			// Discard the state even if the fetch also failed, because this gap will not trigger another
			// restart.
			q.reset()
			return errRestart
		case err != nil:
			return err
		case d.AtEnd && !connected:
			return errRestart
		case d.AtEnd:
			return nil
		}
		from = logreader.Start{Kind: logreader.StartCursor, Cursor: d.Cursor}
	}
}

// fetchBytes limits the size of one fetch.
const fetchBytes = 1 << 20

// fetch reads up to maxRecords of the stream's records, or the default number if that is 0, and calls f for each. The
// record is valid only during the call. The returned delivery has been released.
func (q *Queue) fetch(ctx context.Context, from logreader.Start, maxRecords int, f func(*record.Record, keyindex.Version) error,
) (logreader.Delivery, error) {
	if err := q.store.replays.Acquire(ctx, 1); err != nil {
		return logreader.Delivery{}, status.New(status.Overloaded, "too many streams are being loaded: %w", err)
	}
	defer q.store.replays.Release(1)
	return q.store.fetch(ctx, logreader.FetchRequest{
		Topic: q.topic, Start: from, Filter: logreader.Filter{Key: q.key}, MaxRecords: maxRecords, MaxBytes: fetchBytes,
	}, f)
}

func (s *Store) fetch(ctx context.Context, req logreader.FetchRequest, f func(*record.Record, keyindex.Version) error,
) (logreader.Delivery, error) {
	d, err := s.broker.Fetch(ctx, req)
	if err != nil {
		return d, err
	}
	defer d.Release()
	var r batch.Reader
	var rec record.Record
	return d, d.Each(&r, func(v *batch.View, _ int) error {
		rec = v.Shared()
		return f(&rec, keyindex.VersionOf(r.Header(), v))
	})
}

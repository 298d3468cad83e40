package logreader

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/status"
)

// Fetch reads records from req.Start onwards. If there are none, it waits up to req.Wait for the first one. The
// errors are cursor_invalid, cursor_topic_gone, invalid_argument, data_corrupt, unavailable, and canceled if
// ctx is done.
func (l *Log) Fetch(ctx context.Context, req FetchRequest) (Delivery, error) {
	began := time.Now()
	if err := req.Filter.check(); err != nil {
		return Delivery{}, err
	}
	at, gap, err := l.locator.resolve(ctx, req.Start)
	if err != nil {
		return Delivery{}, err
	}
	if req.End != nil {
		end, err := l.locator.resolveEnd(ctx, *req.End)
		if err != nil {
			return Delivery{}, err
		}
		req.Filter.until, req.Wait = boundaryOf(l.info(), end), 0
	}
	limit := readLimits{clampLimit(req.MaxRecords, maxFetchRecords), clampLimit(req.MaxBytes, MaxFetchBytes), req.Compression}
	var expired <-chan time.Time
	if wait := min(req.Wait, MaxWait); wait > 0 {
		timer := time.NewTimer(wait)
		defer timer.Stop()
		expired = timer.C
	}
	var late <-chan time.Time
	// If the request has an end position, resolving it has already fetched the leaders' high watermarks.
	for current, syncs := req.End != nil, 0; ; {
		changed := l.Notifier.Watch()
		s, err := l.readConfirmed(ctx, at, limit, req.Filter, &current)
		if err != nil {
			return Delivery{}, err
		}
		s.gap = gap.merge(s.gap)
		if s.unconfirmed && s.records == 0 && s.gap == nil {
			if syncs++; syncs > maxStaleAttempts {
				return Delivery{}, errNoView
			}
			// With nothing to deliver, the fetch can afford to wait for a new leader.
			if err := l.topic.SyncWatermarksIn(ctx, s.decidingKeys(at)); err != nil {
				return Delivery{}, err
			}
			current = true
			continue
		}
		if s.records > 0 || s.gap != nil || !s.atEnd || expired == nil {
			if req.Unmetered {
				return s.delivery(), nil
			}
			l.metrics.Fetch.Observe(time.Since(began).Seconds())
			return l.delivery(&s), nil
		}
		at = s.next
		if late == nil && (s.advanced > 0 || req.Skipped) {
			late = progressTimer(&at)
		}
		if err := l.prepareToWait(ctx, &at); err != nil {
			return Delivery{}, err
		}
		select {
		case <-changed:
			began = time.Now()
		case <-expired:
			return l.delivery(&s), nil
		case <-late:
			return l.delivery(&s), nil
		case <-ctx.Done():
			return Delivery{}, status.New(status.Canceled, "the fetch was canceled: %w", ctx.Err())
		case <-l.host.Done():
			return Delivery{}, l.host.Closed()
		}
	}
}

// progressTimer returns a timer that ends a long poll which has only skipped other readers' records, so that a
// group member can report its progress. A smaller share of the key space implies more readers and gets a longer
// delay, which keeps the group as a whole at about 50 such responses per second. It returns nil for a cursor
// that covers all keys.
func progressTimer(at *cursors.Cursor) <-chan time.Time {
	const all, each = 1 << 32, 20 * time.Millisecond
	width := uint64(0)
	for _, b := range at.KeyRanges() {
		width += uint64(b.Last-b.First)/all + 1
	}
	if width >= all {
		return nil
	}
	return time.After(min(each*time.Duration(all/max(width, 1)), MaxWait))
}

func clampLimit(n, most int) int {
	if n <= 0 || n > most {
		return most
	}
	return n
}

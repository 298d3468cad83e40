package httpfront

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/reading/keytable"
	"github.com/quirelog/quire/internal/stream"
)

const (
	// maxWait bounds a long poll. Proxies cut what is silent for longer.
	maxWait = time.Minute
	// maxRead is how many records an answer has at most.
	maxRead = 10_000
	// readBytes is about how much an answer has at most, but for its first record.
	readBytes = 1 << 20
	// pollBytes is what a long poll has read when it gets its first record.
	pollBytes = 64 << 10
	// searchTime is how long a reading goes on that has found nothing by its filter yet, whatever its wait.
	searchTime = 5 * time.Second
)

// read answers with records, or follows them.
func (q *request) read() error {
	req, err := q.reading()
	if err != nil {
		return err
	}
	if q.accepts("text/event-stream") {
		return q.follow(req)
	}
	if req.MaxRecords, err = q.number("max", maxRead, maxRead); err != nil {
		return err
	}
	wait, err := q.duration("wait", 0)
	if err != nil {
		return err
	}
	if q.Method == http.MethodHead { // there is no body to wait for
		wait = 0
	}
	ctx, cancel := q.waiting()
	defer cancel()
	d, release, err := q.fetch(ctx, req, min(wait, maxWait))
	if err != nil {
		return err
	}
	defer release()
	h := q.w.Header()
	h.Set("Content-Type", linesType)
	h.Set("Cache-Control", "no-store")
	q.cursor(d.Cursor)
	out := newLines(q.w)
	defer out.end()
	out.versions = req.Filter.Key != nil
	write := out.delivery
	if q.accepts(recordCursorsParameter) {
		write = out.deliveryWithCursors
	}
	if err := write(&d); err != nil {
		return err
	}
	out.cursor(d.Cursor, d.AtEnd)
	return out.flush()
}

// reading is what the query says of where to read.
func (q *request) reading() (req stream.FetchRequest, err error) {
	req.Topic = q.topic
	if req.Filter, err = q.filter(); err != nil {
		return req, err
	}
	switch from := q.query.Get("from"); {
	case from == "":
	case from[0] == 'v' && req.Filter.Key != nil:
		req.Start, err = q.behind(req.Filter.Key, from)
	default:
		req.Start, err = startOf(from)
	}
	return req, err
}

// behind is where the records of a key begin that came after one with a version.
func (q *request) behind(key []byte, version string) (stream.Start, error) {
	if err := q.broker.Needs(2, "to read from a version on"); err != nil {
		return stream.Start{}, err
	}
	v, err := leader.ParseVersion(version)
	if err != nil {
		return stream.Start{}, err
	}
	v.Offset++
	return stream.StartAtVersion(key, v), nil
}

// recordsFrom asks for the records of a key, from the one with a version on.
func (q *request) recordsFrom(key []byte, v keytable.Version) stream.FetchRequest {
	return stream.FetchRequest{Topic: q.topic, Filter: stream.Filter{Key: key}, Start: stream.StartAtVersion(key, v)}
}

// fetch reads a stretch, with memory borrowed for it. Where a filter has found nothing it goes on for a while,
// so that an answer without records seldom has more behind it.
func (q *request) fetch(ctx context.Context, req stream.FetchRequest, wait time.Duration) (stream.Delivery, func(), error) {
	until, search := time.Now().Add(wait), time.Now().Add(searchTime)
	for {
		release, err := q.borrow(readBytes)
		if err != nil {
			return stream.Delivery{}, nil, err
		}
		req.Wait, req.MaxBytes = 0, readBytes
		d, err := q.broker.Fetch(ctx, req)
		if err != nil {
			release()
			return d, nil, told(ctx, err)
		}
		if len(d.Slices) > 0 || d.Gap != nil || d.AtEnd && time.Until(until) <= 0 || !d.AtEnd && time.Now().After(search) {
			return d, func() { d.Release(); release() }, nil
		}
		release() // who waits holds nothing
		req.Start = stream.Start{Kind: stream.StartCursor, Cursor: d.Cursor}
		if !d.AtEnd {
			continue
		}
		req.Wait, req.MaxBytes = time.Until(until), pollBytes
		d, err = q.broker.Fetch(ctx, req)
		if err != nil {
			return d, nil, told(ctx, err)
		}
		if len(d.Slices) > 0 || d.Gap != nil {
			return d, d.Release, nil
		}
		req.Start.Cursor = d.Cursor
	}
}

// reasons are those of gaps, by their names.
func reasonOf(r stream.GapReason) string {
	switch r {
	case stream.GapRetention:
		return "retention"
	case stream.GapOverflow:
		return "overflow"
	case stream.GapLost:
		return "lost"
	case stream.GapCompaction:
		return "compaction"
	}
	return "reason " + strconv.Itoa(int(r))
}

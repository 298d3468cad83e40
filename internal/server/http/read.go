package httpfront

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
)

const (
	// maxWait limits a long poll, because proxies close connections that are idle for longer.
	maxWait = time.Minute
	// maxRead is the maximum number of records in a response.
	maxRead = 10_000
	// readBytes is the approximate size limit of a response. The first record may exceed it.
	readBytes = 1 << 20
	// pollBytes limits the fetch that waits in a long poll, which holds no memory reservation.
	pollBytes = 64 << 10
	// searchTimeout limits how long a filtered read scans without finding a match, regardless of its wait
	// parameter.
	searchTimeout = 5 * time.Second
)

// read responds with records as JSON Lines, or streams them as server-sent events if the client accepts those.
func (q *request) read() error {
	req, err := q.parseFetchRequest()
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
	ctx, cancel := q.waitContext()
	defer cancel()
	d, release, err := q.fetch(ctx, req, min(wait, maxWait))
	if err != nil {
		return err
	}
	defer release()
	h := q.w.Header()
	h.Set("Content-Type", linesType)
	h.Set("Cache-Control", "no-store")
	q.setCursorHeader(d.Cursor)
	out := newLineWriter(q.w)
	defer out.release()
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

// parseFetchRequest builds a fetch request from the topic, filter and start position of the request.
func (q *request) parseFetchRequest() (req logreader.FetchRequest, err error) {
	req.Topic = q.topic
	if req.Filter, err = q.filter(); err != nil {
		return req, err
	}
	switch from := q.query.Get("from"); {
	case from == "":
	case from[0] == 'v' && req.Filter.Key != nil:
		req.Start, err = q.startAfterVersion(req.Filter.Key, from)
	default:
		req.Start, err = parseStart(from)
	}
	return req, err
}

// startAfterVersion returns the start position for the records of key that follow the given version.
func (q *request) startAfterVersion(key []byte, version string) (logreader.Start, error) {
	if err := q.broker.RequireFeatureLevel(2, "reading from a key version"); err != nil {
		return logreader.Start{}, err
	}
	v, err := leader.ParseVersion(version)
	if err != nil {
		return logreader.Start{}, err
	}
	v.Offset++
	return logreader.StartAtVersion(key, v), nil
}

// recordsFrom returns a request for the records of key, starting at version v.
func (q *request) recordsFrom(key []byte, v keyindex.Version) logreader.FetchRequest {
	return logreader.FetchRequest{Topic: q.topic, Filter: logreader.Filter{Key: key}, Start: logreader.StartAtVersion(key, v)}
}

// fetch reads one delivery, waiting up to wait for a record. It reserves memory for the read, and the caller
// must call the returned function to release it. If a filter matches nothing, fetch keeps scanning for up to
// searchTimeout, so that an empty response usually means the end of the topic.
func (q *request) fetch(ctx context.Context, req logreader.FetchRequest, wait time.Duration) (logreader.Delivery, func(), error) {
	until, search := time.Now().Add(wait), time.Now().Add(searchTimeout)
	for {
		release, err := q.reserveMemory(readBytes)
		if err != nil {
			return logreader.Delivery{}, nil, err
		}
		req.Wait, req.MaxBytes = 0, readBytes
		d, err := q.broker.Fetch(ctx, req)
		if err != nil {
			release()
			return d, nil, causeIfDone(ctx, err)
		}
		if len(d.Slices) > 0 || d.Gap != nil || d.AtEnd && time.Until(until) <= 0 || !d.AtEnd && time.Now().After(search) {
			return d, func() { d.Release(); release() }, nil
		}
		release() // hold no memory while waiting
		req.Start = logreader.Start{Kind: logreader.StartCursor, Cursor: d.Cursor}
		if !d.AtEnd {
			continue
		}
		req.Wait, req.MaxBytes = time.Until(until), pollBytes
		d, err = q.broker.Fetch(ctx, req)
		if err != nil {
			return d, nil, causeIfDone(ctx, err)
		}
		if len(d.Slices) > 0 || d.Gap != nil {
			return d, d.Release, nil
		}
		req.Start.Cursor = d.Cursor
	}
}

// reasonOf returns the name of a gap reason in JSON output.
func reasonOf(r logreader.GapReason) string {
	switch r {
	case logreader.GapRetention:
		return "retention"
	case logreader.GapOverflow:
		return "overflow"
	case logreader.GapLost:
		return "lost"
	case logreader.GapCompaction:
		return "compaction"
	}
	return "reason " + strconv.Itoa(int(r))
}

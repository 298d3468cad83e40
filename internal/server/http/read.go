package httpfront

import (
	"context"
	"errors"
	"math"
	"net/http"
	"strconv"
	"time"

	"github.com/quirelog/quire/internal/server/api"
)

const (
	// maxWait limits a long poll, because proxies close connections that are idle for longer.
	maxWait = time.Minute
	// maxRead is the maximum number of records in a response.
	maxRead = 10_000
	// readBytes is the approximate size limit of a response. The first record may exceed it.
	readBytes = 1 << 20
	// pollBytes limits how much a long poll fetches when records arrive. It must be small, because a waiting
	// poll has reserved no memory.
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
		if err := q.rejectParams("server-sent events", "to", "last", "before", "ids", "contains", "ignore-case"); err != nil {
			return err
		}
		return q.follow(req)
	}
	if q.query.Has("last") || q.query.Has("before") || q.query.Has("contains") {
		return q.readBackward(&req)
	}
	if err := q.rejectParams("a read without contains", "ignore-case"); err != nil {
		return err
	}
	if req.End, err = q.parseEnd(); err != nil {
		return err
	}
	ids, err := q.flag("ids")
	if err != nil {
		return err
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
	out.versions, out.ids = req.Filter.Key != nil, ids
	write := out.delivery
	if q.accepts(recordCursorsParameter) {
		write = out.deliveryWithCursors
	}
	if err := write(&d); err != nil {
		return err
	}
	if f := &req.Filter; f.Key != nil || f.Prefix != nil || f.Headers != nil {
		out.scanned = d.Scanned
	}
	out.cursor(d.Cursor, d.AtEnd)
	return out.flush()
}

// parseFetchRequest builds a fetch request from the topic, filter and start position of the request.
func (q *request) parseFetchRequest() (req api.FetchRequest, err error) {
	req.Topic = q.topic
	if req.Filter, err = q.filter(); err != nil {
		return req, err
	}
	if req.Filter.Headers, err = q.headerFilter(); err != nil {
		return req, err
	}
	switch from := q.query.Get("from"); {
	case from == "":
	case from[0] == 'v' && req.Filter.Key != nil:
		req.Start, err = q.session.Log().StartAfterVersion(req.Filter.Key, from)
	default:
		req.Start, err = q.parseStart(from)
	}
	return req, err
}

// parseEnd returns the position at which a forward read stops, or nil if it has none.
func (q *request) parseEnd() (*api.Start, error) {
	if !q.query.Has("to") {
		return nil, nil
	}
	if err := q.rejectParams("a read with an upper bound", "wait"); err != nil {
		return nil, err
	}
	end, err := q.parseStart(q.query.Get("to"))
	return &end, err
}

// fetch reads records, waiting up to the given duration for the first. It reserves memory for the read, and the
// caller must call the returned function to release it. If a filter matches nothing, fetch keeps scanning for
// up to searchTimeout, so that an empty response usually means the end of the topic.
func (q *request) fetch(ctx context.Context, req api.FetchRequest, wait time.Duration) (api.Delivery, func(), error) {
	until, search := time.Now().Add(wait), time.Now().Add(searchTimeout)
	// A fetch returns whole batches, so its result can exceed the memory reserved for it. In that case, reserve
	// more and read again.
	room, limit := int64(readBytes), 2*readBytes
	scanned := 0
	for {
		release, err := q.reserveMemory(room)
		if err != nil {
			return api.Delivery{}, nil, err
		}
		req.Wait, req.MaxBytes = 0, readBytes
		d, fits, err := q.session.Log().FetchWithin(q.Context(), req, limit)
		if err != nil {
			release()
			return d, nil, causeIfDone(q.Context(), err)
		}
		if !fits {
			release()
			room, limit = deliveryCost(api.MaxFetchBytes), math.MaxInt
			continue
		}
		scanned += d.Scanned
		d.Scanned = scanned
		if len(d.Slices) > 0 || d.Gap != nil || d.AtEnd && time.Until(until) <= 0 || !d.AtEnd && time.Now().After(search) {
			return d, func() { d.Release(); release() }, nil
		}
		release() // hold no memory while waiting
		req.Start = api.Start{Kind: api.StartCursor, Cursor: d.Cursor}
		if !d.AtEnd {
			continue
		}
		req.Wait, req.MaxBytes = time.Until(until), pollBytes
		d, fits, err = q.session.Log().FetchWithin(ctx, req, 2*pollBytes)
		if err = causeIfDone(ctx, err); errors.Is(err, errDraining) { // a shutdown only ends the wait
			return api.Delivery{Cursor: req.Start.Cursor, AtEnd: true}, func() {}, nil
		}
		if err != nil {
			return d, nil, err
		}
		if len(d.Slices) > 0 || d.Gap != nil {
			d.Scanned += scanned
			return d, d.Release, nil
		}
		if fits {
			req.Start.Cursor = d.Cursor
		}
	}
}

// reasonOf returns the JSON name for the reason why a reader has missed records.
func reasonOf(r api.GapReason) string {
	switch r {
	case api.GapRetention:
		return "retention"
	case api.GapOverflow:
		return "overflow"
	case api.GapLost:
		return "lost"
	case api.GapCompaction:
		return "compaction"
	case api.GapTrim:
		return "trim"
	}
	return "reason " + strconv.Itoa(int(r))
}

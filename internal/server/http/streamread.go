package httpfront

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/durablestream"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

const (
	// streamPollTimeout is how long a long poll on a stream waits. Some clients time out after 5 seconds.
	streamPollTimeout = 4 * time.Second
	// streamSSEDuration limits an SSE response. The client then reconnects, which lets proxies rebalance it.
	streamSSEDuration = time.Minute
)

// streamReader reads a Durable Stream, starting after the offset at.
type streamReader struct {
	q *request
	*storedStream
	at durablestream.Offset
	// cursor is the Stream-Cursor of the client's previous response.
	cursor string
	// singleAppend stops the read after one append.
	singleAppend bool
}

// readStream handles GET and HEAD on a stream, as a catch-up read, a long poll or server-sent events.
func (q *request) readStream() error {
	r := &streamReader{q: q, cursor: q.query.Get("cursor")}
	live, offsets := q.query.Get("live"), q.query["offset"]
	switch {
	case len(offsets) > 1:
		return invalid(`duplicate query parameter "offset"`)
	case live != "" && live != "long-poll" && live != "sse":
		return invalid("live must be long-poll or sse, got %q", live)
	case live != "" && len(offsets) == 0:
		return invalid("offset is required: use -1 for the start of the stream or now for the end")
	}
	err := error(nil)
	if r.storedStream, err = q.liveStream(); err != nil {
		return err
	}
	h := q.w.Header()
	if q.Method == http.MethodHead {
		r.setHeaders(h)
		h.Set("ETag", streamTag(durablestream.Offset{}, r.End(), r.Closed))
		h.Set("Cache-Control", "no-store")
		return nil
	}
	if err := r.renew(); err != nil {
		return err
	}
	now := false
	if len(offsets) == 1 && offsets[0] != "-1" {
		ok := false
		if now = offsets[0] == "now"; now {
			r.at = r.End()
		} else if r.at, ok = durablestream.ParseOffset(offsets[0]); !ok {
			return invalid("offset must be an unmodified Stream-Next-Offset, -1 or now, got %q", offsets[0])
		}
		if r.at.Compare(r.End()) > 0 {
			return invalid("offset %s is past the end of the stream (%s)", r.at, r.End())
		}
	}
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Content-Security-Policy", "default-src 'none'; sandbox") // stops a browser from running the data as a page of this origin
	ctx, cancel := q.waitContext()
	defer cancel()
	switch live {
	case "long-poll":
		return r.poll(ctx)
	case "sse":
		return r.follow(ctx)
	}
	return r.catchUp(ctx, now)
}

// renew extends the expiry of a stream with a TTL if that is due, since a read counts as use.
func (r *streamReader) renew() error {
	if _, changes := r.Read(time.Now()); !changes {
		return nil
	}
	// The renewal is the broker's bookkeeping, so it must not need the reader's write permission.
	t, err := r.q.broker.Lookup(r.q.topic)
	if err != nil {
		return err
	}
	internal := *r.q
	internal.broker, internal.topic = r.q.s.broker, t.Info().Name.Short()
	s, err := internal.changeStream(internal.liveStream, func(s *storedStream) (*change, error) {
		if next, changes := s.Read(time.Now()); changes {
			return &change{next: next}, nil
		}
		return nil, nil
	})
	if err == nil {
		r.storedStream = s
	}
	return err
}

// catchUp responds with the data that is available, without waiting. now is set for offset=now.
func (r *streamReader) catchUp(ctx context.Context, now bool) error {
	from := r.at
	data, release, err := r.next(ctx)
	if err != nil {
		return err
	}
	defer release()
	h := r.q.w.Header()
	h.Set("Cache-Control", "private, max-age=0")
	if now {
		h.Set("Cache-Control", "no-store")
	}
	h.Set("ETag", streamTag(from, r.at, r.ended()))
	r.setPositionHeaders(h)
	return r.writeBody(data)
}

// streamTag returns the ETag of the data between two offsets.
func streamTag(from, to durablestream.Offset, closed bool) string {
	return tagOf(from.String() + ":" + streamEnd(to, closed))
}

func streamEnd(at durablestream.Offset, closed bool) string {
	if closed {
		return at.String() + ":c"
	}
	return at.String()
}

// poll waits up to streamPollTimeout for data and responds with it, or with 204 if there is none.
func (r *streamReader) poll(ctx context.Context) error {
	until := time.Now().Add(streamPollTimeout)
	if err := r.wait(ctx, until); err != nil {
		return err
	}
	data, release, err := r.next(ctx)
	if err != nil {
		return err
	}
	defer release()
	h := r.q.w.Header()
	h.Set("Cache-Control", "no-store")
	h.Set("Stream-Cursor", r.nextCursor())
	r.setPositionHeaders(h)
	if len(data) == 0 {
		h.Del("Content-Type")
		r.q.w.WriteHeader(http.StatusNoContent)
		return nil
	}
	return r.writeBody(data)
}

// setPositionHeaders sets the response headers that describe the reader's position.
func (r *streamReader) setPositionHeaders(h http.Header) {
	h.Set("Content-Type", r.ContentType)
	h.Set("Stream-Next-Offset", r.at.String())
	if r.at == r.End() {
		h.Set("Stream-Up-To-Date", "true")
	}
	if r.ended() {
		h.Set("Stream-Closed", "true")
	}
}

// ended reports whether the reader has reached the end of a closed stream.
func (r *streamReader) ended() bool { return r.Closed && r.at == r.End() }

// body joins data records into a response body: an array for a JSON stream, and their concatenation otherwise.
func (r *streamReader) body(data [][]byte) []byte {
	if !durablestream.IsJSON(r.ContentType) {
		return bytes.Join(data, nil)
	}
	return slices.Concat([]byte{'['}, bytes.Join(data, []byte{','}), []byte{']'})
}

func (r *streamReader) writeBody(data [][]byte) error {
	body := r.body(data)
	r.q.w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = r.q.w.Write(body) // fails only if the client has disconnected
	return nil
}

// next reads whole appends, up to about readBytes, and advances the reader. On success the caller must call
// release to free the reserved memory.
func (r *streamReader) next(ctx context.Context) (data [][]byte, release func(), err error) {
	if r.at == r.End() {
		return nil, func() {}, nil
	}
	if release, err = r.q.reserveMemory(4 * readBytes); err != nil {
		return nil, nil, err
	}
	if data, err = r.read(ctx); err != nil {
		release()
	}
	return data, release, err
}

// errStopRead stops the iteration over a delivery once enough has been read.
var errStopRead = errors.New("read limit reached")

func (r *streamReader) read(ctx context.Context) (data [][]byte, err error) {
	left := readBytes
	for _, p := range r.After(r.at) {
		more, err := r.readPart(ctx, &p, left)
		if err != nil {
			return nil, err
		}
		for _, d := range more {
			left -= len(d)
		}
		if data = append(data, more...); r.at != p.End || left <= 0 || r.singleAppend {
			break
		}
	}
	return data, nil
}

// readPart reads whole appends from p, up to about maxBytes.
func (r *streamReader) readPart(ctx context.Context, p *durablestream.Part, maxBytes int) (data [][]byte, err error) {
	req := r.q.recordsFrom([]byte(p.Name), keyindex.Version(p.After(r.at)))
	req.MaxBytes = readBytes
	var reader batch.Reader
	whole, size := 0, 0 // records of data that belong to complete appends, and total bytes
	for {
		d, err := r.q.broker.Fetch(ctx, req)
		if err != nil {
			return nil, causeIfDone(ctx, err)
		}
		if d.Gap != nil {
			d.Release()
			return nil, &httpError{
				status: http.StatusGone, hint: "use offset=now to continue from the end of the stream",
				err: status.New(status.CursorInvalid, "the data after offset %s is no longer in the log, or the offset is newer than the backup that this cluster was restored from", r.at),
			}
		}
		err = d.Each(&reader, func(v *batch.View, _ int) error {
			if !isState(v) {
				data, size = append(data, bytes.Clone(v.Value)), size+len(v.Value)
				return nil
			}
			at := p.Offset(durablestream.Offset(keyindex.VersionOf(reader.Header(), v)))
			if len(data) > whole {
				r.at, whole = at, len(data)
			}
			if at.Compare(p.End) >= 0 {
				r.at = p.End
				return errStopRead
			}
			if size >= maxBytes || r.singleAppend && whole > 0 {
				return errStopRead
			}
			return nil
		})
		d.Release()
		if errors.Is(err, errStopRead) {
			return data[:whole], nil
		}
		if err != nil {
			return nil, err
		}
		req.Start = logreader.Start{Kind: logreader.StartCursor, Cursor: d.Cursor}
		if d.AtEnd { // this broker lags behind the stream's state, so wait for the remaining records
			req.Wait = time.Second
		}
	}
}

func isState(v *batch.View) bool {
	rec := v.Shared()
	return len(rec.Headers) == 1 && rec.Headers[0].Key == stateHeader
}

// wait blocks until the stream has unread data, the stream is closed, or the deadline passes.
func (r *streamReader) wait(ctx context.Context, until time.Time) error {
	for r.at == r.End() && !r.Closed {
		behind := keyindex.Version(r.At)
		behind.Offset++
		req := r.q.recordsFrom([]byte(r.Name), behind)
		req.MaxRecords = 1
		d, release, err := r.q.fetch(ctx, req, time.Until(until))
		if err != nil {
			return err
		}
		release()
		if len(d.Slices) == 0 && time.Now().After(until) {
			return nil
		}
		if r.storedStream, err = r.q.liveStream(); err != nil {
			return err
		}
	}
	return nil
}

// follow sends existing and new data as server-sent events, for up to streamSSEDuration.
func (r *streamReader) follow(ctx context.Context) error {
	plain := durablestream.IsJSON(r.ContentType) || strings.HasPrefix(durablestream.MediaType(r.ContentType), "text/")
	plain = plain && r.q.query.Get("encoding") != "base64"
	h := r.q.w.Header()
	setEventHeaders(h)
	if !plain {
		h.Set("Stream-SSE-Data-Encoding", "base64")
	}
	until := time.Now().Add(streamSSEDuration)
	for first := true; ; first = false {
		data, release, err := r.next(ctx)
		if err != nil {
			return err
		}
		if first || len(data) > 0 || r.ended() {
			err = r.event(data, plain)
		}
		release()
		if err != nil || r.ended() || time.Now().After(until) {
			return err
		}
		if r.at != r.End() {
			continue
		}
		pause := time.Now().Add(keepAliveInterval)
		if pause.After(until) {
			pause = until
		}
		err = r.wait(ctx, pause)
		switch {
		case ctx.Err() != nil:
			return nil // the client has disconnected or will reconnect
		case err != nil:
			return err
		case r.at == r.End() && !r.Closed: // keep-alive, because proxies close idle connections
			if err := r.send([]byte(":\n\n")); err != nil {
				return err
			}
		}
	}
}

// event sends a data event, if there is data, and a control event with the reader's position.
func (r *streamReader) event(data [][]byte, plain bool) error {
	var out []byte
	if len(data) > 0 {
		body := r.body(data)
		if !plain {
			body = base64.StdEncoding.AppendEncode(nil, body)
		}
		out = append(appendData([]byte("event: data\n"), "data:", body), '\n')
	}
	control := map[string]any{"streamNextOffset": r.at.String()}
	if r.at == r.End() {
		control["upToDate"] = true
	}
	if r.ended() {
		control["streamClosed"] = true
	} else {
		r.cursor = r.nextCursor()
		control["streamCursor"] = r.cursor
	}
	text, err := json.Marshal(control)
	if err != nil {
		return err
	}
	return r.send(append(append(append(out, "event: control\ndata:"...), text...), "\n\n"...))
}

func (r *streamReader) send(text []byte) error {
	if _, err := r.q.w.Write(text); err != nil || r.q.w.control.Flush() != nil {
		return errGone
	}
	return nil
}

// cursorEpoch is the origin of Stream-Cursor values, which count cursorIntervals. Clients that poll in the same
// interval use the same URL, so caches can collapse their requests. Each client's cursor always advances, so it
// never gets the same cached response twice.
var cursorEpoch = time.Date(2024, 10, 9, 0, 0, 0, 0, time.UTC)

const (
	cursorInterval = 20 * time.Second
	// maxStreamCursor keeps the successor of a client's cursor from overflowing.
	maxStreamCursor = 1 << 62
)

func (r *streamReader) nextCursor() string {
	now := time.Now()
	n := int64(now.Sub(cursorEpoch) / cursorInterval)
	if last, err := strconv.ParseInt(r.cursor, 10, 64); err == nil && last >= n && last < maxStreamCursor {
		n = last + 1 + int64(now.Nanosecond())%int64(time.Hour/cursorInterval) // with jitter, so that clients spread out
	}
	return strconv.FormatInt(n, 10)
}

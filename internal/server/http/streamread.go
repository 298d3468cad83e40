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
	"time"

	"github.com/quirelog/quire/internal/server/api"
)

const (
	// streamPollTimeout is how long a long poll on a stream waits. Some clients time out after 5 seconds.
	streamPollTimeout = 4 * time.Second
	// streamSSEDuration limits an SSE response. The client then reconnects, which lets proxies rebalance it.
	streamSSEDuration = time.Minute
)

// streamReader is the response to a read of a Durable Stream.
type streamReader struct {
	q *request
	*api.StreamReader
	// cursor is the Stream-Cursor of the client's previous response.
	cursor string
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
	if r.StreamReader, err = q.session.Streams().Open(q.Context(), q.pathValue("stream")); err != nil {
		return err
	}
	h := q.w.Header()
	if q.Method == http.MethodHead {
		setStreamHeaders(h, r.Stream)
		h.Set("ETag", streamTag(api.StreamOffset{}, r.End(), r.Closed))
		h.Set("Cache-Control", "no-store")
		return nil
	}
	if err := r.Renew(q.Context()); err != nil {
		return err
	}
	now := false
	if len(offsets) == 1 && offsets[0] != "-1" {
		ok := false
		if now = offsets[0] == "now"; now {
			r.Position = r.End()
		} else if r.Position, ok = api.ParseStreamOffset(offsets[0]); !ok {
			return invalid("offset must be an unmodified Stream-Next-Offset, -1 or now, got %q", offsets[0])
		}
		if r.Position.Compare(r.End()) > 0 {
			return invalid("offset %s is past the end of the stream (%s)", r.Position, r.End())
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
	return r.catchUp(now)
}

// catchUp responds with the stream data that is available, without waiting. The argument is true if the request
// has offset=now.
func (r *streamReader) catchUp(now bool) error {
	from := r.Position
	data, release, err := r.next()
	if err != nil {
		return err
	}
	defer release()
	h := r.q.w.Header()
	h.Set("Cache-Control", "private, max-age=0")
	if now {
		h.Set("Cache-Control", "no-store")
	}
	h.Set("ETag", streamTag(from, r.Position, r.ended()))
	r.setPositionHeaders(h)
	return r.writeBody(data)
}

// streamTag returns the ETag of the data between two offsets.
func streamTag(from, to api.StreamOffset, closed bool) string {
	return tagOf(from.String() + ":" + streamEnd(to, closed))
}

func streamEnd(at api.StreamOffset, closed bool) string {
	if closed {
		return at.String() + ":c"
	}
	return at.String()
}

// poll waits up to streamPollTimeout for data and responds with it, or with 204 if there is none.
func (r *streamReader) poll(ctx context.Context) error {
	until := time.Now().Add(streamPollTimeout)
	if err := causeIfDone(ctx, r.Wait(ctx, until)); err != nil && !errors.Is(err, errDraining) {
		return err
	}
	data, release, err := r.next()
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
	h.Set("Stream-Next-Offset", r.Position.String())
	if r.AtEnd() {
		h.Set("Stream-Up-To-Date", "true")
	}
	if r.ended() {
		h.Set("Stream-Closed", "true")
	}
}

// ended reports whether the reader has reached the end of a closed stream.
func (r *streamReader) ended() bool { return r.Closed && r.AtEnd() }

// body joins data records into a response body: an array for a JSON stream, and their concatenation otherwise.
func (r *streamReader) body(data [][]byte) []byte {
	if !api.IsJSONStream(r.ContentType) {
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

// next reads up to about readBytes of the stream, never splitting the data of one append, and advances the
// reader. On success the caller must call the returned function to free the reserved memory.
func (r *streamReader) next() (data [][]byte, release func(), err error) {
	if r.AtEnd() {
		return nil, func() {}, nil
	}
	if release, err = r.q.reserveMemory(4 * readBytes); err != nil {
		return nil, nil, err
	}
	if data, err = r.Next(r.q.Context(), readBytes); err != nil {
		release()
	}
	return data, release, causeIfDone(r.q.Context(), err)
}

// follow sends existing and new data as server-sent events, for up to streamSSEDuration.
func (r *streamReader) follow(ctx context.Context) error {
	plain := api.IsTextStream(r.ContentType) && r.q.query.Get("encoding") != "base64"
	h := r.q.w.Header()
	setEventHeaders(h)
	if !plain {
		h.Set("Stream-SSE-Data-Encoding", "base64")
	}
	until := time.Now().Add(streamSSEDuration)
	for first := true; ; first = false {
		data, release, err := r.next()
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
		if !r.AtEnd() {
			continue
		}
		pause := time.Now().Add(keepAliveInterval)
		if pause.After(until) {
			pause = until
		}
		err = r.Wait(ctx, pause)
		switch {
		case ctx.Err() != nil:
			return nil // the client has disconnected or will reconnect
		case err != nil:
			return err
		case r.AtEnd() && !r.Closed: // keep-alive, because proxies close idle connections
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
	control := map[string]any{"streamNextOffset": r.Position.String()}
	if r.AtEnd() {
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
	if _, err := r.q.w.Write(text); err != nil || r.q.w.flush() != nil {
		return errGone
	}
	return nil
}

// cursorEpoch is the time from which Stream-Cursor values are counted, in units of cursorInterval. Clients that
// poll in the same interval use the same URL, so caches can collapse their requests. Each client's cursor
// always advances, so it never gets the same cached response twice.
var cursorEpoch = time.Date(2024, 10, 9, 0, 0, 0, 0, time.UTC)

const (
	cursorInterval = 20 * time.Second
	// maxStreamCursor is the value from which a client's Stream-Cursor is ignored, so that computing the next
	// value cannot overflow.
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

package httpfront

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/base/sentinel"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

const (
	// keepAliveInterval is how often a comment is sent on an idle event stream. Proxies typically close a
	// connection after a minute of silence.
	keepAliveInterval = 15 * time.Second
	// eventBytes is the subscription's flow-control window in bytes. It limits the memory that a slow client
	// holds.
	eventBytes = 64 << 10
	// eventRecords is the flow-control window in records.
	eventRecords = 1000
	// maxEventID is the length of the longest cursor that is sent as the ID of every server-sent event. Topics
	// with many ranges have longer cursors, which are sent only with the last event of each fetched batch of
	// records.
	maxEventID = 1 << 10
)

// feed is a subscription together with its starting position.
type feed struct {
	api.Subscription
	// cursor is the starting position, or empty for the beginning of the topic. A client that reconnects before
	// its first record resumes here, instead of at the topic's new end.
	cursor string
}

// lastEventID returns the ID of the last event that the client received. A new EventSource can pass it only in the
// query. The header takes precedence, because the browser sends it with the same URL on later reconnects.
func (q *request) lastEventID() string {
	return cmp.Or(q.Header.Get("Last-Event-ID"), q.query.Get("last-event-id"))
}

// resumeStart returns the position after the client's last event ID if it sent one, and start otherwise.
func (q *request) resumeStart(start api.Start) api.Start {
	if id := q.lastEventID(); id != "" {
		return api.Start{Kind: api.StartCursor, Cursor: id}
	}
	return start
}

// subscribe subscribes to a topic for an event stream. If the start position is "end" or a time, it is first
// converted to a cursor, so that a client that reconnects can resume from the same point.
func (q *request) subscribe(ctx context.Context, req api.SubscribeRequest) (f feed, err error) {
	if req.Start.Kind == api.StartEnd || req.Start.Kind == api.StartTime {
		d, err := q.session.Log().Fetch(ctx, api.FetchRequest{Topic: req.Topic, Start: req.Start, MaxRecords: 1, MaxBytes: 1})
		if err != nil {
			return f, causeIfDone(ctx, err)
		}
		d.Release()
		req.Start = api.Start{Kind: api.StartCursor, Cursor: cmp.Or(d.Start, d.Cursor)}
	}
	f.cursor, req.Memory = req.Start.Cursor, deliveryMemory{q}
	sub, err := q.session.Log().Subscribe(ctx, req)
	if err != nil {
		return f, causeIfDone(ctx, err)
	}
	f.Subscription = sub
	f.Grant(eventRecords, eventBytes)
	return f, nil
}

// follow streams records as server-sent events (SSE) until the client disconnects. Each event's ID is the
// cursor after its record, so a browser resumes correctly when it reconnects.
func (q *request) follow(req api.FetchRequest) error {
	raw, err := q.flag("raw")
	if err != nil {
		return err
	}
	ctx, cancel := q.waitContext()
	defer cancel()
	f, err := q.subscribe(ctx, api.SubscribeRequest{Topic: q.topic, Start: q.resumeStart(req.Start), Filter: req.Filter})
	if err != nil {
		return err
	}
	defer f.Close()
	return q.streamEvents(ctx, &f, nil, func(e *eventWriter, d *api.Delivery) error {
		e.versions, e.raw = req.Filter.Key != nil, raw
		return e.delivery(d)
	})
}

// setEventHeaders sets the headers of an SSE response, and disables caching and buffering in proxies.
func setEventHeaders(h http.Header) {
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-cache, no-transform")
	h.Set("X-Accel-Buffering", "no") // for nginx
}

// appendData writes a value as the data of an event, a field for each of its lines. Events cannot carry a carriage
// return, so CR and CRLF arrive as LF.
func appendData(dst []byte, field string, value []byte) []byte {
	value = bytes.ReplaceAll(bytes.ReplaceAll(value, []byte("\r\n"), []byte{'\n'}), []byte{'\r'}, []byte{'\n'})
	for line := range bytes.SplitSeq(value, []byte{'\n'}) {
		dst = append(dst, field...)
		if len(line) > 0 && line[0] == ' ' && !strings.HasSuffix(field, " ") {
			dst = append(dst, ' ') // readers remove one space after the colon
		}
		dst = append(append(dst, line...), '\n')
	}
	return dst
}

// sender is a function that calls its argument to encode server-sent events, and then flushes them to the
// client.
type sender func(write func(*eventWriter) error) error

// streamEvents runs a server-sent events response. It calls the begin callback once, if it is not nil, and then
// the encode callback for each batch of records from the subscription. While no records arrive, it sends
// keep-alive comments.
func (q *request) streamEvents(
	ctx context.Context, f *feed, begin func(sender) error, encode func(*eventWriter, *api.Delivery) error,
) error {
	setEventHeaders(q.w.Header())
	if q.Method == http.MethodHead {
		return nil
	}
	send := func(write func(*eventWriter) error) error {
		e := &eventWriter{lineWriter: newLineWriter(q.w)}
		defer e.release()
		err := write(e)
		if e.flush() != nil || q.w.flush() != nil {
			return errGone
		}
		return err
	}
	// Send something at once, so that the browser reports the stream as open even through buffering proxies.
	if err := send(func(e *eventWriter) error { e.text("retry: 2000\n: quire\n\n"); return nil }); err != nil {
		return err
	}
	if begin != nil {
		if err := begin(send); err != nil {
			return q.endEvents(ctx, send, err)
		}
	}
	if f.cursor != "" {
		if err := send(func(e *eventWriter) error { e.position(f.cursor, q.session.UsesReadToken()); return nil }); err != nil {
			return err
		}
	}
	for {
		silence, stop := context.WithTimeout(ctx, keepAliveInterval)
		err := q.forwardDeliveries(silence, f, send, encode)
		silent := silence.Err() != nil && ctx.Err() == nil
		stop()
		if !silent || errors.Is(err, errGone) {
			return q.endEvents(ctx, send, err)
		}
		if err := send(func(e *eventWriter) error { e.text(":\n\n"); return nil }); err != nil {
			return err
		}
	}
}

// endEvents ends an SSE response with an error event. It sends none if the client has disconnected, or if the
// broker is stopping and the client should simply reconnect.
func (q *request) endEvents(ctx context.Context, send sender, err error) error {
	switch {
	case status.CodeOf(context.Cause(ctx)) == status.Unavailable: // such as api.ErrSessionOver; the client reconnects
		return nil
	case errors.Is(err, errGone):
		return err
	case ctx.Err() == nil:
		return send(func(e *eventWriter) error { e.problem(err); return nil })
	}
	return nil
}

var errGone = sentinel.New(status.Canceled, "the client is no longer reading the response")

// forwardDeliveries sends the subscription's records to the client until the context is done or an error
// occurs.
func (q *request) forwardDeliveries(
	silence context.Context, f *feed, send sender, encode func(*eventWriter, *api.Delivery) error,
) error {
	for {
		d, err := f.Next(silence)
		if err != nil {
			return err
		}
		err = send(func(e *eventWriter) error { return encode(e, &d) })
		f.Grant(uint64(d.Records()), uint64(api.DeliveryBytes(&d)))
		d.Release()
		deliveryMemory{q}.Release(d.Reserved)
		if err != nil {
			return err
		}
	}
}

// eventWriter encodes server-sent events.
type eventWriter struct {
	*lineWriter
	// raw makes each event's data the bare record value instead of a JSON object.
	raw bool
	// topic and cursorToID are set if the stream covers several topics. topic is added to each event, and
	// cursorToID converts the topic's cursor into the combined event ID.
	topic      string
	cursorToID func(cursor string) string
	at         cursors.Tracker
	// remaining counts the fetched records that have not been written as events yet, and endCursor is the
	// cursor after the last of them.
	remaining   int
	endCursor   string
	longCursors bool
}

func (e *eventWriter) text(s string) { e.buf = append(e.buf, s...) }

// position writes the event ID at which the stream starts. Browsers hide an ID from the page unless its event
// has data, but a page needs the ID to open a new EventSource when its token expires. If visible is true, the
// ID is therefore sent as a "cursor" event with data.
func (e *eventWriter) position(id string, visible bool) {
	if !visible {
		e.text("id: " + id + "\n\n")
		return
	}
	e.event(id, "cursor")
	e.buf = append(jsonl.AppendString(append(e.buf, `data: {"type":"cursor","cursor":`...), id), '}')
	e.done()
}

// delivery writes the records of d as server-sent events, preceded by a gap event if records were missed before
// them.
func (e *eventWriter) delivery(d *api.Delivery) error {
	if d.Gap != nil {
		e.gapEvent(d)
	}
	e.begin(d)
	return d.Each(&e.reader, func(v *batch.View, entry int) error {
		e.event(e.advance(v, entry), "record")
		e.data(v)
		e.done()
		return e.err
	})
}

func (e *eventWriter) gapEvent(d *api.Delivery) {
	e.event(d.Start, "gap")
	e.buf = jsonl.AppendGap(append(e.buf, "data: "...), reasonOf(d.Gap.Reason), d.Gap.Records, d.Gap.Known)
	e.done()
}

// begin prepares to compute the cursor after each record of d, for use as its event ID.
func (e *eventWriter) begin(d *api.Delivery) {
	e.at.Jump(d.Start)
	e.remaining, e.endCursor, e.longCursors = d.Records(), d.Cursor, len(d.Start) > maxEventID
}

// advance moves the cursor past record v and returns the record's event ID, or "" if it gets none (see
// maxEventID).
func (e *eventWriter) advance(v *batch.View, entry int) string {
	h := e.reader.Header()
	e.at.Move(entry, cursors.Step{Epoch: h.Epoch, Next: v.Offset + 1, Hidden: h.Hidden(v.Offset + 1)})
	switch e.remaining--; {
	case e.remaining == 0:
		return e.endCursor
	case e.longCursors:
		return ""
	}
	return e.at.Token()
}

// event starts an event. If id is empty, the client keeps the previous event's ID.
func (e *eventWriter) event(id, kind string) {
	if id != "" && e.cursorToID != nil {
		id = e.cursorToID(id)
	}
	if id != "" {
		e.buf = append(append(append(e.buf, "id: "...), id...), '\n')
	}
	e.buf = append(append(append(e.buf, "event: "...), kind...), '\n')
}

// data writes a record as the data of the current event.
func (e *eventWriter) data(v *batch.View) {
	if !e.raw {
		e.text("data: ")
		e.record(v)
		return
	}
	value := v.Value
	if isCounterChange(v) {
		value = jsonl.AppendCounterText(nil, new(v.Shared()))
	}
	e.buf = appendData(e.buf, "data: ", value)
	e.buf = e.buf[:len(e.buf)-1]
}

// done ends the current event.
func (e *eventWriter) done() {
	if e.topic != "" { // the data is a JSON object, so add the field before its closing brace
		e.buf = append(jsonl.AppendString(append(e.buf[:len(e.buf)-1], `,"topic":`...), e.topic), '}')
	}
	e.buf = append(e.buf, '\n')
	e.endLine()
}

// problem writes err as an "error" event.
func (e *eventWriter) problem(err error) {
	_, body := problem(err, &httpError{})
	text, _ := json.Marshal(body) // cannot fail for these value types
	e.event("", "error")
	e.buf = append(append(e.buf, "data: "...), text...)
	e.done()
}

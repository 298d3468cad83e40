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

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/jsonl"
	"github.com/quirelog/quire/internal/lineage"
	"github.com/quirelog/quire/internal/stream"
	"github.com/quirelog/quire/status"
)

const (
	// eventPause is after how much silence a comment is sent: proxies cut a connection after a minute.
	eventPause = 15 * time.Second
	// eventBytes is about how much of a topic one write sends, and so what a slow reader holds.
	eventBytes = 64 << 10
	// eventRecords is the same in records.
	eventRecords = 1000
	// maxEventID is the longest id that each event has. Longer ones, of topics with many ranges, stand with the last
	// event of a delivery only.
	maxEventID = 1 << 10
)

// source gives what is followed, as a [stream.Subscription] does.
type source interface {
	Next(ctx context.Context) (stream.Delivery, error)
	Grant(records, bytes uint64)
	Close()
}

// feed is a topic that is followed.
type feed struct {
	source
	// cursor is where it began, empty if that was the start. Whoever comes back before there was an event goes on
	// from there, and not from what is the end by then.
	cursor string
}

// lastEventID returns the ID of the last event that the client received. A new EventSource can pass it only in the
// query. The header takes precedence, because the browser sends it with the same URL on later reconnects.
func (q *request) lastEventID() string {
	return cmp.Or(q.Header.Get("Last-Event-ID"), q.query.Get("last-event-id"))
}

// resumed is where a stream begins: behind the last event that the client has seen, if it says which.
func (q *request) resumed(start stream.Start) stream.Start {
	if id := q.lastEventID(); id != "" {
		return stream.Start{Kind: stream.StartCursor, Cursor: id}
	}
	return start
}

// subscribe begins to follow a topic.
func (q *request) subscribe(ctx context.Context, topic string, start stream.Start, filter stream.Filter) (f feed, err error) {
	if start.Kind == stream.StartEnd || start.Kind == stream.StartTime {
		d, err := q.broker.Fetch(ctx, stream.FetchRequest{Topic: topic, Start: start, MaxRecords: 1, MaxBytes: 1})
		if err != nil {
			return f, told(ctx, err)
		}
		d.Release()
		start = stream.Start{Kind: stream.StartCursor, Cursor: cmp.Or(d.Start, d.Cursor)}
	}
	f.cursor = start.Cursor
	sub, err := q.broker.Subscribe(ctx, stream.SubscribeRequest{Topic: topic, Start: start, Filter: filter})
	if err != nil {
		return f, told(ctx, err)
	}
	f.source = sub
	f.Grant(eventRecords, eventBytes)
	return f, nil
}

// follow sends records as server-sent events, until the client leaves. The id of an event is the cursor behind
// its record, with which a browser comes back by itself.
func (q *request) follow(req stream.FetchRequest) error {
	raw, err := q.flag("raw")
	if err != nil {
		return err
	}
	ctx, cancel := q.waiting()
	defer cancel()
	f, err := q.subscribe(ctx, q.topic, q.resumed(req.Start), req.Filter)
	if err != nil {
		return err
	}
	defer f.Close()
	return q.events(ctx, &f, nil, func(e *events, d *stream.Delivery) error {
		e.versions, e.raw = req.Filter.Key != nil, raw
		return e.delivery(d)
	})
}

// beginEvents says that events follow, which nobody on the way may keep back.
func beginEvents(h http.Header) {
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-cache, no-transform")
	h.Set("X-Accel-Buffering", "no") // of nginx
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

// sender has a function write events, and sends them.
type sender func(write func(*events) error) error

// events sends what tell writes of each delivery of a feed. Before that it calls begin, if that is not nil.
func (q *request) events(
	ctx context.Context, f *feed, begin func(sender) error, tell func(*events, *stream.Delivery) error,
) error {
	beginEvents(q.w.Header())
	if q.Method == http.MethodHead {
		return nil
	}
	send := func(write func(*events) error) error {
		e := &events{lines: newLines(q.w)}
		defer e.end()
		err := write(e)
		if e.flush() != nil || q.w.control.Flush() != nil {
			return errGone
		}
		return err
	}
	// The comment has the browser say that the stream is open, through whatever buffers lie between.
	if err := send(func(e *events) error { e.text("retry: 2000\n: quire\n\n"); return nil }); err != nil {
		return err
	}
	if begin != nil {
		if err := begin(send); err != nil {
			return q.last(ctx, send, err)
		}
	}
	if f.cursor != "" {
		if err := send(func(e *events) error { e.position(f.cursor, q.readScope != nil); return nil }); err != nil {
			return err
		}
	}
	for {
		silence, stop := context.WithTimeout(ctx, eventPause)
		err := q.pass(silence, f, send, tell)
		silent := silence.Err() != nil && ctx.Err() == nil
		stop()
		if !silent || errors.Is(err, errGone) {
			return q.last(ctx, send, err)
		}
		if err := send(func(e *events) error { e.text(":\n\n"); return nil }); err != nil {
			return err
		}
	}
}

// last tells why a stream ends, unless the client has left or the broker stops: then it comes back by itself.
func (q *request) last(ctx context.Context, send sender, err error) error {
	switch {
	case errors.Is(context.Cause(ctx), errRights): // the client reconnects and logs in again
		return nil
	case errors.Is(err, errGone):
		return err
	case ctx.Err() == nil:
		return send(func(e *events) error { e.problem(err); return nil })
	}
	return nil
}

var errGone = status.New(status.Canceled, "the client takes nothing more")

// pass passes deliveries on until silence ends.
func (q *request) pass(
	silence context.Context, f *feed, send sender, tell func(*events, *stream.Delivery) error,
) error {
	for {
		d, err := f.Next(silence)
		if err != nil {
			return err
		}
		size := 0
		for i := range d.Slices {
			size += len(d.Slices[i].Batch)
		}
		err = send(func(e *events) error { return tell(e, &d) })
		f.Grant(uint64(d.Records()), uint64(size))
		d.Release()
		if err != nil {
			return err
		}
	}
}

// events writes server-sent events.
type events struct {
	*lines
	// raw: the data are values, and not objects.
	raw bool
	// topic is told in each event, and place makes its id of a cursor, where a stream follows several.
	topic string
	place func(cursor string) string
	at    lineage.Tracker
	// left are the records of the delivery that are still to come, behind is the cursor behind the last one.
	left   int
	behind string
	long   bool
}

func (e *events) text(s string) { e.buf = append(e.buf, s...) }

// position writes the ID at which a stream begins. The browser keeps an ID without data to itself. A page that must
// open a new EventSource when its token expires needs to see the ID, so for that page it is an event.
func (e *events) position(id string, visible bool) {
	if !visible {
		e.text("id: " + id + "\n\n")
		return
	}
	e.event(id, "cursor")
	e.buf = append(jsonl.AppendString(append(e.buf, `data: {"type":"cursor","cursor":`...), id), '}')
	e.done()
}

// delivery writes the gap and the records of a delivery.
func (e *events) delivery(d *stream.Delivery) error {
	if d.Gap != nil {
		e.gapEvent(d)
	}
	e.begin(d)
	return d.Each(&e.reader, func(v *batch.View, entry int) error {
		e.event(e.passed(v, entry), "record")
		e.data(v)
		e.done()
		return e.err
	})
}

func (e *events) gapEvent(d *stream.Delivery) {
	e.event(d.Start, "gap")
	e.buf = jsonl.AppendGap(append(e.buf, "data: "...), reasonOf(d.Gap.Reason), d.Gap.Records, d.Gap.Known)
	e.done()
}

// begin begins to count the records of a delivery.
func (e *events) begin(d *stream.Delivery) {
	e.at.Jump(d.Start)
	e.left, e.behind, e.long = d.Records(), d.Cursor, len(d.Start) > maxEventID
}

// passed gives the id of the event of the record that was read, which is empty if it has none.
func (e *events) passed(v *batch.View, entry int) string {
	h := e.reader.Header()
	e.at.Move(entry, lineage.Step{Epoch: h.Epoch, Next: v.Offset + 1, Hidden: h.Hidden(v.Offset + 1)})
	switch e.left--; {
	case e.left == 0:
		return e.behind
	case e.long:
		return ""
	}
	return e.at.Token()
}

// event begins one. The client keeps the id of the event before if this has none.
func (e *events) event(id, kind string) {
	if id != "" && e.place != nil {
		id = e.place(id)
	}
	if id != "" {
		e.buf = append(append(append(e.buf, "id: "...), id...), '\n')
	}
	e.buf = append(append(append(e.buf, "event: "...), kind...), '\n')
}

// data writes a record.
func (e *events) data(v *batch.View) {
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

// done ends an event.
func (e *events) done() {
	if e.topic != "" { // its data are an object
		e.buf = append(jsonl.AppendString(append(e.buf[:len(e.buf)-1], `,"topic":`...), e.topic), '}')
	}
	e.buf = append(e.buf, '\n')
	e.next()
}

// problem writes why the stream ends.
func (e *events) problem(err error) {
	_, body := problem(err, &refusal{})
	text, _ := json.Marshal(body) // it has strings and numbers only
	e.event("", "error")
	e.buf = append(append(e.buf, "data: "...), text...)
	e.done()
}

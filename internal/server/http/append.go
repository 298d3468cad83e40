package httpfront

import (
	"errors"
	"io"
	"mime"
	"net/http"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// append handles a POST of records. The body is either a single value or JSON Lines with one record per line.
func (q *request) append() error {
	t, err := q.lookup(api.MayWrite)
	if err != nil {
		return err
	}
	if t.Type == api.CounterTopic {
		return status.New(status.WrongTopicType, "cannot append records to counter topic %q: use the add operation on its keys", q.topic)
	}
	if isLines(q.Header.Get("Content-Type")) {
		return q.appendLines()
	}
	return q.appendValue(int(t.Settings.MaxValueBytes), t.Settings.KeyIndex)
}

// isLines reports whether a content type denotes JSON Lines. A body of any other type is an opaque value.
func isLines(contentType string) bool {
	kind, _, _ := mime.ParseMediaType(contentType)
	return kind == linesType || kind == "application/ndjson" || kind == "application/jsonl"
}

// appendValue appends the request body as the value of one record. If the topic has a key index, the response
// includes the record's version.
func (q *request) appendValue(maxBytes int, indexed bool) error {
	rec := record.Record{Time: q.session.Now()}
	err := q.parseRecordParams(&rec)
	if err != nil {
		return err
	}
	copyTraceContext(&rec, q.Header)
	opts, err := q.writeOptions()
	if err != nil {
		return err
	}
	if opts.WantID, err = q.flag("ids"); err != nil {
		return err
	}
	value, release, err := q.readBody(maxBytes)
	if err != nil {
		return err
	}
	defer release()
	rec.Value = value
	res, err := q.session.Log().Append(q.Context(), q.topic, &rec, opts)
	if err != nil {
		return q.asPrecondition(err)
	}
	line := jsonl.AppendTime([]byte(`{"records":1,"append_time":`), res.AppendTime.Time())
	if len(res.IDs) > 0 {
		line = jsonl.AppendString(append(line, `,"id":`...), res.IDs[0])
	}
	if res.Duplicate {
		line = append(line, `,"repeated":true,"duplicate":true`...)
	}
	if indexed && res.Version.Epoch > 0 {
		version := res.Version.String()
		q.w.Header().Set("ETag", tagOf(version))
		line = jsonl.AppendString(append(line, `,"version":`...), version)
	}
	q.reportDeduplication(res.Duplicate, res.ShortWindow)
	return q.writeJSONBytes(append(appendWindowWarning(line, res.ShortWindow), '}', '\n'))
}

// parseRecordParams sets the key, headers, time and delay of rec from the query.
func (q *request) parseRecordParams(rec *record.Record) (err error) {
	if rec.Key, err = q.key(); err != nil {
		return err
	}
	for _, pair := range q.query["header"] {
		name, value, ok := strings.Cut(pair, "=")
		if !ok || name == "" {
			return invalid("header parameter must have the form name=value, got %q", pair)
		}
		rec.Headers = append(rec.Headers, record.Header{Key: name, Value: []byte(value)})
	}
	if text := q.query.Get("time"); text != "" {
		if rec.Time, err = jsonl.ParseTime(text); err != nil {
			return invalid("invalid time %q: %w", text, err)
		}
	}
	delay, err := q.duration("delay", 0)
	if delay > 0 {
		rec.NotBefore = q.session.Now().Add(delay)
	}
	return err
}

// readBody reads the whole request body, which must not exceed maxBytes. The body counts against the server's
// memory budget until the caller calls release.
func (q *request) readBody(maxBytes int) (value []byte, release func(), err error) {
	if err := q.rejectCompressed(); err != nil {
		return nil, nil, err
	}
	tooLarge := status.New(status.RecordTooLarge, "value exceeds the topic's limit of %d bytes", maxBytes)
	if q.ContentLength > int64(maxBytes) {
		return nil, nil, tooLarge
	}
	room := q.ContentLength
	if room < 0 {
		room = int64(maxBytes)
	}
	if release, err = q.reserveMemory(3 * room); err != nil { // the body, and two copies while its batch is built
		return nil, nil, err
	}
	_ = q.w.control.SetReadDeadline(time.Now().Add(BodyTimeout))
	if q.ContentLength >= 0 {
		value = make([]byte, q.ContentLength)
		_, err = io.ReadFull(q.Body, value)
		if err == nil {
			_, err = q.Body.Read(make([]byte, 1)) // read to EOF so that net/http starts watching for a disconnect
		}
		if errors.Is(err, io.EOF) {
			err = nil
		}
	} else if value, err = io.ReadAll(io.LimitReader(q.Body, int64(maxBytes)+1)); len(value) > maxBytes {
		err = tooLarge
	}
	if err != nil {
		release()
		return nil, nil, bodyReadError(err)
	}
	_ = q.w.control.SetReadDeadline(time.Time{})
	return value, release, nil
}

// rejectCompressed returns an error for a compressed body, because its decompressed size would be unbounded.
func (q *request) rejectCompressed() error {
	if coding := q.Header.Get("Content-Encoding"); coding != "" && coding != "identity" {
		return &httpError{
			status: http.StatusUnsupportedMediaType, err: invalid("Content-Encoding %s is not supported", coding),
			hint: "send the body uncompressed, without Content-Encoding",
		}
	}
	return nil
}

// bodyReadError converts an error from reading the body into a client error, unless it already has a status
// code.
func bodyReadError(err error) error {
	if coded := (*status.Error)(nil); errors.As(err, &coded) {
		return err
	}
	return &httpError{err: invalid("request body is incomplete: %w", err), hint: "retry the request"}
}

// writeJSONBytes sends body, which is already encoded, as a JSON response.
func (q *request) writeJSONBytes(body []byte) error {
	q.w.Header().Set("Content-Type", "application/json")
	_, _ = q.w.Write(body) // fails only if the client has disconnected
	return nil
}

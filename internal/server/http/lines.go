package httpfront

import (
	"io"
	"strconv"
	"sync"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// linesType is the content type of JSON Lines.
const linesType = "application/x-ndjson"

const (
	// writeBytes is the buffer size at which a response is flushed.
	writeBytes = 32 << 10
	// maxPooledBytes is the capacity of the largest buffer that is returned to the pool.
	maxPooledBytes = 128 << 10
)

// lineWriter is a buffered writer of records and other objects as JSON Lines. It blocks if the client does not
// read, and fails after Config.Stall.
type lineWriter struct {
	w io.Writer
	// versions adds each record's version. It is set when reading a single key.
	versions bool
	// ids adds each record's stable ID, by which a consumer can recognize a redelivery.
	ids bool
	// scanned, if not 0, is the number of bytes that a filter examined. It is added to the cursor line.
	scanned int
	reader  batch.Reader
	buf     []byte
	err     error
}

// linesPool pools lineWriters so that their buffers are reused.
var linesPool = sync.Pool{New: func() any { return &lineWriter{buf: make([]byte, 0, writeBytes+8<<10)} }}

func newLineWriter(w io.Writer) *lineWriter {
	l := linesPool.Get().(*lineWriter)
	l.w = w
	return l
}

// release returns l to the pool without flushing it. l must not be used afterwards.
func (l *lineWriter) release() {
	if cap(l.buf) <= maxPooledBytes {
		*l = lineWriter{buf: l.buf[:0]}
		linesPool.Put(l)
	}
}

// delivery writes the records of d as JSON Lines, preceded by a gap line if records were missed before them.
func (l *lineWriter) delivery(d *api.Delivery) error { return l.deliveryWith(d, nil) }

// deliveryWith writes the records of d as JSON Lines. If the cursorAfter callback is not nil, each line also
// gets the cursor that the callback returns for its record.
func (l *lineWriter) deliveryWith(d *api.Delivery, cursorAfter func(v *batch.View, entry int) string) error {
	if d.Gap != nil {
		l.gap(d.Gap)
	}
	var begin cursors.Cursor
	if l.ids && len(d.Slices) > 0 {
		var err error
		if begin, err = cursors.Decode(d.Start); err != nil {
			return status.New(status.Internal, "invalid broker-issued cursor: %w", err)
		}
	}
	return d.Each(&l.reader, func(v *batch.View, entry int) error {
		l.record(v)
		if l.ids {
			l.buf = jsonl.AddField(l.buf, "record_id", api.RecordID(&begin, entry, v))
		}
		if cursorAfter != nil {
			l.buf = jsonl.AddField(l.buf, "cursor", cursorAfter(v, entry))
		}
		l.endLine()
		return l.err
	})
}

// record appends v, the current record of l.reader, as a JSON object.
func (l *lineWriter) record(v *batch.View) {
	rec, version := v.Shared(), ""
	if l.versions {
		version = api.VersionOf(l.reader.Header(), v)
	}
	if isCounterChange(v) {
		l.buf = jsonl.AppendCounterRecord(l.buf, &rec, version)
	} else {
		l.buf = jsonl.AppendRecord(l.buf, &rec, version)
	}
}

// isCounterChange reports whether a record is of a kind whose value is an encoded number. Only counter topics
// have such records.
func isCounterChange(v *batch.View) bool { return v.Kind == batch.Delta || v.Kind == batch.Checkpoint }

func (l *lineWriter) gap(g *api.Gap) {
	l.buf = jsonl.AppendGap(l.buf, reasonOf(g.Reason), g.Records, g.Known)
	l.endLine()
}

// cursor writes the line with the cursor to resume from. atEnd is set if no records followed it.
func (l *lineWriter) cursor(cursor string, atEnd bool) {
	l.buf = jsonl.AppendString(append(l.buf, `{"type":"cursor","cursor":`...), cursor)
	if atEnd {
		l.buf = append(l.buf, `,"at_end":true`...)
	}
	if l.scanned > 0 {
		l.buf = strconv.AppendInt(append(l.buf, `,"scanned_bytes":`...), int64(l.scanned), 10)
	}
	l.buf = append(l.buf, '}')
	l.endLine()
}

// endLine terminates the current line and flushes the buffer if it is full.
func (l *lineWriter) endLine() {
	if l.buf = append(l.buf, '\n'); len(l.buf) >= writeBytes {
		_ = l.flush() // the error is kept in l.err
	}
}

// flush writes out the buffer and returns the first write error so far.
func (l *lineWriter) flush() error {
	if l.err == nil && len(l.buf) > 0 {
		if _, err := l.w.Write(l.buf); err != nil {
			l.err = status.New(status.Canceled, "write response: %w", err)
		}
	}
	l.buf = l.buf[:0]
	return l.err
}

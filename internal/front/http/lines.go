package httpfront

import (
	"io"
	"sync"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/jsonl"
	"github.com/quirelog/quire/internal/lineage"
	"github.com/quirelog/quire/internal/reading/keytable"
	"github.com/quirelog/quire/internal/reading/queue"
	"github.com/quirelog/quire/internal/stream"
	"github.com/quirelog/quire/status"
)

// linesType is the type of a body that has an object in each line.
const linesType = "application/x-ndjson"

const (
	// writeBytes is how much of an answer is written at a time.
	writeBytes = 32 << 10
	// keepBytes is the largest buffer that is kept for the next answer.
	keepBytes = 128 << 10
)

// lines writes records and other objects as lines of JSON, through a buffer. A client that does not take them
// makes the writer wait, and is cut off after Config.Stall.
type lines struct {
	w io.Writer
	// versions: the records are of one key, and have their versions.
	versions bool
	// ids: each record has the name by which those who have read it before know it.
	ids    bool
	reader batch.Reader
	buf    []byte
	err    error
}

// linesPool keeps the buffers of answers.
var linesPool = sync.Pool{New: func() any { return &lines{buf: make([]byte, 0, writeBytes+8<<10)} }}

func newLines(w io.Writer) *lines {
	l := linesPool.Get().(*lines)
	l.w = w
	return l
}

// end gives the buffer back.
func (l *lines) end() {
	if cap(l.buf) <= keepBytes {
		*l = lines{buf: l.buf[:0]}
		linesPool.Put(l)
	}
}

// delivery writes a stretch of a topic: its gap, then its records.
func (l *lines) delivery(d *stream.Delivery) error {
	if d.Gap != nil {
		l.gap(d.Gap)
	}
	var begin lineage.Cursor
	if l.ids && len(d.Slices) > 0 {
		var err error
		if begin, err = lineage.Decode(d.Start); err != nil {
			return status.New(status.Internal, "a cursor of the broker's: %w", err)
		}
	}
	return d.Each(&l.reader, func(v *batch.View, entry int) error {
		l.record(v)
		if l.ids {
			at := keytable.Place{Range: begin.Entries[entry].Place.Range, Offset: v.Offset}
			l.buf = append(l.buf[:len(l.buf)-1], `,"record_id":`...)
			l.buf = append(jsonl.AppendString(l.buf, queue.RecordID(begin.Topic, at, v.AppendTime)), '}')
		}
		l.next()
		return l.err
	})
}

// record appends the record that the reader is at as a JSON object.
func (l *lines) record(v *batch.View) {
	rec, version := v.Shared(), ""
	if l.versions {
		version = keytable.VersionOf(l.reader.Header(), v).String()
	}
	if isCounterChange(v) {
		l.buf = jsonl.AppendCounterRecord(l.buf, &rec, version)
	} else {
		l.buf = jsonl.AppendRecord(l.buf, &rec, version)
	}
}

// isCounterChange reports whether the value of a record is an encoded number. Only counters have these kinds.
func isCounterChange(v *batch.View) bool { return v.Kind == batch.Delta || v.Kind == batch.Checkpoint }

func (l *lines) gap(g *stream.Gap) {
	l.buf = jsonl.AppendGap(l.buf, reasonOf(g.Reason), g.Records, g.Known)
	l.next()
}

// cursor writes where to go on. AtEnd says that nothing stood behind it.
func (l *lines) cursor(cursor string, atEnd bool) {
	l.buf = jsonl.AppendString(append(l.buf, `{"type":"cursor","cursor":`...), cursor)
	if atEnd {
		l.buf = append(l.buf, `,"at_end":true`...)
	}
	l.buf = append(l.buf, '}')
	l.next()
}

// next ends a line, and writes what there is if that is enough.
func (l *lines) next() {
	if l.buf = append(l.buf, '\n'); len(l.buf) >= writeBytes {
		_ = l.flush() // the error stays
	}
}

// flush writes what is in the buffer.
func (l *lines) flush() error {
	if l.err == nil && len(l.buf) > 0 {
		if _, err := l.w.Write(l.buf); err != nil {
			l.err = status.New(status.Canceled, "the client does not take the answer: %w", err)
		}
	}
	l.buf = l.buf[:0]
	return l.err
}

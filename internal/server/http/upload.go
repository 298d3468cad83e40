package httpfront

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/quirelog/quire/internal/auth/quota"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

const (
	// uploadBuffer is the size of an upload's read buffer.
	uploadBuffer = 256 << 10
	// uploadLinger is how long the body of a failed upload may still arrive. A client that reads the response only
	// after it has sent everything would otherwise see a broken pipe instead of the error.
	uploadLinger = time.Second
	// uploadBytes is the approximate memory of an upload: the batch that is filling, and the copies of the one in flight.
	uploadBytes = 4*uploadBatchBytes + 2*uploadBuffer
	// maxLine limits the length of a line, as the command line does. It fits the largest value with escapes and
	// the other fields.
	maxLine = 2*record.MaxValueBound + 1<<20
)

// upload appends the lines of a body, however many there are. The handler's goroutine parses them, and a
// second one appends them in order. A batch is sent whenever reading the body may block, so the records
// of a slow client are stored without delay.
type upload struct {
	q     *request
	queue *uploadQueue

	// These fields belong to the parsing goroutine.
	maxValue int
	line     int // number of the last line read
	// firstSequence is the producer sequence of line 1.
	firstSequence uint64
	// lineKey, if set, gives each line a message ID. It replaces sequences below producers.Level.
	lineKey string
	// long assembles a line that exceeds the read buffer. release frees the memory reserved for it.
	long    []byte
	release func()

	// These fields belong to the appending goroutine. producer is nil if the lines have no sequence numbers.
	sender   topics.Upload
	producer *batch.Producer
	appended int
}

// appendLines appends each line of the body as a record.
func (q *request) appendLines(topic *catalog.Topic) error {
	u, err := q.newUpload(topic)
	if err != nil {
		return err
	}
	release, err := q.reserveMemory(uploadBytes)
	if err != nil {
		return err
	}
	defer release()
	builder := builders.Get().(*batch.Builder)
	defer builders.Put(builder)
	builder.Reset(batch.Options{Producer: u.producer})
	u.queue = newUploadQueue(builder)

	stop := context.AfterFunc(q.Context(), u.interruptRead)
	sent := make(chan error, 1)
	go func() { sent <- u.sendAll() }()
	err = u.run()
	_ = u.queue.flush(true)
	err = cmp.Or(<-sent, err) // prefer the send error: its batch precedes the line at which parsing stopped
	if interrupted := !stop(); (interrupted || err != nil) && q.ProtoMajor == 1 {
		q.w.Header().Set("Connection", "close") // a read deadline that expires cancels all later requests on the connection
	}
	if u.release != nil {
		u.release()
	}
	q.reportDeduplication(err == nil && u.appended > 0 && !u.sender.Appended, u.sender.ShortWindow)
	if err != nil {
		u.interruptRead()
		return u.toHTTPError(err)
	}
	_ = q.w.control.SetReadDeadline(time.Time{})
	body := fmt.Appendf(nil, `{"records":%d`, u.appended)
	return q.writeJSONBytes(append(appendWindowWarning(body, u.sender.ShortWindow), '}', '\n'))
}

// newUpload validates the request and decides how its lines are deduplicated.
func (q *request) newUpload(topic *catalog.Topic) (*upload, error) {
	for _, name := range []string{"key", "key64", "header", "time", "delay"} {
		if q.query.Has(name) {
			return nil, invalid("query parameter %s is not allowed in an upload: set it on each line instead", name)
		}
	}
	if q.conditions.present() {
		return nil, invalid("If-Match and If-None-Match are not supported for uploads")
	}
	key, err := q.idempotencyKey()
	if err != nil {
		return nil, err
	}
	u := &upload{q: q, maxValue: int(topic.Settings.MaxValueBytes), firstSequence: 1}
	u.sender = topics.Upload{Request: topics.ProduceRequest{Topic: q.topic}, Produce: q.broker.Produce, Cuts: leader.Cuts(topic)}
	if topic.Settings.DuplicateWindow == 0 {
		key = ""
	}
	switch u.producer, err = q.producer(); {
	case err != nil:
		return nil, err
	case u.producer != nil:
		u.firstSequence, u.sender.Request.Fence = u.producer.First, true
	case q.broker.RequireFeatureLevel(producers.Level, "") != nil:
		u.lineKey = key
	case key == "" && 0 <= q.ContentLength && q.ContentLength <= uploadBuffer:
		// Like a single append, a small upload without a key leaves no state in its ranges.
	case key == "":
		var random [16]byte
		_, _ = rand.Read(random[:]) // it never fails
		u.producer = newProducer(producers.AnonymousUploadID(random), producers.UploadSession, 1)
	default:
		u.producer, u.sender.Request.UploadKey = newProducer(producers.UploadID(key), producers.UploadSession, 1), key
		u.sender.Window = topic.Settings.DuplicateWindow
	}
	return u, q.rejectCompressed()
}

// lineError is an error together with the number of the line that caused it.
type lineError struct {
	line int
	error
}

func (e *lineError) Unwrap() error { return e.error }

// toHTTPError adds to err the number of the rejected line and the count of records appended before the failure.
func (u *upload) toHTTPError(err error) error {
	var at *lineError
	if !errors.As(err, &at) {
		at = &lineError{u.line, err}
	}
	var coded *status.Error
	if !errors.As(err, &coded) {
		coded = invalid("%w", err)
	}
	own := &httpError{}
	if !errors.As(err, &own) && coded == errPermissionsChanged {
		own.hint = "retry the upload; it fails with 401 or 403 if the identity no longer has write permission"
	}
	return &httpError{
		err: status.New(coded.Code, "line %d: %s", at.line, coded.Message), hint: own.hint, status: own.status,
		extra: map[string]any{"line": at.line, "records": u.appended},
	}
}

// run queues the lines of the body, up to its end or the first line that is rejected.
func (u *upload) run() error {
	in := bufio.NewReaderSize(jsonl.NewTextReader(u, nil), uploadBuffer)
	for {
		u.line++
		line, err := u.next(in)
		if err == nil || errors.Is(err, io.EOF) {
			err = cmp.Or(u.add(bytes.TrimSpace(line)), err)
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return &lineError{u.line, err}
		}
	}
}

// next returns the next line, which is valid until the next call. At the end of the body it returns the
// remaining bytes and io.EOF.
func (u *upload) next(in *bufio.Reader) ([]byte, error) {
	line, err := in.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) && u.release == nil {
		var full error
		if u.release, full = u.q.reserveMemory(maxLine); full != nil {
			return nil, full
		}
	}
	u.long = u.long[:0]
	for errors.Is(err, bufio.ErrBufferFull) && len(u.long) <= maxLine {
		u.long = append(u.long, line...)
		line, err = in.ReadSlice('\n')
	}
	if len(u.long) > 0 {
		u.long = append(u.long, line...)
		line = u.long
	}
	switch {
	case len(line) > maxLine:
		return nil, status.New(status.RecordTooLarge, "record exceeds the line limit of %d bytes", maxLine)
	case errors.As(err, new(*jsonl.EncodingError)):
		return nil, invalid("%w", err)
	case err != nil && !errors.Is(err, io.EOF):
		return nil, bodyReadError(err)
	}
	return line, err
}

// Read implements io.Reader on the request body. It first flushes the queued records, because the read may
// block.
func (u *upload) Read(p []byte) (int, error) {
	// The deadline is set first, so that it cannot undo an interruptRead that the checks below miss.
	_ = u.q.w.control.SetReadDeadline(time.Now().Add(BodyTimeout))
	if err := cmp.Or(u.queue.flush(false), u.canceled()); err != nil {
		return 0, err
	}
	return u.q.Body.Read(p)
}

// interruptRead makes a blocked Read return after uploadLinger.
func (u *upload) interruptRead() { _ = u.q.w.control.SetReadDeadline(time.Now().Add(uploadLinger)) }

// canceled returns an error if the client has disconnected or its permissions have changed.
func (u *upload) canceled() error {
	switch cause := context.Cause(u.q.Context()); {
	case cause == nil:
		return nil
	case errors.Is(cause, errPermissionsChanged):
		return cause
	}
	return u.q.clientGoneError()
}

// add parses a line and queues its record. It skips empty lines.
func (u *upload) add(line []byte) error {
	if len(line) == 0 {
		return nil
	}
	rec := record.Record{}
	switch err := jsonl.Parse(line, &rec, jsonl.ParseTime); {
	case errors.Is(err, jsonl.ErrNotRecord):
		return nil // a gap or cursor line, from piping the output of a read into an upload
	case err != nil:
		return invalid("%w", err)
	}
	if len(rec.Value) > u.maxValue {
		return status.New(status.RecordTooLarge, "value of %d bytes exceeds the topic's limit of %d", len(rec.Value), u.maxValue)
	}
	if rec.Time.IsZero() {
		rec.Time = time.Now()
	}
	if _, named := producers.MessageIn(rec.Headers); u.lineKey != "" && !named {
		rec.Headers = append(rec.Headers, record.MessageID(producers.LineID(u.lineKey, uint64(u.line))))
	}
	return u.queue.add(&rec, u.line, u.sequenceOf(u.line))
}

// sequenceOf returns the producer sequence of a line, or 0 if lines have none.
func (u *upload) sequenceOf(line int) uint64 {
	if u.producer == nil {
		return 0
	}
	return u.firstSequence + uint64(line) - 1
}

// sendAll appends the queued batches one after the other, and stops at the first failure.
func (u *upload) sendAll() error {
	for {
		b, lines := u.queue.take(u.finish)
		if b == nil {
			return nil
		}
		if err := u.send(b); err != nil {
			u.queue.fail(err)
			u.interruptRead()
			return &lineError{lines.first, err}
		}
		u.appended += lines.records
	}
}

// finish encodes the next batch and sets its producer floor. All earlier lines of the upload are in the log by
// now, so the floor can be just below the batch. A client-named producer may have other requests in flight, so
// its floor trails by producerWindow, as for single writes.
func (u *upload) finish(b *batch.Builder, lines lineSpan) []byte {
	if p := u.producer; p != nil && lines.records > 0 {
		first := u.sequenceOf(lines.first)
		if *p = *newProducer(p.ID, p.Session, first); p.Session == producers.UploadSession {
			p.Floor, p.Prev = first-1, first-1
		}
	}
	return b.Finish()
}

func (u *upload) send(b []byte) error {
	u.q.slowDown(quota.Write)
	if err := u.canceled(); errors.Is(err, errPermissionsChanged) {
		return err
	}
	if err := u.q.meter.CheckStorage(u.q.Context()); err != nil {
		return err
	}
	return u.sender.Append(b)
}

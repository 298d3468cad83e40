package httpfront

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

const (
	// uploadBuffer is the size of an upload's read buffer.
	uploadBuffer = 256 << 10
	// uploadLinger is how long the server keeps reading the request body after an upload has failed. A client
	// that reads the response only after it has sent everything would otherwise see a broken pipe instead of
	// the error.
	uploadLinger = time.Second
	// uploadBytes is the approximate memory of an upload.
	uploadBytes = api.UploadBytes + 2*uploadBuffer
	// maxLine limits the length of a line, as the command line does. It fits the largest value with escapes and
	// the other fields.
	maxLine = 2*record.MaxValueBound + 1<<20
)

// upload parses the lines of a body, however many there are. It flushes the records whenever reading the body may
// block, so the records of a slow client are stored without delay.
type upload struct {
	q       *request
	records *api.Upload
	line    int // number of the last line read
	// long is the buffer for an input line that does not fit into the read buffer. The release function frees
	// the memory reserved for it.
	long    []byte
	release func()
}

// appendLines appends each line of the body as a record.
func (q *request) appendLines() error {
	req, err := q.uploadRequest()
	if err != nil {
		return err
	}
	release, err := q.reserveMemory(uploadBytes)
	if err != nil {
		return err
	}
	defer release()
	u := &upload{q: q}
	req.Failed = u.interruptRead
	if u.records, err = q.session.Log().Upload(q.Context(), req); err != nil {
		return err
	}
	stop := context.AfterFunc(q.Context(), u.interruptRead)
	err = u.run()
	res, sendErr := u.records.Close()
	err = cmp.Or(sendErr, err) // prefer the send error: its batch precedes the line at which parsing stopped
	if interrupted := !stop(); (interrupted || err != nil) && q.ProtoMajor == 1 {
		// Do not reuse the connection. Once a read deadline has expired on it, net/http cancels all its later
		// requests.
		q.w.Header().Set("Connection", "close")
	}
	if u.release != nil {
		u.release()
	}
	q.reportDeduplication(err == nil && res.Repeated, res.ShortWindow)
	if err != nil {
		u.interruptRead()
		failure := uploadError(err, cmp.Or(res.FailedLine, u.line), res.Records)
		if req.WantIDs {
			failure.extra["ids"] = append([]string{}, res.IDs...)
			if res.Duplicate != nil {
				failure.extra["duplicate"] = res.Duplicate
			}
		}
		return failure
	}
	_ = q.w.control.SetReadDeadline(time.Time{})
	body := fmt.Appendf(nil, `{"records":%d`, res.Records)
	if req.WantIDs {
		ids, _ := json.Marshal(append([]string{}, res.IDs...)) // strings always encode
		body = append(append(body, `,"ids":`...), ids...)
	}
	if req.WantIDs && res.Duplicate != nil {
		flags, _ := json.Marshal(res.Duplicate) // booleans always encode
		body = append(append(body, `,"duplicate":`...), flags...)
	}
	return q.writeJSONBytes(append(appendWindowWarning(body, res.ShortWindow), '}', '\n'))
}

// uploadRequest validates the parameters and headers of an upload.
func (q *request) uploadRequest() (req api.UploadRequest, err error) {
	for _, name := range []string{"key", "key64", "header", "time", "delay"} {
		if q.query.Has(name) {
			return req, invalid("query parameter %s is not allowed in an upload: set it on each line instead", name)
		}
	}
	if q.conditions.present() {
		return req, invalid("If-Match and If-None-Match are not supported for uploads")
	}
	req.Topic, req.Size = q.topic, q.ContentLength
	if req.Idempotency, err = q.idempotency(); err != nil {
		return req, err
	}
	if req.WantIDs, err = q.flag("ids"); err != nil {
		return req, err
	}
	return req, q.rejectCompressed()
}

// uploadError adds to err the number of the rejected line and the count of records appended before the failure.
func uploadError(err error, line, records int) *httpError {
	var coded *status.Error
	if !errors.As(err, &coded) {
		coded = invalid("%w", err)
	}
	own := &httpError{}
	if !errors.As(err, &own) && coded == api.ErrSessionOver {
		own.hint = "retry the upload; it fails with 401 or 403 if the identity no longer has write permission"
	}
	return &httpError{
		err: status.New(coded.Code, "line %d: %s", line, coded.Message), hint: own.hint, status: own.status,
		extra: map[string]any{"line": line, "records": records},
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
			return err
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
	// Set the deadline before the checks below. In the other order, it could overwrite the deadline of an
	// interruptRead that happens just after the checks.
	_ = u.q.w.control.SetReadDeadline(time.Now().Add(BodyTimeout))
	if err := cmp.Or(u.records.Flush(), u.canceled()); err != nil {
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
	case status.CodeOf(cause) == status.Unavailable: // such as api.ErrSessionOver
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
	case status.CodeOf(err) == status.RecordTooLarge:
		return err
	case err != nil:
		return invalid("%w", err)
	}
	if rec.Time.IsZero() {
		rec.Time = u.q.session.Now()
	}
	return u.records.Add(&rec, u.line)
}

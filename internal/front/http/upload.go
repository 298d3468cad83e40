package httpfront

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/jsonl"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/producers"
	"github.com/quirelog/quire/internal/quota"
	"github.com/quirelog/quire/internal/topics"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

const (
	// uploadBuffer is how much of a body is read at a time.
	uploadBuffer = 256 << 10
	// uploadBatch is how large a batch grows at most, but for its last record.
	uploadBatch = 1 << 20
	// uploadWindow is how many batches of a body wait for their answer. With more, the body is not read.
	uploadWindow = 8
	// uploadBytes is about what a body of many records takes.
	uploadBytes = uploadWindow*uploadBatch/2 + 2*uploadBuffer
	// maxLine bounds a line, as the command line does: the largest value, with room for its escapes and the rest.
	maxLine = 2*record.MaxValueBound + 1<<20
)

// upload appends the lines of a body, however many they are. Batches go out when a read of the body may wait, so
// that what a slow client has sent is there soon.
type upload struct {
	q       *request
	body    io.Reader
	builder *batch.Builder
	most    int
	id      string        // of the request, which gives each line one that has none
	line    int           // the last one that was read
	begin   int           // that of the first record in builder
	slots   chan struct{} // a token for each batch that has no answer
	pending sync.WaitGroup
	// long is where a line is put together that is longer than the buffer, release gives its memory back.
	long    []byte
	release func()

	mu       sync.Mutex
	appended int
	failed   int // the first line of the first batch that has failed
	err      error
}

// appendLines writes each line of the body as a record.
func (q *request) appendLines(most int) error {
	for _, name := range []string{"key", "key64", "header", "time", "delay"} {
		if q.query.Has(name) {
			return invalid("%s is for a single value: each line has its own", name)
		}
	}
	for _, name := range []string{"If-Match", "If-None-Match", "Producer-Id"} {
		if q.Header.Get(name) != "" {
			return invalid("%s is for a single value: many records are sent again with the same Idempotency-Key", name)
		}
	}
	id, err := q.idempotencyKey()
	if err != nil {
		return err
	}
	if err := q.plain(); err != nil {
		return err
	}
	release, err := q.borrow(uploadBytes)
	if err != nil {
		return err
	}
	defer release()
	u := &upload{q: q, body: q.Body, most: most, id: id, slots: make(chan struct{}, uploadWindow)}
	u.builder = builders.Get().(*batch.Builder)
	defer builders.Put(u.builder)
	u.builder.Reset(batch.Options{})
	err = u.run()
	u.pending.Wait()
	if u.release != nil {
		u.release()
	}
	if u.err != nil {
		err = &lineError{u.failed, u.err}
	}
	if err != nil {
		return u.refused(err)
	}
	_ = q.w.control.SetReadDeadline(time.Time{})
	return q.json(fmt.Appendf(nil, "{\"records\":%d}\n", u.appended))
}

// lineError is the error of a line.
type lineError struct {
	line int
	error
}

func (e *lineError) Unwrap() error { return e.error }

// refused tells which line is refused, and how many records are there all the same.
func (u *upload) refused(err error) error {
	var at *lineError
	if !errors.As(err, &at) {
		at = &lineError{u.line, err}
	}
	var coded *status.Error
	if !errors.As(err, &coded) {
		coded = invalid("%w", err)
	}
	own := &refusal{}
	_ = errors.As(err, &own)
	return &refusal{
		err: status.New(coded.Code, "line %d: %s", at.line, coded.Message), hint: own.hint, status: own.status,
		more: map[string]any{"line": at.line, "records": u.appended},
	}
}

// run reads the body to its end, or to the first line that is refused. What was read before is sent.
func (u *upload) run() error {
	in := bufio.NewReaderSize(u, uploadBuffer)
	for {
		u.line++
		line, err := u.next(in)
		if err == nil || errors.Is(err, io.EOF) {
			if e := u.add(bytes.TrimSpace(line)); e != nil {
				err = e
			}
		}
		if err != nil {
			u.send()
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return &lineError{u.line, err}
		}
	}
}

// next gives the next line. It ends with io.EOF at the end of the body.
func (u *upload) next(in *bufio.Reader) ([]byte, error) {
	line, err := in.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) && u.release == nil {
		var full error
		if u.release, full = u.q.borrow(maxLine); full != nil {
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
		return nil, status.New(status.RecordTooLarge, "the record goes on for more than %d bytes", maxLine)
	case err != nil && !errors.Is(err, io.EOF):
		return nil, cutOff(err)
	}
	return line, err
}

// Read reads the body for run.
func (u *upload) Read(p []byte) (int, error) {
	u.send()
	u.mu.Lock()
	failed := u.err
	u.mu.Unlock()
	if failed != nil {
		return 0, failed
	}
	_ = u.q.w.control.SetReadDeadline(time.Now().Add(BodyTimeout))
	return u.body.Read(p)
}

// add puts a line into the batch that is being made.
func (u *upload) add(line []byte) error {
	if len(line) == 0 {
		return nil
	}
	rec := record.Record{}
	switch err := jsonl.Parse(line, &rec, jsonl.ParseTime); {
	case errors.Is(err, jsonl.ErrOther):
		return nil // of records that were read, and are copied
	case err != nil:
		return invalid("%w", err)
	}
	if len(rec.Value) > u.most {
		return status.New(status.RecordTooLarge, "the value has %d bytes, and the topic takes %d", len(rec.Value), u.most)
	}
	if rec.Time.IsZero() {
		rec.Time = time.Now()
	}
	if _, named := producers.MessageIn(rec.Headers); u.id != "" && !named {
		rec.Headers = append(rec.Headers, record.MessageID(u.id+"/"+strconv.Itoa(u.line)))
	}
	err := u.builder.AddRecord(&rec)
	if errors.Is(err, batch.ErrFull) {
		u.send()
		err = u.builder.AddRecord(&rec)
	}
	if err != nil {
		return refusedRecord(err)
	}
	if u.builder.Count() == 1 {
		u.begin = u.line
	}
	if u.builder.Size() >= uploadBatch {
		u.send()
	}
	return nil
}

// send hands the batch to the broker. It waits while too many have no answer, unless one has failed.
func (u *upload) send() {
	n, begin := u.builder.Count(), u.begin
	if n == 0 {
		return
	}
	u.slots <- struct{}{}
	u.pending.Add(1)
	req := topics.ProduceRequest{Topic: u.q.topic, Batch: u.builder.Finish()}
	done := func(_ leader.Result, err error) {
		u.mu.Lock()
		switch {
		case err == nil:
			u.appended += n
		case u.err == nil || begin < u.failed:
			u.failed, u.err = begin, err
		}
		u.mu.Unlock()
		<-u.slots
		u.pending.Done()
	}
	u.q.slowDown(quota.Write)
	if err := u.q.meter.CheckStorage(u.q.Context()); err != nil {
		done(leader.Result{}, err)
		return
	}
	u.q.broker.Produce(req, done)
}

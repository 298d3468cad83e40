package httpfront

import (
	"strconv"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

const (
	// peekBytes is the approximate size limit of a response that lists jobs.
	peekBytes = 1 << 20
	// listingTimeout is how long a listing of jobs or dead letters goes on searching, before it responds with what it has found.
	listingTimeout = 2 * time.Second
)

// peek is like listJobs, but keeps the meaning that the states leased and delayed had before jobs could be listed by all states.
func (q *request) peek() error {
	if state := q.query.Get("state"); state == "leased" || state == "delayed" {
		return q.peekPages(&quirev1.PeekQueueRequest{Delayed: state == "delayed"})
	}
	return q.listJobs()
}

// listJobs responds with one page of the jobs in a state.
func (q *request) listJobs() error {
	state, err := wire.JobListState(q.query.Get("state"))
	if err != nil {
		return err
	}
	return q.peekPages(&quirev1.PeekQueueRequest{State: state})
}

// peekPages completes req and responds with its jobs. The broker ends a page at each shard and at each place where a shard
// keeps jobs, so it combines pages until the response is full.
func (q *request) peekPages(req *quirev1.PeekQueueRequest) error {
	most, err := q.number("max", 100, maxClaim)
	if err != nil {
		return err
	}
	release, err := q.reserveMemory(5 * peekBytes) // the last page may have four times as much
	if err != nil {
		return err
	}
	defer release()
	var records []*quirev1.PeekedRecord
	if req.After = q.query.Get("from"); q.query.Has("reason") {
		req.Reason = new(strings.ToValidUTF8(q.query.Get("reason"), "?"))
	}
	for size, began := 0, time.Now(); ; {
		req.Topic, req.Queue, req.Limit = q.topic, q.pathValue("queue"), uint32(most-len(records))
		page, err := q.session.Queues().Peek(q.Context(), req)
		if err != nil {
			return err
		}
		records, req.After, size = append(records, page.Records...), page.Next, size+page.SizeVT()
		if full := len(records) >= most || size > peekBytes; full || page.Next == "" || time.Since(began) >= listingTimeout {
			return q.writePeeked(records, page.Next, !full)
		}
	}
}

func (q *request) writePeeked(records []*quirev1.PeekedRecord, next string, incomplete bool) error {
	out := q.startListing(next)
	defer out.release()
	for _, p := range records {
		rec := recordOf(p.Record)
		out.buf = jsonl.AppendPeeked(out.buf, &jsonl.Peeked{
			ID: p.Record.Id, Attempt: int(p.Record.Attempt), Until: ident.Timestamp(p.UntilUs).Time(), Consumer: p.Consumer, Record: &rec,
			Counter: p.Record.Counter, Unreadable: p.Unreadable, Unread: p.Unread, MayBeBlocked: p.MayBeBlocked, Errors: jobErrorsOf(p.Record),
		})
		out.endLine()
	}
	return out.endListing(next, incomplete, 0)
}

func jobErrorsOf(r *quirev1.QueueRecord) (errors []jsonl.JobError) {
	for _, e := range r.Errors {
		errors = append(errors, jsonl.JobError{Attempt: int(e.Attempt), Time: time.UnixMicro(e.TimeUs), Consumer: e.Consumer, Reason: e.Reason})
	}
	return errors
}

// startListing sets the headers of a page of jobs or dead letters. next is empty for the last page.
func (q *request) startListing(next string) *lineWriter {
	q.w.Header().Set("Content-Type", linesType)
	if next != "" {
		q.setCursorHeader(next)
	}
	return newLineWriter(q.w)
}

// endListing writes the cursor line, unless this is the last page, and flushes. incomplete is set if the time has run out before
// the page was full, and scanned is then the number of dead letters that the search has examined.
func (l *lineWriter) endListing(next string, incomplete bool, scanned uint64) error {
	if next == "" {
		return l.flush()
	}
	l.buf = jsonl.AppendString(append(l.buf, `{"type":"cursor","cursor":`...), next)
	if incomplete {
		l.buf = append(l.buf, `,"incomplete":true`...)
	}
	if scanned > 0 {
		l.buf = strconv.AppendUint(append(l.buf, `,"scanned":`...), scanned, 10)
	}
	l.buf = append(l.buf, '}')
	l.endLine()
	return l.flush()
}

package queues

import (
	"cmp"
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// jobs serves the requests about one job. The first shard asks the shards that may have the job, and then looks among the
// dead letters. A job moves only in that direction, unless it is redriven, so one that is found in neither place is done.
type jobs struct {
	q        *instance
	shard    *jobControl
	dead     *deadLetters
	redriver *redriver
}

// jobRequest is a request, and what the topic knows about its record.
type jobRequest struct {
	*quirev1.JobRequest
	rq.LogRecord
	// missing is why the record could not be read from the log. Of the fields from the log, only Place is then set. The
	// queue may still hold a copy.
	missing error
	// isCopy is true if compaction has written the record.
	isCopy    bool
	keyHash   uint64
	notBefore ident.Timestamp
}

// CheckJob returns an error if m is invalid.
func CheckJob(m *quirev1.JobRequest) error {
	_, err := rq.PlaceOfID(m.Id)
	return err
}

func (js *jobs) serve(ctx context.Context, m *quirev1.JobRequest) (*quirev1.JobResponse, error) {
	m, err := js.withRecordID(ctx, m)
	if err != nil {
		return nil, err
	}
	r, err := js.readRecord(ctx, m)
	if err != nil {
		return nil, err
	}
	if js.q.state.Number > 0 {
		out, err := js.shard.serve(ctx, r)
		if err == nil {
			out.Id = m.Id
		}
		return out, err
	}
	quiet := js.redriver.watch()
	out, err := js.search(ctx, r)
	if out == nil && err == nil && !quiet() {
		// A redrive may have moved the job behind the search.
		if err := js.redriver.settling.lock(ctx); err != nil {
			return nil, err
		}
		defer js.redriver.settling.unlock()
		out, err = js.search(ctx, r)
	}
	switch {
	case err != nil:
		return nil, err
	case out == nil && r.missing != nil:
		return nil, readFailure(r.missing)
	case out == nil:
		out = &quirev1.JobResponse{State: quirev1.JobResponse_STATE_DONE}
	}
	out.Id = m.Id
	if err := checkChangeable(m, out); err != nil {
		return nil, err
	}
	return out, nil
}

// readRecord looks the job's record up in the log.
func (js *jobs) readRecord(ctx context.Context, m *quirev1.JobRequest) (*jobRequest, error) {
	q, r := js.q, &jobRequest{JobRequest: m}
	var err error
	if r.Place, err = rq.PlaceOfID(m.Id); err != nil {
		return nil, err
	}
	r.missing = q.b.RecordByID(ctx, q.topic, m.Id, func(h *batch.Header, v *batch.View) {
		r.LogRecord, r.isCopy = q.logRecord(r.Place, h, v), h.Kind == batch.Restated
		r.keyHash, r.notBefore = hashOf(v.Key, r.Place), v.NotBefore
	})
	if r.isCopy && !q.compacted {
		return nil, copyError(m.Id)
	}
	return r, nil
}

// logRecord returns what identifies the record at p to the queue's state.
func (q *instance) logRecord(p keyindex.Place, h *batch.Header, v *batch.View) rq.LogRecord {
	keyRange, _ := q.keyRangeOf(p.Range)
	r := rq.LogRecord{Place: p, Epoch: h.Epoch, Position: cursors.Position(keyRange, v.Key, p.Offset)}
	if q.compacted {
		r.Origin = originOf(h, v)
	}
	return r
}

func copyError(id string) error {
	return status.New(status.RecordNotFound, "record %s is a copy that a redrive or compaction has written, and not a job of this queue: "+
		"use the ID of the original", id)
}

// search performs the request where the job is, and returns its state. It returns nil if the queue does not have the job.
func (js *jobs) search(ctx context.Context, r *jobRequest) (found *quirev1.JobResponse, _ error) {
	for _, number := range js.shardsOf(r) {
		out, err := js.ask(ctx, number, r)
		switch {
		case err != nil:
			return nil, err
		case out.State == quirev1.JobResponse_STATE_DONE:
			// Go on: a job that is redriven after a reset can also be waiting to be read by another shard.
			found = cmp.Or(found, out)
		case out.State != quirev1.JobResponse_STATE_UNSPECIFIED:
			return out, nil
		}
	}
	if found != nil {
		return found, nil
	}
	return js.findLetter(ctx, r)
}

// shardsOf returns the shards that may have a job: the one that reads its record, the one that gets it after a redrive,
// and those that can have inherited it when the queue was sharded.
func (js *jobs) shardsOf(r *jobRequest) (numbers []int) {
	of := js.q.state.Of
	js.q.mu.Lock()
	js.q.refreshTopic()
	redriven := js.q.state.SlotOfJob(r.Place, r.keyHash)
	js.q.mu.Unlock()
	candidates := []int{rq.SlotOf(uint64(r.Position)).Part(of), redriven.Part(of), rq.SlotOf(r.keyHash).Part(of), 0}
	for n := 1; n < of && r.missing != nil; n++ {
		candidates = append(candidates, n)
	}
	for _, n := range candidates {
		if !slices.Contains(numbers, n) {
			numbers = append(numbers, n)
		}
	}
	return numbers
}

func (js *jobs) ask(ctx context.Context, number int, r *jobRequest) (*quirev1.JobResponse, error) {
	q := js.q
	if number == 0 {
		return js.shard.serve(ctx, r)
	}
	res, err := q.svc.callPart(ctx, q.own.Target, rq.Part{Number: number, Of: q.state.Of}, wire.TypeJobRequest, r.JobRequest)
	if status.CodeOf(err) == status.ReaderNotFound {
		err = errRerouted
	}
	if err != nil {
		return nil, err
	}
	return res.(*quirev1.JobResponse), nil
}

// findLetter returns the state of the job if it is a dead letter, and otherwise nil.
func (js *jobs) findLetter(ctx context.Context, r *jobRequest) (*quirev1.JobResponse, error) {
	letter, err := js.dead.find(ctx, r.Place)
	if letter == nil || err != nil || letter.Record.Id != r.Id {
		return nil, err
	}
	return &quirev1.JobResponse{
		State: quirev1.JobResponse_STATE_DEAD, Attempts: letter.Record.Attempt, Reason: letter.Reason, DiedUs: letter.DiedUs, DeadLetter: letter.Id,
		Errors: letter.Record.Errors,
	}, nil
}

// find returns the dead letter of the record at p, or nil.
func (dl *deadLetters) find(ctx context.Context, p keyindex.Place) (*quirev1.DeadLetter, error) {
	q := dl.q
	v, err := q.letters.Get(ctx, q.keys.letter(p))
	if v.Key = q.keys.letter(p); err != nil || !v.Found {
		return nil, err
	}
	return dl.decode(ctx, &v)
}

// checkChangeable returns an error if a request for a change has left the job as it was because of its state.
func checkChangeable(m *quirev1.JobRequest, out *quirev1.JobResponse) error {
	cancels := m.Action == quirev1.JobRequest_ACTION_CANCEL
	switch {
	case m.Action == quirev1.JobRequest_ACTION_UNSPECIFIED, cancels && out.Canceled:
	case out.State == quirev1.JobResponse_STATE_DEAD:
		return status.NewReason(status.ReasonJobDead, "job %s is a dead letter: redrive or discard it with `quire queue dead`", m.Id)
	case out.Canceled:
		return status.NewReason(status.ReasonJobDone, "job %s was canceled", m.Id)
	case out.State == quirev1.JobResponse_STATE_DONE:
		return status.NewReason(status.ReasonJobDone, "job %s is already done: it was acknowledged, discarded or purged, or canceled long ago", m.Id)
	case cancels && out.Committing:
		return status.NewReason(status.ReasonJobCommitting, "job %s cannot be canceled while its transaction is being committed", m.Id)
	}
	return nil
}

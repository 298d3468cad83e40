package queues

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// joinErrors returns a job's errors, given those in a copy of its record and those in the queue's state.
func joinErrors(copied []*quirev1.JobError, recent []rq.JobError) (all []*quirev1.JobError) {
	if len(recent) == 0 {
		return copied
	}
	for _, e := range rq.JoinErrors(decodeErrors(copied), recent) {
		all = append(all, &quirev1.JobError{Attempt: e.Attempt, TimeUs: int64(e.Time), Consumer: e.Consumer, Reason: e.Reason})
	}
	return all
}

func decodeErrors(list []*quirev1.JobError) (errors []rq.JobError) {
	for _, e := range list {
		errors = append(errors, rq.JobError{Attempt: e.Attempt, Time: ident.Timestamp(e.TimeUs), Consumer: e.Consumer, Reason: e.Reason})
	}
	return errors
}

// copiedErrors returns the errors in the copy of the open record at p, if it has one that is not damaged.
func (pl *payloads) copiedErrors(ctx context.Context, p keyindex.Place) ([]*quirev1.JobError, error) {
	q := pl.q
	q.mu.Lock()
	job, _ := q.state.Job(q.now(), q.b.Now(), p)
	mayHave := q.state.HasCopy(p) && (job.Attempts > 0 || job.Redriven)
	q.mu.Unlock()
	if !mayHave {
		return nil, nil
	}
	records, err := pl.read(ctx, []keyindex.Place{p}, 1)
	switch {
	case isLostPage(err):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return records[0].GetErrors(), nil
}

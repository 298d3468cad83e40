package queues

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// withRecordID returns m with the job's own ID, in case it has the ID of the job's dead letter.
//
// That usually lacks the record's append time, which must then come from the letter, from the copy that a shard has of a redriven
// job, or from the log. The log comes last, because one that has lost its tail has given the location to another record.
func (js *jobs) withRecordID(ctx context.Context, m *quirev1.JobRequest) (*quirev1.JobRequest, error) {
	q := js.q
	p, appended, ok := rq.ParseLetterID(m.Id)
	if !ok {
		return m, nil
	}
	out := &quirev1.JobRequest{Topic: m.Topic, Queue: m.Queue, Action: m.Action}
	if appended != 0 {
		out.Id = rq.RecordID(ident.TopicID(q.key[1:]), p, appended)
		return out, nil
	}
	lookUps := []func(context.Context, *quirev1.JobRequest, keyindex.Place) (string, error){js.idFromCopy}
	if q.state.Number == 0 { // the job may be redriven, or fail again, during the search
		lookUps = append(lookUps[:0], js.idFromLetter, js.idFromCopy, js.idFromOtherShards, js.idFromLetter, js.idFromLog)
	}
	for _, lookUp := range lookUps {
		var err error
		if out.Id, err = lookUp(ctx, m, p); out.Id != "" || err != nil {
			return out, err
		}
	}
	return nil, status.New(status.RecordNotFound, "queue %q has no job with ID %s", q.name, m.Id)
}

func (js *jobs) idFromLog(ctx context.Context, m *quirev1.JobRequest, p keyindex.Place) (id string, _ error) {
	q := js.q
	err := q.b.RecordByID(ctx, q.topic, m.Id, func(_ *batch.Header, v *batch.View) { id = rq.RecordID(ident.TopicID(q.key[1:]), p, v.AppendTime) })
	return id, readFailure(err)
}

func (js *jobs) idFromLetter(ctx context.Context, m *quirev1.JobRequest, p keyindex.Place) (string, error) {
	letter, err := js.dead.find(ctx, p)
	if letter.GetId() != m.Id {
		return "", err
	}
	return letter.Record.Id, nil
}

func (js *jobs) idFromCopy(ctx context.Context, _ *quirev1.JobRequest, p keyindex.Place) (string, error) {
	q, shard := js.q, js.shard
	if err := shard.inbox.awaitRedriven(ctx); err != nil {
		return "", err
	}
	for range 2 { // one search can miss a job that is parked meanwhile
		item, r, found, err := shard.recaller.find(ctx, p)
		redriven := item.Redriven
		if !found && err == nil {
			q.mu.Lock()
			job, _ := q.state.Job(q.now(), q.b.Now(), p)
			q.mu.Unlock()
			if redriven = job.Redriven; redriven {
				r, err = shard.readOpen(ctx, &jobRequest{JobRequest: &quirev1.JobRequest{}, LogRecord: rq.LogRecord{Place: p}})
			}
		}
		if err != nil {
			return "", err
		}
		if r != nil && redriven {
			return q.recordID(p, r), nil
		}
	}
	return "", nil
}

func (js *jobs) idFromOtherShards(ctx context.Context, m *quirev1.JobRequest, _ keyindex.Place) (string, error) {
	inspect := &jobRequest{JobRequest: &quirev1.JobRequest{Topic: m.Topic, Queue: m.Queue, Id: m.Id}}
	for number := 1; number < js.q.state.Of; number++ {
		out, err := js.ask(ctx, number, inspect)
		if status.CodeOf(err) != status.RecordNotFound {
			return out.GetId(), err
		}
	}
	return "", nil
}

package client

import (
	"context"
	"iter"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// DeadLetter is a record that a queue no longer delivers, because it was rejected or ran out of attempts.
type DeadLetter struct {
	record.Record
	// ID identifies the dead letter within its queue. It and RecordID can be used for each other.
	ID string
	// Attempts is the number of times that the record was delivered.
	Attempts int
	Died     time.Time
	// Reason is the reason given by the last consumer, or a note that the lease expired. It is empty if no
	// reason was given.
	Reason string
	// Errors holds the last failed attempts, oldest first.
	Errors []JobError `json:",omitempty"`
	// RecordID is the [Job.ID] under which the record was delivered.
	RecordID string
	// Counter is as in [Job].
	Counter *CounterChange `json:",omitempty"`
}

// DeadLetters returns an iterator over the queue's dead letters, in the order of their records in the topic. The iteration stops
// after an error.
func (q *Queue) DeadLetters(ctx context.Context) iter.Seq2[DeadLetter, error] {
	return q.listDead(ctx, &quirev1.ListDeadLettersRequest{})
}

// DeadLetterQuery selects dead letters, and their order by [DeadLetter.Died]. The zero value selects all, oldest first.
type DeadLetterQuery struct {
	NewestFirst bool
	// Text must occur in the reason, the key or the value, without regard to case. It has at most 1,024 bytes.
	Text string
	// Since and Until, unless zero, select the letters that died at or after Since, and before Until.
	Since, Until time.Time
}

// SearchDeadLetters returns an iterator over the dead letters that match the query, in time order. The broker reads all dead letters
// before it returns the first. The iteration stops after an error. It needs feature level 10.
func (q *Queue) SearchDeadLetters(ctx context.Context, query DeadLetterQuery) iter.Seq2[DeadLetter, error] {
	m := &quirev1.ListDeadLettersRequest{Order: quirev1.ListDeadLettersRequest_ORDER_OLDEST, Search: []byte(query.Text), Limit: MaxClaim}
	if query.NewestFirst {
		m.Order = quirev1.ListDeadLettersRequest_ORDER_NEWEST
	}
	m.SinceUs, m.UntilUs = wire.TimeBound(query.Since), wire.TimeBound(query.Until)
	return q.listDead(ctx, m)
}

func (q *Queue) listDead(ctx context.Context, query *quirev1.ListDeadLettersRequest) iter.Seq2[DeadLetter, error] {
	return paged(func(after string) (letters []DeadLetter, next string, err error) {
		var page quirev1.ListDeadLettersResponse
		req := proto.CloneOf(query)
		req.Topic, req.Queue, req.After = q.topic, q.name, after
		err = q.c.request(ctx, req, &page, "listing dead letters of queue "+q.name+" of "+q.topic)
		for _, m := range page.Letters {
			letters = append(letters, DeadLetter{
				Record: recordOf(m.Record), ID: m.Id, Attempts: int(m.Record.Attempt), Died: ident.Timestamp(m.DiedUs).Time(),
				Reason: m.Reason, RecordID: m.Record.Id, Counter: counterChangeOf(m.Record), Errors: jobErrorsOf(m.Record.Errors),
			})
		}
		return letters, page.Next, err
	})
}

// Redrive returns dead letters to this queue, once each, with their [Job.ID] and with [Job.Redriven] set. The topic's other
// queues and groups do not receive them again, unless you use [Queue.AllReaders] or the cluster is below feature level 9.
// In a log without a key index, stream readers see a copy, which they can recognize with [record.Record.OriginalID].
//
// An ID is that of a job or of its dead letter. If some are unknown, Redrive processes the others and returns [status.DeadLetterNotFound].
func (q *Queue) Redrive(ctx context.Context, ids ...string) error {
	return q.settleDead(ctx, &quirev1.SettleDeadLettersRequest{Ids: ids, Redrive: true})
}

// Discard deletes the given dead letters. It returns the same errors as [Queue.Redrive].
func (q *Queue) Discard(ctx context.Context, ids ...string) error {
	return q.settleDead(ctx, &quirev1.SettleDeadLettersRequest{Ids: ids})
}

func (q *Queue) settleDead(ctx context.Context, m *quirev1.SettleDeadLettersRequest) error {
	m.Topic, m.Queue = q.topic, q.name
	ids := m.Ids
	var res quirev1.SettleDeadLettersResponse
	request := newCall(m, &res, "redriving or discarding dead letters of queue "+q.name+" of "+q.topic)
	err := q.settleByAnyID(ctx, &request, m)
	if request.ambiguous {
		err = afterUnknown(err)
	}
	if err != nil || len(res.Unknown) == 0 {
		return err
	}
	done := "redriven"
	if !m.Redrive {
		done = "discarded"
	}
	none := counted(len(res.Unknown), "dead letter was not found", "dead letters were not found")
	if request.ambiguous {
		return status.New(status.Unknown, "%s: an earlier attempt got no response and may have %s them", none, done)
	}
	return status.New(status.DeadLetterNotFound, "%s (first missing ID: %q); %d of %d were %s",
		none, ids[min(int(res.Unknown[0]), len(ids)-1)], len(ids)-len(res.Unknown), len(ids), done)
}

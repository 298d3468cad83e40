package client

import (
	"context"
	"iter"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// DeadLetter is a record that a queue no longer delivers, because it was rejected or ran out of attempts.
type DeadLetter struct {
	record.Record
	// ID identifies the dead letter within its queue.
	ID string
	// Attempts is the number of times that the record was delivered.
	Attempts int
	Died     time.Time
	// Reason is the reason given by the last consumer, or a note that the lease expired. It is empty if no
	// reason was given.
	Reason string
	// RecordID is the [Job.ID] under which the record was delivered.
	RecordID string
	// Counter is as in [Job].
	Counter *CounterChange `json:",omitempty"`
}

// DeadLetters returns an iterator over the queue's dead letters. The iteration stops after an error.
func (q *Queue) DeadLetters(ctx context.Context) iter.Seq2[DeadLetter, error] {
	return func(yield func(DeadLetter, error) bool) {
		for after := ""; ; {
			var page quirev1.ListDeadLettersResponse
			err := q.c.request(ctx, &quirev1.ListDeadLettersRequest{Topic: q.topic, Queue: q.name, After: after}, &page,
				"listing dead letters of queue "+q.name+" of "+q.topic)
			if err != nil {
				yield(DeadLetter{}, err)
				return
			}
			for _, m := range page.Letters {
				letter := DeadLetter{
					Record: recordOf(m.Record), ID: m.Id, Attempts: int(m.Record.Attempt), Died: ident.Timestamp(m.DiedUs).Time(),
					Reason: m.Reason, RecordID: m.Record.Id, Counter: counterChangeOf(m.Record),
				}
				if !yield(letter, nil) {
					return
				}
			}
			if after = page.Next; after == "" {
				return
			}
		}
	}
}

// Redrive returns dead letters to this queue, once each, with their [Job.ID] and with [Job.Redriven] set. The topic's other
// queues and groups do not receive them again, unless you use [Queue.AllReaders] or the cluster is below feature level 9.
// In a log without a key index, stream readers see a copy, which they can recognize with [record.Record.OriginalID].
//
// If some IDs are unknown, Redrive processes the others and returns [status.DeadLetterNotFound].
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
	_, err := q.c.doWithRetries(ctx, &request)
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

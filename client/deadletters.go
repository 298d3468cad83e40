package client

import (
	"context"
	"iter"
	"time"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/wire"
	"github.com/quirelog/quire/internal/wire/quirev1"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// DeadLetter is a record that a queue has given up.
type DeadLetter struct {
	record.Record
	// ID names it in its queue.
	ID string
	// Attempts is how often it was handed out.
	Attempts int
	Died     time.Time
	// Reason is what the last consumer said of it, or that its lease ended. It is empty if nobody said
	// anything.
	Reason string
	// RecordID is the ID that its jobs had.
	RecordID string
}

// DeadLetters goes over the dead letters of the queue. After an error it ends.
func (q *Queue) DeadLetters(ctx context.Context) iter.Seq2[DeadLetter, error] {
	return func(yield func(DeadLetter, error) bool) {
		for after := ""; ; {
			var page quirev1.ListDeadLettersResponse
			_, err := q.c.do(ctx, call{
				typ: wire.TypeListDeadLettersRequest, want: wire.TypeListDeadLettersResponse, resp: &page, again: always,
				req:   &quirev1.ListDeadLettersRequest{Topic: q.topic, Queue: q.name, After: after},
				doing: "listing dead letters of queue " + q.name + " of " + q.topic,
			})
			if err != nil {
				yield(DeadLetter{}, err)
				return
			}
			for _, m := range page.Letters {
				letter := DeadLetter{
					Record: recordOf(m.Record), ID: m.Id, Attempts: int(m.Record.Attempt), Died: ident.Timestamp(m.DiedUs).Time(),
					Reason: m.Reason, RecordID: m.Record.Id,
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

// Redrive appends dead letters to their topic again, each once, and all who read the topic see
// them there. Readers recognize such a record by [record.Record.OriginalID]. An id that names no dead
// letter is a [status.DeadLetterNotFound]; the others are redriven.
func (q *Queue) Redrive(ctx context.Context, ids ...string) error {
	return q.settleDead(ctx, true, ids)
}

// Discard throws dead letters away. Errors are those of Redrive.
func (q *Queue) Discard(ctx context.Context, ids ...string) error {
	return q.settleDead(ctx, false, ids)
}

func (q *Queue) settleDead(ctx context.Context, redrive bool, ids []string) error {
	var res quirev1.SettleDeadLettersResponse
	request := call{
		typ: wire.TypeSettleDeadLettersRequest, want: wire.TypeSettleDeadLettersResponse, resp: &res, again: settleTries,
		req:   &quirev1.SettleDeadLettersRequest{Topic: q.topic, Queue: q.name, Ids: ids, Redrive: redrive},
		doing: "settling dead letters of queue " + q.name + " of " + q.topic,
	}
	_, err := q.c.tryAll(ctx, &request)
	if request.unknown {
		err = afterUnknown(err)
	}
	if err != nil || len(res.Unknown) == 0 {
		return err
	}
	done := "redriven"
	if !redrive {
		done = "discarded"
	}
	none := counted(len(res.Unknown), "id names no dead letter", "ids name no dead letters")
	if request.unknown {
		return status.New(status.Unknown, "%s any more: an earlier try, which had no answer, may have %s them", none, done)
	}
	return status.New(status.DeadLetterNotFound, "%s, the first is %q; %d of %d are %s",
		none, ids[min(int(res.Unknown[0]), len(ids)-1)], len(ids)-len(res.Unknown), len(ids), done)
}

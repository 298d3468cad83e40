package client

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/queue"
)

// AllReaders redrives a queue's dead letters to every reader of the topic. Each one is appended as a new record, so the
// topic's other queues and groups process it again, and their transactions commit again. They can recognize it with
// [record.Record.OriginalID].
//
// In a log with a key index, the record becomes the latest of its key. In a cache or counter, the methods return
// [status.WrongTopicType].
type AllReaders struct{ q *Queue }

// AllReaders returns the redrives that also reach the topic's other queues and groups. It does not contact the broker.
func (q *Queue) AllReaders() AllReaders { return AllReaders{q} }

// Redrive is like [Queue.Redrive], for all readers.
func (a AllReaders) Redrive(ctx context.Context, ids ...string) error {
	return a.q.settleDead(ctx, &quirev1.SettleDeadLettersRequest{Ids: ids, Redrive: true, AllReaders: true})
}

// RedriveByReason is like [Queue.RedriveByReason], for all readers.
func (a AllReaders) RedriveByReason(ctx context.Context, reason string) (uint64, error) {
	return a.q.settleByReason(ctx, &quirev1.SettleDeadByReasonRequest{Reason: queue.SanitizeReason(reason), Redrive: true, AllReaders: true})
}

// RedriveAll is like [Queue.RedriveAll], for all readers.
func (a AllReaders) RedriveAll(ctx context.Context) (uint64, error) {
	return a.q.settleByReason(ctx, &quirev1.SettleDeadByReasonRequest{All: true, Redrive: true, AllReaders: true})
}

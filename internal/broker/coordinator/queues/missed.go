package queues

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// missedRecords accounts for the records that retention or trimming has removed before their delivery.
//
// A queue counts a removed record as missed when it comes across it, which takes a claim. Most records are missed because
// no worker claims any, so descriptions and metrics add those that the queue has yet to notice, from the catalog alone.
// Only the backlog of a lagging key takes reading the log; see rq.Skipped.
type missedRecords struct {
	q        *instance
	shards   *shardSet
	payloads *payloads
	reader   *logReader
}

func unnoticedBy(s *rq.State, removed logreader.Removals) (u rq.Loss) {
	gap := removed.After(s.OthersCursor())
	u.Unread = s.WouldLose(gap.Records, gap.Known)
	if !removed.ByCompaction() { // compaction rescues open records
		u.Open = slices.DeleteFunc(s.WaitingInLog(), func(p keyindex.Place) bool { return !removed.Has(p) })
	}
	return u
}

// unnoticed is like unnoticedBy, without the records that can still be delivered from memory. A trimmed record never is.
// The caller must hold q.mu.
func (mr *missedRecords) unnoticed(removed logreader.Removals) rq.Loss {
	q := mr.q
	u, trimmed := unnoticedBy(q.state, removed), q.b.TrimFilter(q.topic)
	u.Open = slices.DeleteFunc(u.Open, func(p keyindex.Place) bool { return q.prefetch.has(p) && (trimmed == nil || !trimmed(p)) })
	return u
}

// clearAll sets the count of missed records to zero in all shards. It is safe to retry.
func (mr *missedRecords) clearAll(ctx context.Context) error {
	if _, err := mr.shards.callOthers(ctx, mr.q.partRequest(peerpb.QueuePartRequest_KIND_CLEAR_MISSED)); err != nil {
		return err
	}
	return mr.clearOwn(ctx)
}

// clearOwn makes this shard notice its missed records, and then durably sets their count to zero.
func (mr *missedRecords) clearOwn(ctx context.Context) error {
	q := mr.q
	removed := q.b.Removals(q.topic)
	return q.saveAfter(ctx, func() error {
		for q.dispatcher.Reads.Running() && mr.unnoticed(removed).Unread > 0 { // the running read will find the gap
			if err := q.awaitChange(ctx, coord.PollInterval); err != nil {
				return err
			}
		}
		if err := mr.notice(removed); err != nil {
			return readFailure(err)
		}
		q.state.Missed = 0
		return nil
	})
}

// notice drops the removed open records, and reads past the gap after the cursor. It leases nothing. The caller must hold
// q.mu, which is released during the reads.
func (mr *missedRecords) notice(removed logreader.Removals) error {
	for _, p := range mr.unnoticed(removed).Open {
		mr.q.prefetch.take(p)
		mr.payloads.dropMissing(p)
	}
	mr.reader.dropLostBacklog()
	// An ordered queue reads its keys with a backlog and its other keys in turn, so one fetch may not be enough.
	return mr.reader.readWhile(4, func() bool { return mr.q.state.NeedsRefill() || mr.unnoticed(removed).Unread > 0 })
}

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

// unnoticed lists the removed records that a queue or shard has not counted as missed yet.
type unnoticed struct {
	// open are those that it has read, and unread is the number of the others, apart from those in rq.Skipped.
	open   []keyindex.Place
	unread uint64
}

func (u *unnoticed) count() uint64 { return uint64(len(u.open)) + u.unread }

func unnoticedBy(s *rq.State, removed logreader.Removals) (u unnoticed) {
	gap := removed.After(s.OthersCursor())
	u.unread = s.WouldLose(gap.Records, gap.Known)
	if !removed.ByCompaction() { // compaction rescues open records
		u.open = slices.DeleteFunc(s.WaitingInLog(), func(p keyindex.Place) bool { return !removed.Has(p) })
	}
	return u
}

// unnoticed is like unnoticedBy, without the records that can still be delivered from memory. A trimmed record never is.
// The caller must hold q.mu.
func (mr *missedRecords) unnoticed(removed logreader.Removals) unnoticed {
	q := mr.q
	u, trimmed := unnoticedBy(q.state, removed), q.b.TrimFilter(q.topic)
	u.open = slices.DeleteFunc(u.open, func(p keyindex.Place) bool { return q.prefetch.has(p) && (trimmed == nil || !trimmed(p)) })
	return u
}

// unnoticedInAll returns the number of unnoticed records in all shards. It reads the other shards' stored states.
func (mr *missedRecords) unnoticedInAll(ctx context.Context) (uint64, error) {
	q := mr.q
	removed := q.b.Removals(q.topic)
	q.mu.Lock()
	u, skipped := mr.unnoticed(removed), q.state.Skipped()
	q.mu.Unlock()
	n := u.count() + q.svc.backlog.SkippedRemoval(ctx, q.topic, &skipped, removed).Records
	if !q.state.IsSharded() {
		return n, nil
	}
	stored, err := q.readStored(ctx)
	if err != nil {
		return 0, err
	}
	parts, err := q.svc.storedParts(ctx, q.key, stored)
	if err != nil {
		return 0, err
	}
	for _, s := range parts[1:] {
		u, skipped := unnoticedBy(s, removed), s.Skipped()
		n += u.count() + q.svc.backlog.SkippedRemoval(ctx, q.topic, &skipped, removed).Records
	}
	return n, nil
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
		for q.dispatcher.Reads.Running() && mr.unnoticed(removed).unread > 0 { // the running read will find the gap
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
	for _, p := range mr.unnoticed(removed).open {
		mr.q.prefetch.take(p)
		mr.payloads.dropMissing(p)
	}
	mr.reader.dropLostBacklog()
	// An ordered queue reads its keys with a backlog and its other keys in turn, so one fetch may not be enough.
	return mr.reader.readWhile(4, func() bool { return mr.q.state.NeedsRefill() || mr.unnoticed(removed).unread > 0 })
}

package queues

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// A queue counts a removed record as missed when it comes across it, which takes a claim. Most records are missed because
// no worker claims any, so descriptions and metrics add those that the queue has yet to notice, from the catalog alone.

// unnoticed lists the removed records that a queue or shard has not counted as missed yet.
type unnoticed struct {
	// open are those that it has read, and unread is the number of the others.
	open   []keyindex.Place
	unread uint64
}

func (u *unnoticed) count() uint64 { return uint64(len(u.open)) + u.unread }

func unnoticedBy(s *rq.State, removed logreader.Removals) (u unnoticed) {
	gap := removed.After(s.Unread().From)
	u.unread = s.WouldLose(gap.Records, gap.Known)
	if !removed.ByCompaction() { // compaction rescues open records
		u.open = slices.DeleteFunc(s.WaitingInLog(), func(p keyindex.Place) bool { return !removed.Has(p) })
	}
	return u
}

// unnoticed is like unnoticedBy, without the records that can still be delivered from memory. A trimmed record never is.
// The caller must hold q.mu.
func (q *queue) unnoticed(removed logreader.Removals) unnoticed {
	u, trimmed := unnoticedBy(q.state, removed), q.b.TrimFilter(q.topic)
	u.open = slices.DeleteFunc(u.open, func(p keyindex.Place) bool { return q.prefetch.has(p) && (trimmed == nil || !trimmed(p)) })
	return u
}

// addRetentionRisk notes the risk to an unfinished record in a queue's description, unless that has a greater one.
func (q *queue) addRetentionRisk(out *quirev1.DescribeQueueResponse, appended ident.Timestamp) {
	_, risk := q.svc.backlog.RetentionUse(q.topic, appended)
	out.Retention = greaterRisk(out.Retention, risk)
}

func greaterRisk(a, b *quirev1.RetentionRisk) *quirev1.RetentionRisk {
	if b.GetPercent() > a.GetPercent() {
		return b
	}
	return a
}

// describeRemovals adds this shard's unnoticed missed records to its description, and the risk to its open records.
func (q *queue) describeRemovals(ctx context.Context, out *quirev1.DescribeQueueResponse) {
	removed := q.b.Removals(q.topic)
	q.mu.Lock()
	u, open := q.unnoticed(removed), q.state.LogLocations()
	out.Missed = q.state.Missed + u.count()
	q.mu.Unlock()
	out.Depth -= min(out.Depth, uint64(len(u.open)))
	if i := slices.IndexFunc(open, func(p keyindex.Place) bool { return !removed.Has(p) }); i >= 0 {
		// An unreadable record only hides the risk.
		_ = q.b.RecordsAt(ctx, q.topic, open[i:i+1], func(_ int, h *batch.Header, _ *batch.View) { q.addRetentionRisk(out, h.AppendTime) })
	}
}

// clearMissed sets the count of missed records to zero in all shards. It is safe to retry.
func (q *queue) clearMissed(ctx context.Context) error {
	if !q.b.Level().Has(feature.ClearMissed) {
		return status.New(status.NotSupported,
			"clearing missed records requires a newer version on all nodes: finish the upgrade, see `quire cluster nodes`")
	}
	if _, err := q.callOtherParts(ctx, partRequest(&q.own.Target, peerpb.QueuePartRequest_KIND_CLEAR_MISSED)); err != nil {
		return err
	}
	return q.clearOwnMissed(ctx)
}

// clearOwnMissed makes this shard notice its missed records, and then durably sets their count to zero.
func (q *queue) clearOwnMissed(ctx context.Context) error {
	removed := q.b.Removals(q.topic)
	q.mu.Lock()
	for q.reader.running && q.unnoticed(removed).unread > 0 { // the running read will find the gap
		changed := q.changed
		q.mu.Unlock()
		if err := q.env.Await(ctx, changed, coord.PollInterval); err != nil {
			return err
		}
		q.mu.Lock()
	}
	if err := q.noticeMissed(removed); err != nil {
		q.mu.Unlock()
		return readFailure(err)
	}
	q.state.Missed = 0
	done := q.own.Save()
	q.mu.Unlock()
	return q.own.AwaitSave(ctx, done)
}

// noticeMissed drops the removed open records, and reads past the gap after the cursor. It leases nothing. The caller must
// hold q.mu, which is released during the reads.
func (q *queue) noticeMissed(removed logreader.Removals) (err error) {
	for _, p := range q.unnoticed(removed).open {
		q.prefetch.take(p)
		q.dropMissing(p)
	}
	if q.reader.running {
		return q.own.Err()
	}
	q.reader.running = true
	// An ordered queue reads its keys with a backlog and its other keys in turn.
	for reads := 0; reads < 4 && err == nil && q.state.FreeSlots() > 0 && (q.state.NeedsRefill() || q.unnoticed(removed).unread > 0); reads++ {
		q.requestScan(time.Time{}, 1)
		_, err = q.fetchOnce(0)
	}
	q.reader.running = false
	q.readAhead() // for the claims that have arrived meanwhile
	q.Notify()
	return err
}

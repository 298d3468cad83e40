package queues

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/coordinator/backlog"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// describe returns the queue's settings and its statistics, summed over all its shards.
func (q *queue) describe(ctx context.Context) (*quirev1.DescribeQueueResponse, error) {
	out, unread, err := q.describeParts(ctx)
	if err != nil {
		return nil, err
	}
	count := q.b.Lag
	if unread.NeedsScan {
		count = q.svc.backlog.Unread
	}
	lag, err := count(ctx, q.topic, unread.From)
	out.Depth, out.Dead = out.Depth+lag.Records, rq.DeadTotal(out.Dead)
	out.OldestUs = backlog.Earlier(out.OldestUs, int64(lag.Oldest))
	q.addRetentionRisk(out, lag.Oldest)
	return out, err
}

// describeParts returns the statistics of a queue's unacknowledged records, summed over all its shards, and the
// records that the shards have not read.
func (q *queue) describeParts(ctx context.Context) (*quirev1.DescribeQueueResponse, rq.Unread, error) {
	out, unread, err := q.describeOpen(ctx)
	if err != nil {
		return nil, unread, err
	}
	others, err := q.callOtherParts(ctx, partRequest(&q.own.Target, peerpb.QueuePartRequest_KIND_DESCRIBE))
	if err != nil {
		return nil, unread, err
	}
	for _, other := range others {
		if unread.From, err = addPart(out, unread.From, other); err != nil {
			return nil, unread, err
		}
	}
	return out, unread, nil
}

// describeOpen returns the statistics of the records that this queue shard has read from the log but that are
// not yet acknowledged. It also returns the records that the shard has not read.
func (q *queue) describeOpen(ctx context.Context) (*quirev1.DescribeQueueResponse, rq.Unread, error) {
	q.mu.Lock()
	s := q.state
	unread := s.Unread()
	out := &quirev1.DescribeQueueResponse{
		Settings: q.settings(), Depth: uint64(s.Open()) + s.Scheduled + unread.Skipped, InFlight: uint64(s.Leased()),
		Delayed: s.Delayed(), Missed: s.Missed, Dead: s.Dead, Full: s.FreeSlots() == 0, Paused: s.Paused,
	}
	for _, c := range s.Consumers() {
		out.Consumers = append(out.Consumers, &quirev1.QueueConsumer{
			Name: c.Name, InFlight: uint64(c.Leases), LastClaimUs: q.wallClockMicros(c.LastClaim),
		})
	}
	rates := s.Rates(q.now())
	out.Rates = &quirev1.QueueRates{Acked: rates.Acked, Failed: rates.Failed, WindowMs: uint32(rates.Window.Milliseconds())}
	if l, ok := s.LongestLease(q.now()); ok {
		out.LongestLease = &quirev1.ExtendedLease{Consumer: l.Consumer, HeldMs: uint64(l.Held.Milliseconds()), Extensions: l.Extensions}
	}
	oldest := s.Oldest()
	q.mu.Unlock()
	if err := q.own.ConfirmOwnership(ctx); err != nil {
		return nil, unread, err
	}
	q.describeHeld(out)
	q.describeRemovals(ctx, out)
	out.Stuck = q.tx.Stuck()
	if name := q.b.NodeName(); name != "" && q.b.Level().Has(feature.ShardedQueues) {
		out.Brokers = []string{name}
	}
	records, err := q.readRecords(ctx, oldest, 0)
	if status.CodeOf(err) == status.DataCorrupt {
		// A corrupt oldest record only hides its age, so report the other statistics.
		err = nil
	}
	for _, r := range records {
		out.OldestUs = r.GetAppendTimeUs()
	}
	return out, unread, err
}

// addPart adds the statistics of another queue shard to the running total. It returns the given cursor merged
// with that shard's cursor.
func addPart(sum *quirev1.DescribeQueueResponse, at cursors.Cursor, part *peerpb.QueuePartResponse) (cursors.Cursor, error) {
	var d quirev1.DescribeQueueResponse
	if err := d.UnmarshalVT(part.Description); err != nil {
		return at, err
	}
	sum.Depth += d.Depth
	sum.InFlight += d.InFlight
	sum.Delayed += d.Delayed
	sum.Missed += d.Missed
	sum.Dead += d.Dead
	sum.Rates = addRates(sum.Rates, d.Rates)
	sum.OverQuota, sum.QuotaError = sum.OverQuota+d.OverQuota, cmp.Or(sum.QuotaError, d.QuotaError)
	sum.Full, sum.OldestUs = sum.Full || d.Full, backlog.Earlier(sum.OldestUs, d.OldestUs)
	if sum.Stuck == nil || d.Stuck.GetWaitedMs() > sum.Stuck.WaitedMs {
		sum.Stuck = d.Stuck
	}
	if sum.Retention = greaterRisk(sum.Retention, d.Retention); d.LongestLease.GetHeldMs() > sum.LongestLease.GetHeldMs() {
		sum.LongestLease = d.LongestLease
	}
	sum.Brokers = append(sum.Brokers, d.Brokers...)
	sum.Consumers = mergeConsumers(sum.Consumers, d.Consumers)
	share, err := cursors.Decode(part.Cursor)
	return at.With(share), err
}

// addRates sums the rates of two queue shards. It returns nil if either is unknown, as on an older broker.
func addRates(a, b *quirev1.QueueRates) *quirev1.QueueRates {
	if a == nil || b == nil {
		return nil
	}
	return &quirev1.QueueRates{Acked: a.Acked + b.Acked, Failed: a.Failed + b.Failed, WindowMs: min(a.WindowMs, b.WindowMs)}
}

// mergeConsumers combines the consumer lists of two queue shards. The result is sorted by name and has at most
// rq.MaxConsumers entries.
func mergeConsumers(a, b []*quirev1.QueueConsumer) (merged []*quirev1.QueueConsumer) {
	all := slices.Concat(a, b)
	slices.SortFunc(all, func(x, y *quirev1.QueueConsumer) int { return cmp.Compare(x.Name, y.Name) })
	for _, c := range all {
		if n := len(merged); n > 0 && merged[n-1].Name == c.Name {
			merged[n-1].InFlight += c.InFlight
			merged[n-1].LastClaimUs = max(merged[n-1].LastClaimUs, c.LastClaimUs)
		} else if n < rq.MaxConsumers {
			merged = append(merged, c)
		}
	}
	return merged
}

// wallClockMicros converts a time on the queue's clock to microseconds since the Unix epoch.
func (q *queue) wallClockMicros(at time.Duration) int64 {
	return int64(q.b.Now()) + (at - q.now()).Microseconds()
}

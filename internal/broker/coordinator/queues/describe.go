package queues

import (
	"cmp"
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/backlog"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/txn"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// describer reports a queue's settings, numbers and activity. Like listings and metrics, it gets the numbers from rq.Tally.
// The activity, such as consumers and rates, is only in the memory of each shard: describeOwn reports it, and addPart sums it.
type describer struct {
	q        *instance
	shards   *shardSet
	payloads *payloads
	missed   *missedRecords
	toDead   *moveJob
	waiting  *waitingJobs
	pending  *txn.Pending
}

// describe returns the description of the whole queue.
func (ds *describer) describe(ctx context.Context) (*quirev1.DescribeQueueResponse, error) {
	q := ds.q
	storing, cancel := countStep(ctx)
	defer cancel()
	if err := ds.toDead.await(storing); err != nil { // listings already count these jobs as dead
		return nil, err
	}
	out, p, err := ds.describeParts(ctx)
	if err != nil {
		return nil, err
	}
	measure := q.b.Lag
	if p.NeedsScan {
		measure = q.svc.backlog.Unread
	}
	lag, err := measure(ctx, q.topic, p.At)
	if err != nil {
		return nil, err
	}
	jc := jobCounter{q.svc, q.key, q.topic, p.Generation, p.Shards, func() bool { return out.InFlight > 0 }}
	t := rq.Tally(p.Shards, jc.count(ctx, lag), out.InFlight)
	out.Depth, out.Delayed, out.Missed, out.Dead = t.Depth, t.Waiting(), t.Missed, t.Dead
	out.Counts, out.OldestUs, out.Retention = CountsMessage(t.Counts), int64(t.Since), ds.retentionRisk(ctx, &p, lag.Oldest)
	return out, nil
}

// retentionRisk returns the risk to the oldest unfinished record. unread is the append time of the oldest one after the position.
func (ds *describer) retentionRisk(ctx context.Context, p *backlog.Position, unread ident.Timestamp) *quirev1.RetentionRisk {
	q, oldest := ds.q, backlog.Earlier(unread, p.OldestSkipped)
	for _, at := range p.FirstOpen {
		appended, _ := q.b.AppendTime(ctx, q.topic, at) // an unreadable record only hides the risk
		oldest = backlog.Earlier(oldest, appended)
	}
	_, risk := q.svc.backlog.RetentionUse(q.topic, oldest)
	return risk
}

// describeParts returns the activity of all shards, and their position.
func (ds *describer) describeParts(ctx context.Context) (*quirev1.DescribeQueueResponse, backlog.Position, error) {
	p, err := ds.position(ctx) // first, so that describeOwn confirms that it is current
	if err != nil {
		return nil, p, err
	}
	out, err := ds.describeOwn(ctx)
	if err != nil {
		return nil, p, err
	}
	others, err := ds.shards.callOthers(ctx, ds.q.partRequest(peerpb.QueuePartRequest_KIND_DESCRIBE))
	if err != nil {
		return nil, p, err
	}
	for _, other := range others {
		var d quirev1.DescribeQueueResponse
		if err := d.UnmarshalVT(other.Description); err != nil {
			return nil, p, err
		}
		addPart(out, &d)
	}
	return out, p, nil
}

// describeShard answers the first shard's request for this shard's activity.
func (ds *describer) describeShard(ctx context.Context, out *peerpb.QueuePartResponse) error {
	d, err := ds.describeOwn(ctx)
	if err == nil {
		out.Cursor = ds.countForOlderShard(ctx, d)
		out.Description, err = d.MarshalVT()
	}
	return err
}

// describeOwn returns the settings and the activity of this shard.
func (ds *describer) describeOwn(ctx context.Context) (*quirev1.DescribeQueueResponse, error) {
	q := ds.q
	q.mu.Lock()
	s := q.state
	out := &quirev1.DescribeQueueResponse{Settings: q.settings(), InFlight: uint64(s.Leased()), Full: s.FreeSlots() == 0, Paused: s.Paused}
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
	q.mu.Unlock()
	if err := q.own.ConfirmOwnership(ctx); err != nil {
		return nil, err
	}
	ds.describeHeld(out)
	out.Stuck, out.Holds = ds.pending.Stuck(), ds.describeHolds()
	ds.waiting.describe(out)
	if name := q.b.NodeName(); name != "" {
		out.Brokers = []string{name}
	}
	return out, nil
}

// describeHeld reports the records that cannot be dead-lettered for lack of space.
func (ds *describer) describeHeld(out *quirev1.DescribeQueueResponse) {
	ds.q.mu.Lock()
	dying := ds.q.state.Dying()
	ds.q.mu.Unlock()
	if dying == 0 {
		return
	}
	if err := ds.toDead.checkSpace(); err != nil {
		out.OverQuota, out.QuotaError = out.OverQuota+uint64(dying), coord.MessageOf(err)
	}
}

// addPart adds the activity of another shard to the running total.
func addPart(sum, d *quirev1.DescribeQueueResponse) {
	sum.InFlight += d.InFlight
	sum.Rates, sum.Holds = addRates(sum.Rates, d.Rates), addHolds(sum.Holds, d.Holds)
	sum.OverQuota, sum.QuotaError = sum.OverQuota+d.OverQuota, cmp.Or(sum.QuotaError, d.QuotaError)
	sum.Full = sum.Full || d.Full
	if sum.Stuck == nil || d.Stuck.GetWaitedMs() > sum.Stuck.WaitedMs {
		sum.Stuck = d.Stuck
	}
	if d.LongestLease.GetHeldMs() > sum.LongestLease.GetHeldMs() {
		sum.LongestLease = d.LongestLease
	}
	sum.Brokers = append(sum.Brokers, d.Brokers...)
	sum.Consumers = mergeConsumers(sum.Consumers, d.Consumers)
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

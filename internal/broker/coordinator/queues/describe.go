package queues

import (
	"cmp"
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/txn"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// describer reports a queue's settings, counts and ages. describeOpen fills in one shard's numbers, and addPart sums them.
// jobCounter divides the jobs by what they wait for. Service.Position derives the numbers for metrics from the stored state.
type describer struct {
	q                  *instance
	shards             *shardSet
	payloads           *payloads
	missed             *missedRecords
	toDead, toSchedule *moveJob
	waiting            *waitingJobs
	pending            *txn.Pending
}

// describe returns the queue's settings and its statistics, summed over all its shards.
func (ds *describer) describe(ctx context.Context) (*quirev1.DescribeQueueResponse, error) {
	q := ds.q
	out, unread, err := ds.describeParts(ctx)
	if err != nil {
		return nil, err
	}
	count := q.b.Lag
	if unread.NeedsScan {
		count = q.svc.backlog.Unread
	}
	lag, err := count(ctx, q.topic, unread.From)
	out.Depth, out.Dead = out.Depth+lag.Records, rq.DeadTotal(out.Dead)
	ds.addRetentionRisk(out, lag.Oldest)
	if err != nil {
		return nil, err
	}
	jobs, lag, err := ds.counter(ctx, lag)
	if err != nil {
		return nil, err
	}
	out.Depth -= min(rq.UnreadCanceled(jobs.shards), out.Depth)
	c := withLeases(jobs.count(ctx, lag), out.InFlight)
	c.Estimated = c.Estimated || c.Since == 0 && c.Ready+c.Leased > 0
	out.Counts, out.OldestUs = CountsMessage(c), int64(c.Since)
	out.Delayed = min(c.Delayed+c.Retrying, out.Depth-min(out.InFlight, out.Depth))
	return out, nil
}

// counter returns the counter of the queue's jobs and the lag of its position, given the lag of the states in memory. For a
// sharded queue it uses the stored states, because the unread records can be classified only with the keys of all shards.
// Those states can be further behind.
func (ds *describer) counter(ctx context.Context, lag logreader.Lag) (*jobCounter, logreader.Lag, error) {
	q := ds.q
	jc := &jobCounter{svc: q.svc, key: q.key, topic: q.topic, generation: q.keys.generation}
	if q.state.IsSharded() {
		stored, err := q.readStored(ctx)
		if err != nil {
			return nil, lag, err
		}
		p, err := q.svc.Position(ctx, q.key, stored)
		if err != nil {
			return nil, lag, err
		}
		jc.shards = p.Shards
		lag, err = q.svc.backlog.Unread(ctx, q.topic, p.At)
		return jc, lag, err
	}
	removed := q.b.Removals(q.topic)
	q.mu.Lock()
	census, skipped := rq.TakeCensus(q.state, q.now(), q.b.Now(), ds.missed.unnoticed(removed).open), q.state.Skipped()
	q.mu.Unlock()
	census.DropSkipped(q.svc.backlog.SkippedRemoval(ctx, q.topic, &skipped, removed).SkippedLoss)
	jc.shards = []rq.Census{census}
	return jc, lag, nil
}

// describeParts returns the statistics of a queue's unacknowledged records, summed over all its shards, and the
// records that the shards have not read.
func (ds *describer) describeParts(ctx context.Context) (*quirev1.DescribeQueueResponse, rq.Unread, error) {
	out, unread, err := ds.describeOpen(ctx)
	if err != nil {
		return nil, unread, err
	}
	others, err := ds.shards.callOthers(ctx, ds.q.partRequest(peerpb.QueuePartRequest_KIND_DESCRIBE))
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

// describeShard answers the first shard's request for this shard's description.
func (ds *describer) describeShard(ctx context.Context, out *peerpb.QueuePartResponse) error {
	d, unread, err := ds.describeOpen(ctx)
	if err == nil {
		out.Cursor = unread.From.Encode()
		out.Description, err = d.MarshalVT()
	}
	return err
}

// describeOpen returns the statistics of the records that this queue shard has read from the log but that are
// not yet acknowledged. It also returns the records that the shard has not read.
func (ds *describer) describeOpen(ctx context.Context) (*quirev1.DescribeQueueResponse, rq.Unread, error) {
	q := ds.q
	q.mu.Lock()
	s := q.state
	unread := s.Unread()
	out := &quirev1.DescribeQueueResponse{
		Settings: q.settings(), Depth: uint64(s.Open()) + s.Schedule.Len() + unread.Skipped, InFlight: uint64(s.Leased()),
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
	q.mu.Unlock()
	if err := q.own.ConfirmOwnership(ctx); err != nil {
		return nil, unread, err
	}
	ds.describeHeld(out)
	ds.describeRemovals(ctx, out)
	out.Stuck, out.Holds = ds.pending.Stuck(), ds.describeHolds()
	ds.waiting.describe(out)
	if name := q.b.NodeName(); name != "" {
		out.Brokers = []string{name}
	}
	return out, unread, nil
}

// describeHeld reports the records that cannot be dead-lettered or copied to the schedule for lack of space.
func (ds *describer) describeHeld(out *quirev1.DescribeQueueResponse) {
	ds.q.mu.Lock()
	dying, parking := ds.q.state.Moving()
	ds.q.mu.Unlock()
	add := func(j *moveJob, n int) {
		if n == 0 {
			return
		}
		if err := j.checkSpace(); err != nil {
			out.OverQuota, out.QuotaError = out.OverQuota+uint64(n), coord.MessageOf(err)
		}
	}
	add(ds.toDead, dying)
	add(ds.toSchedule, parking)
}

// describeRemovals adds this shard's unnoticed missed records to its description, and the risk to its open and
// skipped records.
func (ds *describer) describeRemovals(ctx context.Context, out *quirev1.DescribeQueueResponse) {
	q := ds.q
	removed := q.b.Removals(q.topic)
	q.mu.Lock()
	u, open := ds.missed.unnoticed(removed), q.state.LogLocations()
	out.Missed = q.state.Missed + u.count()
	skipped, inDepth := q.state.Skipped(), q.state.Unread().Skipped
	q.mu.Unlock()
	lost := q.svc.backlog.SkippedRemoval(ctx, q.topic, &skipped, removed)
	out.Missed += lost.Records
	out.Depth -= min(out.Depth, uint64(len(u.open))+min(lost.Records, inDepth))
	ds.addRetentionRisk(out, q.svc.backlog.OldestSkipped(ctx, q.topic, &skipped, &lost))
	if i := slices.IndexFunc(open, func(p keyindex.Place) bool { return !removed.Has(p) }); i >= 0 {
		// An unreadable record only hides the risk.
		appended, _ := q.b.AppendTime(ctx, q.topic, open[i])
		ds.addRetentionRisk(out, appended)
	}
}

// addRetentionRisk notes the risk to an unfinished record in a queue's description, unless that has a greater one.
func (ds *describer) addRetentionRisk(out *quirev1.DescribeQueueResponse, appended ident.Timestamp) {
	_, risk := ds.q.svc.backlog.RetentionUse(ds.q.topic, appended)
	out.Retention = greaterRisk(out.Retention, risk)
}

func greaterRisk(a, b *quirev1.RetentionRisk) *quirev1.RetentionRisk {
	if b.GetPercent() > a.GetPercent() {
		return b
	}
	return a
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
	sum.Missed += d.Missed
	sum.Dead += d.Dead
	sum.Rates, sum.Holds = addRates(sum.Rates, d.Rates), addHolds(sum.Holds, d.Holds)
	sum.OverQuota, sum.QuotaError = sum.OverQuota+d.OverQuota, cmp.Or(sum.QuotaError, d.QuotaError)
	sum.Full = sum.Full || d.Full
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

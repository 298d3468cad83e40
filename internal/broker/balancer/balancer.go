// Package balancer adapts the ranges of topics to their load. It splits busy or large ranges, merges them again when
// the load subsides, and moves leaders until the nodes have about the same load and the same number of ranges. The decision logic
// is in package planner.
//
// Each broker samples the load of the ranges that it leads at a fixed interval. Every change needs several consecutive
// samples beyond a threshold, which prevents flapping. Leaders are moved only in an interval with no split or merge.
package balancer

import (
	"context"
	"log/slog"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/metadata/planner"
)

// These constants are counts of load samples, which are taken once per Config.Interval. A range is split after
// its write rate has been high for busySamples samples in a row, and merged after it has been low for
// quietSamples samples in a row.
const (
	busySamples  = 2
	quietSamples = 60
	// splitRetrySamples is the number of load samples between attempts to split a busy or large range. Such
	// attempts fail while a single hot key receives most of the writes.
	splitRetrySamples = 12
)

// changeTimeout limits a split, a merge or the leadership transfers of one plan.
const changeTimeout = 10 * time.Second

// Config configures a Balancer.
type Config struct {
	Topics  *topics.Manager
	Members *membership.Members
	Self    ident.StoreID
	// Interval is the sampling interval.
	Interval time.Duration
	Log      *slog.Logger
	Registry prometheus.Registerer
}

// Balancer splits, merges and moves the ranges that one broker leads.
type Balancer struct {
	cfg     Config
	samples int
	// catalog is the version of the catalog at the last sample.
	catalog controlplane.Version
	// topics holds the tracked topics: those with load or with ranges that may be merged.
	topics map[*topics.Topic]struct{}
	loads  map[ident.RangeID]planner.Load
	// busiest is the result of Busiest. It is the only field that other goroutines read.
	busiest atomic.Pointer[[]TopicLoad]

	leaders leaderMover
	metrics *metrics
}

// New returns a Balancer and registers its metrics. Call Run to start it.
func New(cfg Config) *Balancer {
	m := newMetrics(cfg)
	return &Balancer{
		cfg: cfg, metrics: m, topics: map[*topics.Topic]struct{}{}, loads: map[ident.RangeID]planner.Load{},
		leaders: leaderMover{cfg: cfg, metrics: m, cooldown: map[ident.RangeID]int{}},
	}
}

// Run samples the load and rebalances every Config.Interval, and when an operator requests it, until ctx is done.
func (b *Balancer) Run(ctx context.Context) {
	ticker := time.NewTicker(b.cfg.Interval)
	defer ticker.Stop()
	var sample []ledRange
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			sample = b.measure()
			b.tick(ctx, sample)
		case <-b.cfg.Topics.Leaders().RebalanceRequested():
			b.leaders.planner.Request()
			b.leaders.balance(ctx, sample)
		}
	}
}

// ledRange is a range that this broker leads, with its neighbour and its load.
type ledRange struct {
	topic *topics.Topic
	// r is the range, and before is its lower neighbour in the keyspace, or nil for the first range.
	r, before *topics.Range
	load      planner.Load
	// weight is the part of the load that the nodes compare.
	weight uint64
}

func (b *Balancer) tick(ctx context.Context, list []ledRange) {
	total, hot := uint64(0), 0
	for _, l := range list {
		total += l.weight
	}
	b.cfg.Members.SetLoad(total)
	changed := false
	for _, l := range list {
		switch {
		case l.topic.Info().Name.IsInternal():
		case l.load.Busy >= busySamples:
			changed = (l.load.Busy-busySamples)%splitRetrySamples == 0 && b.split(ctx, l, "high write rate") || changed
		case b.samples%splitRetrySamples == 0 && l.load.Rate > 0 && planner.Large(&l.topic.Info().Settings, l.r.Catalog()):
			changed = b.split(ctx, l, "size limit exceeded") || changed
		case l.load.Quiet >= quietSamples && !planner.TooLargeToMerge(l.topic.Info()):
			changed = b.merge(ctx, l) || changed
		}
		if l.r.Load().HotKey != nil {
			hot++
		}
	}
	b.metrics.hot.Set(float64(hot))
	b.recordBusiest(list)
	b.leaders.countSample()
	if !changed {
		b.leaders.balance(ctx, list)
	}
}

// trackTopics starts monitoring the load of the topics that were recently used. It also adds the topics
// that were split because of write load, which may need merging. Other topics are not
// monitored, so an idle topic costs nothing.
func (b *Balancer) trackTopics() {
	for _, t := range b.cfg.Topics.DrainUsedTopics() {
		b.topics[t] = struct{}{}
	}
	changes := b.cfg.Topics.ChangesSince(b.catalog)
	for _, info := range changes.Topics {
		if !splitByLoad(info) {
			continue
		}
		if t := b.cfg.Topics.Served(info.ID); t != nil {
			b.topics[t] = struct{}{}
		}
	}
	b.catalog = changes.Version
	b.samples++
}

func splitByLoad(t *catalog.Topic) bool {
	return !t.Partitioned() && slices.ContainsFunc(t.Ranges, func(r *catalog.Range) bool { return r.ByLoad && !r.Sealed() })
}

// measure samples the ranges that this broker leads in the tracked topics, and stops tracking idle or deleted
// topics.
func (b *Balancer) measure() (list []ledRange) {
	b.trackTopics()
	now, seen := time.Duration(b.cfg.Topics.Elapsed()), make(map[ident.RangeID]planner.Load, len(b.loads))
	for t := range b.topics {
		rate, ranges, busy := t.Info().Settings.SplitRate, t.ActiveRanges(), splitByLoad(t.Info())
		var before *topics.Range
		for _, r := range ranges {
			last, watched := b.loads[r.ID()]
			if r.RemoteLeader().IsZero() {
				l := ledRange{topic: t, r: r, before: before, load: last.Next(now, r.Totals(), rate)}
				l.weight = l.load.Weight()
				seen[r.ID()] = l.load
				known := r.Load()
				if known.Rate = l.load.Rate; l.load.Busy == 0 {
					known.HotKey, known.HotPercent = nil, 0
				}
				r.SetLoad(known)
				busy = busy || !watched || l.load.Rate > 0 || l.load.Requests > 0
				list = append(list, l)
			} else if watched {
				// Another node leads this range. Keep its load history, which is needed to decide on a merge.
				seen[r.ID()] = last
			}
			before = r
		}
		if !busy || t.Gone() {
			delete(b.topics, t)
		}
	}
	b.loads = seen
	return list
}

// maxRanges returns the number of ranges at which automatic splitting stops. More ranges than the cluster can
// write in parallel would only add overhead.
func (b *Balancer) maxRanges() int {
	return max(2, runtime.GOMAXPROCS(0)/4) * max(1, planner.Remaining(b.cfg.Topics.Nodes()))
}

// split tries to split the range and reports whether it did.
func (b *Balancer) split(ctx context.Context, l ledRange, why string) bool {
	info := l.topic.Info()
	if info.ActiveRanges() >= b.maxRanges() || info.CheckCanSplit() != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	key, percent, err := l.topic.SplitByLoad(ctx, l.r)
	switch {
	case err != nil:
		b.cfg.Log.Warn("failed to split range: "+why, "topic", l.topic.Name(), "range", l.r.ID(), "err", err)
		return false
	case key != nil:
		if l.load.Busy > 0 {
			l.r.SetLoad(topics.Load{Rate: l.load.Rate, HotKey: key, HotPercent: percent})
		}
		return false
	}
	b.recordChange("split", "split range: "+why, l)
	return true
}

// merge tries to merge the range with its lower neighbour and reports whether it did.
func (b *Balancer) merge(ctx context.Context, l ledRange) bool {
	if l.before == nil || !l.r.Catalog().ByLoad || l.topic.Info().Partitioned() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	id := l.before.ID()
	if !l.before.RemoteLeader().IsZero() {
		if l.before.RefreshLoad(ctx) != nil {
			return false // retry at the next sample
		}
		b.loads[id] = b.loads[id].Next(time.Duration(b.cfg.Topics.Elapsed()), l.before.Totals(), l.topic.Info().Settings.SplitRate)
	}
	if b.loads[id].Quiet < quietSamples {
		return false
	}
	if err := l.topic.MergeWithNext(ctx, l.before); err != nil {
		b.cfg.Log.Warn("failed to merge range after load dropped", "topic", l.topic.Name(), "range", l.r.ID(), "err", err)
		return false
	}
	b.recordChange("merge", "merged range: low write rate", l)
	return true
}

func (b *Balancer) recordChange(change, what string, l ledRange) {
	b.metrics.changes.WithLabelValues(change).Inc()
	b.cfg.Log.Info(what, "topic", l.topic.Name(), "range", l.r.ID(), "bytes_per_second", l.load.Rate)
}

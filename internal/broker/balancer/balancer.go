// Package balancer adapts the ranges of topics to their write load. It splits busy or large ranges, merges them
// again when the load subsides, and moves leaders from busy nodes to idle ones. The decision logic is in
// package planner.
//
// Each broker samples the write rates of the ranges that it leads at a fixed interval, and makes changes one at
// a time. Splits and merges need several consecutive samples beyond a threshold, which prevents flapping. A
// leader is moved only in an interval with no split or merge.
package balancer

import (
	"context"
	"log/slog"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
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
	// cooldownSamples is the minimum number of load samples between two attempts to move the leader of a range.
	cooldownSamples = 12
)

// changeTimeout limits a split, merge or leadership transfer.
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
	// topics holds the tracked topics: those with write load or with ranges that may be merged.
	topics map[*topics.Topic]struct{}
	loads  map[ident.RangeID]planner.Load
	// cooldown holds, for each range, the number of sampling intervals that must pass before its leader may
	// move again.
	cooldown map[ident.RangeID]int
	// busiest is the result of Busiest. It is the only field that other goroutines read.
	busiest atomic.Pointer[[]TopicLoad]

	changes *prometheus.CounterVec
	hot     prometheus.Gauge
}

// New returns a Balancer and registers its metrics. Call Run to start it.
func New(cfg Config) *Balancer {
	b := &Balancer{
		cfg: cfg, topics: map[*topics.Topic]struct{}{}, loads: map[ident.RangeID]planner.Load{}, cooldown: map[ident.RangeID]int{},
		changes: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "quire_balance_total",
			Help: "Total number of load balancing actions by type: split, merge, or leader (leadership transfer).",
		}, []string{"change"}),
		hot: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "quire_hot_keys",
			Help: "Number of ranges led by this node whose write rate exceeds split-rate, mostly because of a single key.",
		}),
	}
	cfg.Registry.MustRegister(b.changes, b.hot)
	return b
}

// Run samples the load and rebalances every Config.Interval until ctx is done.
func (b *Balancer) Run(ctx context.Context) {
	for range tasks.Every(ctx, b.cfg.Interval) {
		b.tick(ctx)
	}
}

// ledRange is a range that this broker leads, with its neighbour and its load.
type ledRange struct {
	topic *topics.Topic
	// r is the range, and before is its lower neighbour in the keyspace, or nil for the first range.
	r, before *topics.Range
	load      planner.Load
}

func (b *Balancer) tick(ctx context.Context) {
	list := b.measure()
	total, hot := uint64(0), 0
	for _, l := range list {
		total += l.load.Rate
	}
	b.cfg.Members.SetLoad(b.cfg.Self, total)
	changed := false
	for _, l := range list {
		switch {
		case l.topic.Info().Name.IsInternal() || !b.cfg.Topics.Level().Has(feature.LoadSettings):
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
	b.hot.Set(float64(hot))
	b.recordBusiest(list)
	if !changed {
		b.relieve(ctx, list)
	}
}

// trackTopics starts monitoring the load of the topics that were recently written. It also adds the topics
// that were split because of write load, which may need merging. Other topics are not
// monitored, so an idle topic costs nothing.
func (b *Balancer) trackTopics() {
	for _, t := range b.cfg.Topics.DrainWrittenTopics() {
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
	return slices.ContainsFunc(t.Ranges, func(r *catalog.Range) bool { return r.ByLoad && !r.Sealed() })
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
			written := r.WrittenBytes()
			last, watched := b.loads[r.ID()]
			if r.RemoteLeader().IsZero() {
				l := ledRange{topic: t, r: r, before: before, load: last.Next(now, written, rate)}
				seen[r.ID()] = l.load
				known := r.Load()
				if known.Rate = l.load.Rate; l.load.Busy == 0 {
					known.HotKey, known.HotPercent = nil, 0
				}
				r.SetLoad(known)
				busy = busy || !watched || l.load.Rate > 0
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
	for id, n := range b.cooldown {
		if b.cooldown[id] = n - 1; n <= 1 {
			delete(b.cooldown, id)
		}
	}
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
	if l.before == nil || !l.r.Catalog().ByLoad {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	id := l.before.ID()
	if !l.before.RemoteLeader().IsZero() {
		if l.before.RefreshLoad(ctx) != nil {
			return false // retry at the next sample
		}
		b.loads[id] = b.loads[id].Next(time.Duration(b.cfg.Topics.Elapsed()), l.before.WrittenBytes(), l.topic.Info().Settings.SplitRate)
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

// relieve transfers the leadership of one range if this node is much busier than another.
func (b *Balancer) relieve(ctx context.Context, list []ledRange) {
	candidates := make([]planner.RangeLoad, 0, len(list))
	ranges := map[ident.RangeID]ledRange{}
	for _, l := range list {
		ranges[l.r.ID()] = l
		candidates = append(candidates, planner.RangeLoad{Range: l.r.Catalog(), Rate: l.load.Rate, Pinned: b.cooldown[l.r.ID()] > 0 || l.topic.Info().Name.IsInternal()})
	}
	m := b.cfg.Members
	usable := func(s ident.StoreID) bool { return m.Alive(s) && !m.Full(s) }
	cr, to, ok := planner.Relieve(b.cfg.Topics.Nodes(), usable, m.Load, candidates)
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	l := ranges[cr.ID]
	b.cooldown[cr.ID] = cooldownSamples
	if err := l.r.TransferLeadership(ctx, to); err != nil {
		b.cfg.Log.Warn("failed to transfer leadership", "topic", l.topic.Name(), "range", cr.ID, "err", err)
		return
	}
	m.SetLoad(to.Store, m.Load(to.Store)+l.load.Rate) // estimate the new leader's load until it reports it
	b.recordChange("leader", "transferred leadership to a less loaded node", l, "to", membership.NameOf(b.cfg.Topics.Nodes(), to.Store))
}

func (b *Balancer) recordChange(change, what string, l ledRange, more ...any) {
	b.changes.WithLabelValues(change).Inc()
	b.cfg.Log.Info(what, append([]any{"topic", l.topic.Name(), "range", l.r.ID(), "bytes_per_second", l.load.Rate}, more...)...)
}

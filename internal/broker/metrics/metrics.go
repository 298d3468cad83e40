// Package metrics defines the broker's Prometheus metrics. Each metric is documented by its help text.
package metrics

import (
	"log/slog"
	"math"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/buildinfo"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// Metrics holds the broker's metrics. It implements storage.Observer.
type Metrics struct {
	registry *prometheus.Registry

	Produce           prometheus.Histogram
	ProduceRecords    prometheus.Counter
	ProduceBytes      prometheus.Counter
	ProduceErrors     prometheus.Counter
	conditionFailures prometheus.Counter
	// Traffic counts records and bytes per topic.
	Traffic *Traffic
	// ProduceRepeated counts duplicate batches. Like ProduceErrors, it does not count individual records.
	ProduceRepeated    prometheus.Counter
	Stream             logreader.Metrics
	syncs              map[storage.SyncKind]prometheus.Observer
	queued             prometheus.Histogram
	round              prometheus.Histogram
	roundAppends       prometheus.Histogram
	limits             *prometheus.CounterVec
	damage             prometheus.Counter
	Compacted          prometheus.Counter
	ReclaimedBytes     prometheus.Counter
	KeyIndexRecoveries *prometheus.CounterVec
	KeyMemory          prometheus.Gauge
	keyMemoryFill      prometheus.Gauge
	EvictedKeys        prometheus.Counter
	CutHold            prometheus.Histogram

	log *slog.Logger
	// limitHistory has an entry for each limit that is logged. The map itself never changes.
	limitHistory map[string]*limitHistory
	rounds       atomic.Uint64
	// keysFull is true while the key indexes are at their limit.
	keysFull atomic.Bool
}

// New creates the metrics and registers them with r.
func New(r *prometheus.Registry, log *slog.Logger) *Metrics {
	seconds := prometheus.ExponentialBuckets(20e-6, 2, 20)
	histogram := func(name, help string, buckets []float64) prometheus.Histogram {
		h := prometheus.NewHistogram(prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets})
		r.MustRegister(h)
		return h
	}
	counter := func(name, help string) prometheus.Counter {
		c := prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
		r.MustRegister(c)
		return c
	}
	vec := func(name, help, label string) *prometheus.CounterVec {
		c := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, []string{label})
		r.MustRegister(c)
		return c
	}
	m := &Metrics{
		registry: r,
		log:      log,
		Produce:  histogram("quire_produce_seconds", "Latency of produce requests in seconds.", seconds),
		CutHold: histogram("quire_cut_hold_seconds",
			"Time for which this broker held back writes for the consistent cut of a backup or recovery manifest, in seconds.", seconds),
		ProduceRecords: counter("quire_produce_records_total", "Total number of produced records acknowledged."),
		ProduceBytes:   counter("quire_produce_bytes_total", "Total bytes of produced batches acknowledged."),
		ProduceErrors: counter("quire_produce_errors_total",
			"Total number of produce requests that were rejected or failed, other than by their own condition."),
		conditionFailures: counter("quire_produce_condition_failures_total",
			"Total number of produce requests whose condition did not hold, such as a lost compare-and-set."),
		Traffic:         newTraffic(),
		ProduceRepeated: counter("quire_produce_repeated_total", "Total number of retried batches that were deduplicated."),
		Stream: logreader.Metrics{
			Fetch: histogram("quire_fetch_seconds",
				"Latency of fetches and deliveries in seconds, excluding time spent waiting for records.", seconds),
			Records: counter("quire_fetch_records_total", "Total number of records delivered to fetches and subscriptions."),
			Bytes:   counter("quire_fetch_bytes_total", "Total bytes of batches delivered to fetches and subscriptions."),
			Scanned: counter("quire_fetch_scanned_bytes_total",
				"Total bytes scanned by readers, including records excluded by filters."),
			Gaps: vec("quire_gap_records_total", "Total number of records reported to readers as gaps, by reason.", "reason"),
		},
		queued: histogram("quire_append_queued_seconds",
			"Longest time that an append was queued before each group commit, in seconds.", seconds),
		round: histogram("quire_commit_round_seconds", "Duration of group commits in seconds, including fsync.", seconds),
		roundAppends: histogram("quire_commit_round_appends", "Number of appends per group commit.",
			prometheus.ExponentialBuckets(1, 2, 14)),
		limits:    vec("quire_limit_hits_total", "Total number of times a limit was reached, by limit.", "limit"),
		Compacted: counter("quire_compaction_bytes_total", "Total bytes read by compaction."),
		ReclaimedBytes: counter("quire_compaction_freed_bytes_total",
			"Total bytes of segments freed in cache and counter topics, counting one replica."),
		KeyIndexRecoveries: vec("quire_key_recalls_total",
			"Total number of key index recoveries by new leaders, by source (memory or log).", "from"),
		damage: counter("quire_scrub_damage_total", "Total number of corruptions found by scrubbing."),
		syncs:  map[storage.SyncKind]prometheus.Observer{},
		keyMemoryFill: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "quire_key_index_fill_ratio",
			Help: "The part of the key memory that eviction cannot free, including reservations for tenants. New keys are rejected at 1.",
		}),
		EvictedKeys: prometheus.NewCounter(prometheus.CounterOpts{Name: "quire_evicted_keys_total", Help: "Keys that caches deleted to make room under when-full=evict, or because of their retention."}),
		KeyMemory:   prometheus.NewGauge(prometheus.GaugeOpts{Name: "quire_key_index_bytes", Help: "Approximate memory used by key indexes, in bytes."}),
	}
	m.Stream.Delivered = m.Traffic.Fetched
	m.initLimits()
	r.MustRegister(m.KeyMemory, m.keyMemoryFill, m.EvictedKeys, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "quire_build_info", Help: "Always 1. The labels identify the build of this broker.",
		ConstLabels: prometheus.Labels{"version": buildinfo.Version(), "commit": buildinfo.Commit(), "goversion": runtime.Version()},
	}, func() float64 { return 1 }))
	syncs := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "quire_fsync_seconds", Help: "Duration of fsync and fdatasync calls in seconds.", Buckets: seconds,
	}, []string{"kind"})
	r.MustRegister(syncs)
	for _, k := range []storage.SyncKind{storage.SyncJournal, storage.SyncDirect, storage.SyncCheckpoint, storage.SyncMeta} {
		m.syncs[k] = syncs.WithLabelValues(k.String())
	}
	return m
}

// RegisterGauges registers the gauges that are computed at scrape time.
func (m *Metrics) RegisterGauges(store *storage.Store, topics func() int) {
	gauge := func(name, help string, f func() float64) {
		m.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, f))
	}
	gauge("quire_topics", "Number of topics served by this broker.", func() float64 { return float64(topics()) })
	gauge("quire_segments", "Number of segments stored on this broker.", func() float64 { return float64(store.Len()) })
	gauge("quire_segment_bytes", "Total size of the segments stored on this broker, in bytes.", m.segmentBytes(store))
	gauge("quire_disk_free_bytes", "Free space on the disk of the data directory, in bytes.", func() float64 {
		free, err := store.Free()
		if err != nil {
			return math.NaN()
		}
		return float64(free)
	})
	gauge("quire_disk_full", "1 if this broker rejects appends because its disk is full.", func() float64 { return Bool(store.Full()) })
	m.registry.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "quire_damaged_segments_total", Help: "Total number of segments in which a read or a scrub found corrupt data.",
	}, func() float64 { return float64(store.DamagedSegments()) }))
	gauge("quire_recovery_seconds", "Duration of recovery at startup, in seconds.", func() float64 {
		return store.Recovery().Took.Seconds()
	})
	gauge("quire_recovery_torn_bytes", "Bytes of incomplete writes discarded by recovery at startup.", func() float64 {
		return float64(store.Recovery().Torn)
	})
}

// segmentBytes returns a function that returns the total size of the store's segments. It visits them only if the store
// was written since the last call.
func (m *Metrics) segmentBytes(store *storage.Store) func() float64 {
	type sample struct {
		rounds uint64
		bytes  int64
	}
	var last atomic.Pointer[sample]
	return func() float64 {
		s := last.Load()
		if rounds := m.Rounds(); s == nil || s.rounds != rounds {
			s = &sample{rounds: rounds}
			for _, info := range store.Segments() {
				s.bytes += info.Bytes
			}
			last.Store(s)
		}
		return float64(s.bytes)
	}
}

// Rounds returns the number of group commits that the store has completed in this process. Unlike
// storage.Store.Written, it includes those that were not synced.
func (m *Metrics) Rounds() uint64 { return m.rounds.Load() }

// RegisterTraffic registers the counters per topic. exists reports whether a topic has not been deleted.
func (m *Metrics) RegisterTraffic(exists func(ident.TopicID) bool) {
	m.Traffic.exists = exists
	m.registry.MustRegister(m.Traffic)
}

// ProduceFailed counts a produce request that returned err. A failed condition is the normal outcome of contention for
// a lock or a version, so it is not counted as an error.
func (m *Metrics) ProduceFailed(err error) {
	if status.CodeOf(err) == status.ConditionFailed {
		m.conditionFailures.Inc()
		return
	}
	m.ProduceErrors.Inc()
}

// Round records the statistics of one group commit, for storage.Observer.
func (m *Metrics) Round(r storage.RoundStats) {
	m.rounds.Add(1)
	m.round.Observe(r.Took.Seconds())
	if r.Appends > 0 {
		m.queued.Observe(r.Queued.Seconds())
		m.roundAppends.Observe(float64(r.Appends))
	}
}

// Synced records the duration of one fsync, for storage.Observer.
func (m *Metrics) Synced(k storage.SyncKind, took time.Duration) { m.syncs[k].Observe(took.Seconds()) }

// Damaged counts one corruption found by a scrub.
func (m *Metrics) Damaged() { m.damage.Inc() }

// KeyIndexes records the size of the key indexes and the part of their share that eviction cannot free. It logs a warning
// each time that the share becomes full.
func (m *Metrics) KeyIndexes(bytes, committed, limit int64) {
	m.KeyMemory.Set(float64(bytes))
	m.keyMemoryFill.Set(float64(committed) / float64(limit))
	if full := committed >= limit; !m.keysFull.Swap(full) && full {
		m.log.Warn("key indexes have reached their share of the memory budget, rejecting new keys; raise memory or delete keys",
			"bytes", bytes, "limit", limit)
	}
}

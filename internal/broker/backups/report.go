package backups

import (
	"cmp"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/tier"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// maxStaleTopics limits the stale topics that a status lists.
const maxStaleTopics = 32

// recoveryReport holds the results of the broker's own attempts to write recovery manifests. It is safe for concurrent
// use.
type recoveryReport struct {
	mu sync.Mutex
	// interval is 0 if the broker is not configured to write manifests. writer is set while it does, and since is when
	// either last changed.
	interval time.Duration
	writer   bool
	since    time.Time
	// complete is the time of the last complete manifest since then. lastWritten is the same, but is never reset.
	complete, lastWritten ident.Timestamp
	stale                 []archive.Stale
	failures              uint32
	err                   error
}

func (r *recoveryReport) reset(interval time.Duration, writer bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.interval, r.writer, r.since = interval, writer, time.Now()
	r.complete, r.stale, r.failures, r.err = 0, nil, 0, nil
}

func (r *recoveryReport) setStale(stale []archive.Stale) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stale = stale
}

// partial reports whether the newest manifest is partial.
func (r *recoveryReport) partial() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.stale) > 0
}

func (r *recoveryReport) setComplete(at ident.Timestamp) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.complete, r.lastWritten = at, at
}

// setError records the outcome of an attempt, and returns the number of consecutive failures.
func (r *recoveryReport) setError(err error) uint32 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.err, r.failures = err, r.failures+1; err == nil {
		r.failures = 0
	}
	return r.failures
}

// Status returns this node's view of the recovery manifests. It returns nil if the node is not configured to
// write them.
func (w *Manifests) Status() *quirev1.RecoveryStatus {
	record, now, r := w.cfg.bucketRecord(), w.cfg.Clock.Timestamp(), &w.report
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.interval == 0 {
		return nil
	}
	complete, age := cmp.Or(r.complete, record.RecoveryPoint), time.Since(r.since)
	if complete != 0 {
		age = max(now.Sub(complete), 0)
	}
	s := &quirev1.RecoveryStatus{
		IntervalUs: r.interval.Microseconds(), CompleteUs: int64(complete), AgeUs: age.Microseconds(), Writer: r.writer,
		StaleTopicCount: uint32(len(r.stale)), Failures: r.failures, Superseded: record.Superseded || errors.Is(r.err, tier.ErrSuperseded),
	}
	for _, stale := range r.stale[:min(len(r.stale), maxStaleTopics)] {
		s.StaleTopics = append(s.StaleTopics, stale.Topic)
	}
	if r.err != nil {
		s.Error = strings.ToValidUTF8(r.err.Error(), "?")
	}
	return s
}

func (w *Manifests) registerMetrics(registry prometheus.Registerer) {
	gauge := func(name, help string, value func() float64) {
		registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value))
	}
	gauge("quire_read_only", "1 while the cluster rejects writes, for a switchover or because its standby was promoted, and otherwise 0.",
		func() float64 {
			if w.cfg.Control.ReadOnly() {
				return 1
			}
			return 0
		})
	gauge("quire_recovery_manifest_failures",
		"Consecutive failures to write a recovery manifest to the bucket; 0 on brokers that do not lead the control plane.",
		func() float64 { return float64(w.Status().GetFailures()) })
	gauge("quire_last_recovery_manifest_timestamp_seconds",
		"Time up to which the last complete recovery manifest that this broker wrote has the cluster's data, in seconds since the Unix epoch, or 0.",
		func() float64 {
			w.report.mu.Lock()
			defer w.report.mu.Unlock()
			return float64(w.report.lastWritten) / 1e6
		})
	gauge("quire_recovery_point_age_seconds",
		"Time since the last complete recovery manifest was current or, if there is none, since the broker started; 0 if manifests are off.",
		func() float64 { return float64(w.Status().GetAgeUs()) / 1e6 })
	gauge("quire_recovery_interval_seconds", "The setting bucket-recovery-interval; 0 if recovery manifests are off.",
		func() float64 { return float64(w.Status().GetIntervalUs()) / 1e6 })
	gauge("quire_recovery_stale_topics",
		"Topics that the newest recovery manifest has only in an older state; 0 on brokers that do not lead the control plane.",
		func() float64 { return float64(w.Status().GetStaleTopicCount()) })
}

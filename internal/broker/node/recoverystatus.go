package node

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/tier"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

const (
	// maxStaleTopics limits the stale topics that a status lists, and maxNamedStaleTopics those that a problem names.
	maxStaleTopics      = 32
	maxNamedStaleTopics = 10
	// The recovery point is a problem once it is older than oldRecoveryIntervals intervals plus oldRecoverySlack.
	oldRecoveryIntervals = 3
	oldRecoverySlack     = 2 * time.Minute
)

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

// recoveryStatus returns this node's view of the recovery manifests. It returns nil if the node is not configured to
// write them, or cannot know about them because the catalog does not have the recovery point yet.
func (b *Broker) recoveryStatus() *quirev1.RecoveryStatus {
	record, now, level, r := b.bucketRecord(), b.Now(), b.Level(), &b.recovery
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.interval == 0 || !r.writer && !level.Has(feature.BucketFence) {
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

func (b *Broker) registerRecoveryMetrics() {
	gauge := func(name, help string, value func() float64) {
		b.cfg.Registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value))
	}
	gauge("quire_recovery_manifest_failures",
		"Consecutive failures to write a recovery manifest to the bucket; 0 on brokers that do not lead the control plane.",
		func() float64 { return float64(b.recoveryStatus().GetFailures()) })
	gauge("quire_last_recovery_manifest_timestamp_seconds",
		"Time up to which the last complete recovery manifest that this broker wrote has the cluster's data, in seconds since the Unix epoch, or 0.",
		func() float64 {
			b.recovery.mu.Lock()
			defer b.recovery.mu.Unlock()
			return float64(b.recovery.lastWritten) / 1e6
		})
	gauge("quire_recovery_point_age_seconds",
		"Time since the last complete recovery manifest was current or, if there is none, since the broker started; 0 if manifests are off.",
		func() float64 { return float64(b.recoveryStatus().GetAgeUs()) / 1e6 })
	gauge("quire_recovery_interval_seconds", "The setting bucket-recovery-interval; 0 if recovery manifests are off.",
		func() float64 { return float64(b.recoveryStatus().GetIntervalUs()) / 1e6 })
	gauge("quire_recovery_stale_topics",
		"Topics that the newest recovery manifest has only in an older state; 0 on brokers that do not lead the control plane.",
		func() float64 { return float64(b.recoveryStatus().GetStaleTopicCount()) })
}

// bestRecoveryView returns the node that knows most about the recovery manifests: their writer if it has responded,
// and otherwise the node with the newest recovery point. It returns nil if no node reports on them.
func bestRecoveryView(nodes []*quirev1.NodeUsage) (best *quirev1.NodeUsage) {
	for _, n := range nodes {
		r, other := n.Recovery, best.GetRecovery()
		if r != nil && (other == nil || r.Writer && !other.Writer || r.Writer == other.Writer && r.CompleteUs > other.CompleteUs) {
			best = n
		}
	}
	return best
}

// recoveryProblems returns the problems with the recovery manifests, according to node n, which may be nil.
func recoveryProblems(n *quirev1.NodeUsage) (all []*problem) {
	r := n.GetRecovery()
	if r == nil {
		return nil
	}
	age := time.Duration(r.AgeUs) * time.Microsecond
	old := age > oldRecoveryIntervals*time.Duration(r.IntervalUs)*time.Microsecond+oldRecoverySlack
	last := fmt.Sprintf("the last complete recovery manifest is %v old", age.Round(time.Second))
	if r.CompleteUs == 0 {
		last = "there is no complete recovery manifest"
	}
	if r.Superseded {
		return []*problem{{
			Kind: "recovery_superseded", Critical: true, Summary: "this cluster is outdated or a duplicate, and writes no recovery manifests",
			Cause: tier.ErrSuperseded.Error() + ": the disks were rolled back, or two clusters were started from the same disks",
			Remedy: "stop this cluster if it is the copy; it does not change the manifests in the bucket. To continue with it, as after " +
				"a deliberate rollback, stop the other one for good and run `quire bucket adopt --force`",
		}}
	}
	if r.StaleTopicCount > 0 {
		all = append(all, partialManifestProblem(r, last))
	}
	switch {
	case r.Failures > 0 && (old || n.BucketError == ""): // a failing bucket is a problem of its own
		all = append(all, &problem{
			Kind: "recovery_failing", Node: n.Node, Summary: "recovery manifests cannot be written; " + last, Cause: r.Error,
			Remedy: "remove that cause; manifests then resume automatically. Until then, a recovery from the bucket loses all newer writes",
		})
	case old && len(all) == 0 && r.Writer:
		all = append(all, &problem{
			Kind: "recovery_old", Node: n.Node, Summary: last, Cause: "the manifest that is being written takes a long time",
			Remedy: "check the speed of the bucket, and tier the largest topics so that manifests have less to copy",
		})
	case old && len(all) == 0:
		all = append(all, &problem{
			Kind: "recovery_old", Summary: last, Cause: "the control plane has no leader, or its leader does not write manifests",
			Remedy: "start the missing nodes, and give all nodes the same working bucket and the same bucket-recovery-interval",
		})
	}
	return all
}

func partialManifestProblem(r *quirev1.RecoveryStatus, last string) *problem {
	named := r.StaleTopics[:min(len(r.StaleTopics), maxNamedStaleTopics)]
	list := strings.Join(named, ", ")
	if more := int(r.StaleTopicCount) - len(named); more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	p := &problem{
		Kind: "recovery_partial", Summary: "recovery manifests are partial; " + last,
		Cause: "these topics are unavailable, so the manifests have only an older state of them: " + list,
		Remedy: "start the nodes that have these topics. If a node is lost for good, remove it with `quire cluster remove NODE`, " +
			"or delete the topics",
	}
	if r.StaleTopicCount == 1 {
		p.Topic = list
	}
	return p
}

package node

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

const (
	// writerPollInterval is how often a broker checks whether it must write recovery manifests.
	writerPollInterval = time.Second
	// fullManifestIntervals is the number of intervals after which a manifest is written even if nothing has changed,
	// and asks every range for its end. It replaces objects that were deleted from the bucket.
	fullManifestIntervals = 60
)

// RecoveryManifests keeps a recent recovery manifest in the bucket. It implements archive.Source for the broker's own
// cluster.
type RecoveryManifests struct {
	b                *Broker
	changes          changeTracker
	failures         int
	failing, written prometheus.Gauge
}

// NewRecoveryManifests returns the broker's writer of recovery manifests, and registers its metrics.
func (b *Broker) NewRecoveryManifests() *RecoveryManifests {
	w := &RecoveryManifests{
		b: b, changes: changeTracker{control: b.control, writes: b.Topics.NewWriteWatcher()},
		failing: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "quire_recovery_manifest_failures",
			Help: "Consecutive failures to write a recovery manifest to the bucket; 0 on brokers that do not lead the control plane.",
		}),
		written: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "quire_last_recovery_manifest_timestamp_seconds",
			Help: "Time up to which the last recovery manifest that this broker wrote has the cluster's data, in seconds since the Unix epoch, or 0.",
		}),
	}
	b.cfg.Registry.MustRegister(w.failing, w.written)
	return w
}

// Run writes a manifest in every interval in which the cluster has changed, until ctx ends. Every broker runs it, and the
// leader of the control plane does the work. It returns at once if the broker has no bucket or interval is 0.
func (w *RecoveryManifests) Run(ctx context.Context, interval time.Duration) {
	rounds := 0
	for w.b.cfg.Bucket != nil && interval > 0 && ctx.Err() == nil {
		owner, ok := w.owner()
		if !ok {
			w.failures, rounds = 0, 0
			w.failing.Set(0)
			w.changes.reset()
			tasks.Pause(ctx, min(interval, writerPollInterval))
			continue
		}
		if rounds++; rounds%fullManifestIntervals == 0 {
			w.changes.reset()
		}
		started := time.Now()
		w.write(ctx, owner)
		// A cluster that needs longer than the interval must not spend all its time on manifests.
		tasks.Pause(ctx, max(interval-time.Since(started), interval/4))
	}
}

// owner returns the cluster's owner ID, and reports whether this broker must write the manifests. No broker writes them
// while a copy of the cluster uses the same ID, because each cluster would prune the other's data.
func (w *RecoveryManifests) owner() (ident.Incarnation, bool) {
	var record catalog.Bucket
	w.b.control.ViewRoot(func(s *catalog.State) { record = s.Bucket() })
	usable := !record.Owner.IsZero() && !record.Contested && record.Location == w.b.cfg.Bucket.String()
	return record.Owner, usable && w.b.control.Root().Leading()
}

var errNotWriter = errors.New("this broker no longer writes the recovery manifests")

// checkWriter returns an error unless this broker still writes the manifests of owner.
func (w *RecoveryManifests) checkWriter(ctx context.Context, owner ident.Incarnation) error {
	ctx, cancel := context.WithTimeout(ctx, sourceTimeout)
	defer cancel()
	if err := w.b.control.Root().Barrier(ctx); err != nil {
		return err
	}
	if now, ok := w.owner(); !ok || now != owner {
		return errNotWriter
	}
	return nil
}

// write calls update, and reports the result in the metrics and the log.
func (w *RecoveryManifests) write(ctx context.Context, owner ident.Incarnation) {
	upTo, _, err := w.update(ctx, owner)
	if !upTo.IsZero() {
		w.written.Set(float64(upTo.UnixMicro()) / 1e6)
	}
	switch {
	case ctx.Err() != nil, errors.Is(err, errNotWriter):
	case err != nil:
		w.failures++
		w.b.log.Warn("failed to write a recovery manifest", "failures", w.failures, "err", err)
	default:
		w.failures = 0
	}
	w.failing.Set(float64(w.failures))
}

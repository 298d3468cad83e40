package backups

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/tier"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

const (
	// writerPollInterval is how often a broker checks whether it must write recovery manifests.
	writerPollInterval = time.Second
	// fullManifestIntervals is the number of intervals after which a manifest is written even if nothing has changed,
	// and asks every range for its end. It replaces objects that were deleted from the bucket.
	fullManifestIntervals = 60
	// firstManifestRetry is the pause after a failed or partial manifest. It doubles each time, up to the interval.
	firstManifestRetry = 5 * time.Second
	// maxFenceInterval is the longest pause between two moves of the fence. A copy of the disks that is older than that
	// cannot take the fence from its running original, however rare the manifests are.
	maxFenceInterval = time.Minute
)

// Manifests keeps a recent recovery manifest in the bucket. It implements archive.Source for the broker's own
// cluster.
type Manifests struct {
	cfg    Config
	source *Source
	report recoveryReport
	purges purges
	// Only Run uses the following fields.
	changes changeTracker
	term    writerTerm
}

// writerTerm is the state of a broker for as long as it writes the manifests of one owner ID.
type writerTerm struct {
	owner ident.Incarnation
	fence *tier.Fence
	// rounds counts the attempts to write a manifest, and incomplete those since the last complete manifest.
	rounds, incomplete    int
	manifestDue, fenceDue time.Time
	// moved is set if the current round has moved the fence for a new manifest.
	moved bool
	// purging is set while the current round has yet to replace all manifests.
	purging bool
	// contested is the catalog's flag as of the last round.
	contested bool
	// site is the catalog's record as of the start of the current step, with the step's own changes.
	site catalog.Site
	// newest is the name of the last manifest of this term.
	newest string
}

// NewManifests returns the broker's writer of recovery manifests, and registers its metrics.
func NewManifests(cfg Config, source *Source, registry prometheus.Registerer) *Manifests {
	w := &Manifests{cfg: cfg, source: source, changes: changeTracker{control: cfg.Control, writes: cfg.Topics.NewWriteWatcher()}}
	w.registerMetrics(registry)
	return w
}

// Run writes a manifest in every interval in which the cluster has changed, until ctx ends. Every broker runs it, and the
// leader of the control plane does the work. It returns at once if the broker has no bucket or interval is 0.
func (w *Manifests) Run(ctx context.Context, interval time.Duration) {
	if w.cfg.Bucket == nil || interval <= 0 {
		return
	}
	w.report.reset(interval, false)
	defer w.report.reset(0, false)
	for ctx.Err() == nil {
		pause := min(interval, writerPollInterval)
		if owner := w.owner(); owner != w.term.owner {
			w.term = writerTerm{owner: owner, fence: w.cfg.Tier.Fence(owner)}
			w.changes.reset()
			w.report.reset(interval, !owner.IsZero())
		}
		if !w.term.owner.IsZero() {
			w.step(ctx, interval)
			pause = min(pause, time.Until(w.term.manifestDue))
		}
		tasks.Pause(ctx, pause)
	}
}

// owner returns the cluster's owner ID if this broker must write the manifests, and otherwise zero.
func (w *Manifests) owner() ident.Incarnation {
	if record := w.cfg.bucketRecord(); record.Location == w.cfg.Bucket.String() && w.cfg.Control.Root().Leading() {
		return record.Owner
	}
	return ident.Incarnation{}
}

// step writes a manifest or moves the fence, if either is due.
func (w *Manifests) step(ctx context.Context, interval time.Duration) {
	t, started := &w.term, time.Now()
	if site := w.cfg.Control.Site(); site != t.site { // writes may be waiting for a manifest
		t.site, t.manifestDue, t.incomplete = site, started, 0
		w.changes.reset()
	}
	switch {
	case !started.Before(t.manifestDue), w.purges.hasNew():
		t.purging = w.purges.start()
		if w.write(ctx) && !t.purging && !t.isSwitching() {
			t.incomplete = 0
		} else {
			interval = backoff.Policy{Min: firstManifestRetry, Max: interval}.Delay(t.incomplete + 1)
			t.incomplete++
		}
		// A cluster that needs longer than the interval must not spend all its time on manifests.
		t.manifestDue = time.Now().Add(max(interval-time.Since(started), interval/4))
	case !started.Before(t.fenceDue):
		if err := t.fence.Move(ctx); err != nil {
			w.cfg.Log.Debug("failed to move the fence of the recovery manifests", "err", err)
		}
		if err := w.heedPromotion(ctx); err != nil {
			w.cfg.Log.Debug("failed to check for a promoted standby", "err", err)
		}
	default:
		return
	}
	t.fenceDue = time.Now().Add(maxFenceInterval)
}

// write runs one round, and reports the result in the status, the metrics and the log. It returns true if the bucket
// now has a complete and current manifest.
func (w *Manifests) write(ctx context.Context) bool {
	heeding := w.heedPromotion(ctx)
	upTo, stale, err := w.round(ctx)
	err = cmp.Or(err, heeding)
	if !upTo.IsZero() && w.term.moved {
		w.report.setStale(stale)
	}
	complete := !upTo.IsZero() && !w.report.partial()
	if complete {
		// Other nodes compare the time with theirs, so it must not depend on this node's clock.
		at := w.cfg.Clock.Timestamp() - ident.Timestamp(w.cfg.WallClock().Sub(upTo).Microseconds())
		w.report.setComplete(at)
		err = errors.Join(err, w.term.fence.SetRecoveryPoint(ctx, at))
	}
	switch {
	case ctx.Err() != nil, errors.Is(err, errNotWriter), errors.Is(err, tier.ErrOwnerChanged):
	case errors.Is(err, catalog.ErrConflict) && w.cfg.Control.Site() != w.term.site: // the next round follows at once
	case err != nil:
		w.cfg.Log.Warn("failed to write a recovery manifest", "failures", w.report.setError(err), "err", err)
	default:
		if w.report.setError(nil); len(stale) > 0 {
			w.cfg.Log.Warn("wrote a partial recovery manifest", "stale_topics", len(stale), "first", stale[0].Topic)
		}
	}
	return complete
}

// round calls update, unless the cluster is superseded. It moves the fence even if the last manifest is still current.
func (w *Manifests) round(ctx context.Context) (upTo time.Time, stale []archive.Stale, err error) {
	t, contested := &w.term, w.cfg.bucketRecord().Contested
	// A copy that runs an older release ignores the fence, and may have written a manifest before it noticed this
	// cluster. That manifest must not remain the newest.
	if t.rounds++; t.rounds%fullManifestIntervals == 0 || contested != t.contested || t.purging && !contested {
		w.changes.reset()
	}
	t.moved, t.contested = false, contested
	if err := t.fence.Check(ctx); err != nil {
		return time.Time{}, nil, err
	}
	if upTo, stale, err = w.update(ctx, t.owner); err == nil && !t.moved {
		if err := t.fence.Move(ctx); err != nil {
			return time.Time{}, nil, err
		}
		err = w.writePulse(ctx, upTo)
	}
	return upTo, stale, err
}

// repository returns the recovery manifests of owner, guarded by the fence.
func (w *Manifests) repository(owner ident.Incarnation) *archive.Recovery {
	return archive.RecoveryOf(w.cfg.Bucket, owner).Guarded(archive.Guard{
		BeforeManifest: func(ctx context.Context) error {
			if err := w.term.fence.Move(ctx); err != nil {
				return err
			}
			w.term.moved = true
			return w.checkWriter(ctx, owner)
		},
		// While two clusters use the owner ID, only an operator knows which one's manifests matter.
		MayPrune: func(ctx context.Context) (bool, error) {
			err := w.term.fence.Check(ctx)
			return !w.cfg.bucketRecord().Contested, err
		},
	})
}

var errNotWriter = errors.New("this broker no longer writes the recovery manifests")

// checkWriter returns an error unless this broker still writes the manifests of owner.
func (w *Manifests) checkWriter(ctx context.Context, owner ident.Incarnation) error {
	ctx, cancel := context.WithTimeout(ctx, sourceTimeout)
	defer cancel()
	if err := w.cfg.Control.Root().Barrier(ctx); err != nil {
		return err
	}
	if w.owner() != owner {
		return errNotWriter
	}
	return nil
}

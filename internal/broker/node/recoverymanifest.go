package node

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

const (
	// writerPollInterval is how often a broker checks whether it must write recovery manifests.
	writerPollInterval = time.Second
	// sourceTimeout limits each read of the catalog or of records while a recovery manifest is written. Such a read may
	// have to fetch records from the bucket.
	sourceTimeout = 2 * time.Minute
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

// update writes a manifest, unless the last one is still current. It returns the time up to which the bucket now has
// the cluster's data, or the zero time if no manifest could be stored.
func (w *RecoveryManifests) update(ctx context.Context, owner ident.Incarnation) (time.Time, error) {
	checking, cancel := context.WithTimeout(ctx, sourceTimeout)
	defer cancel()
	began := w.b.cfg.Clock()
	if err := w.b.tier.ConfirmBucket(checking); err != nil {
		return time.Time{}, err
	}
	if err := w.b.control.Barrier(checking); err != nil {
		return time.Time{}, err
	}
	if w.changes.poll(checking); !w.changes.changed {
		return began, nil
	}
	stillWriter := func(ctx context.Context) error {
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
	w.changes.changed = false
	done, err := archive.RecoveryOf(w.b.cfg.Bucket, owner).Write(ctx, w, w.b.cfg.Clock, stillWriter)
	if err != nil {
		w.changes.changed = true
	} else {
		w.b.log.Debug("wrote a recovery manifest", "name", done.Name, "copied_bytes", done.Copied)
	}
	return done.Began, err
}

// write calls update, and reports the result in the metrics and the log.
func (w *RecoveryManifests) write(ctx context.Context, owner ident.Incarnation) {
	upTo, err := w.update(ctx, owner)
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

// Catalog implements archive.Source.
func (w *RecoveryManifests) Catalog(ctx context.Context, topic string) (state *catalog.State, store []byte, err error) {
	var name catalog.Name
	if topic != "" {
		if name, err = catalog.ParseInternalName(topic); err != nil {
			return nil, nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, sourceTimeout)
	defer cancel()
	if err := w.b.control.Barrier(ctx); err != nil {
		return nil, nil, err
	}
	// The topics of this excerpt are copied next. Their ends must be no older than anything that was copied before, or a
	// group's position could be ahead of its topic.
	w.changes.poll(ctx)
	w.b.control.View(func(c *catalog.Catalog) {
		var topics []*catalog.Topic
		if topic == "" {
			topics = c.Topics()
		} else if t, ok := c.Lookup(name); ok {
			topics = append(topics, t)
		}
		state = c.Excerpt(topics)
	})
	return state, w.b.owner.Store[:], nil
}

// KnownEnd returns the committed end of an open segment if q asks only for that, and the topic has not changed since the
// end was last read.
func (w *RecoveryManifests) KnownEnd(q archive.Span) (ident.Offset, bool) {
	end, known := w.changes.ends[q.Topic][q.Segment]
	return end, known && q.AsksOnlyForEnd()
}

// Records implements archive.Source.
func (w *RecoveryManifests) Records(ctx context.Context, q archive.Span) (logreader.RawChunk, error) {
	if end, known := w.KnownEnd(q); known {
		return logreader.RawChunk{End: end}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, sourceTimeout)
	defer cancel()
	answer, err := w.b.BackupRecords(ctx, &quirev1.BackupRecordsRequest{
		Topic: q.Topic[:], Log: uint64(q.Range), File: uint64(q.Segment), From: uint64(q.From), End: uint64(q.End), FollowsRewrites: true,
	})
	if err != nil {
		return logreader.RawChunk{}, err
	}
	if q.AsksOnlyForEnd() && !answer.Gone {
		w.changes.setEnd(q.Topic, q.Segment, ident.Offset(answer.End))
	}
	return logreader.RawChunk{Gone: answer.Gone, End: ident.Offset(answer.End), Batches: answer.Batches, Lost: answer.Lost}, nil
}

// Access implements archive.Source. The caller has just synced the catalog.
func (w *RecoveryManifests) Access(context.Context) (*acl.Export, error) {
	stored, _, _ := w.b.AccessEntries()
	entries := make([]acl.Entry, len(stored))
	for i, e := range stored {
		entries[i] = acl.Entry(*e)
	}
	export := &acl.Export{}
	for after := ""; ; {
		var nonce acl.Nonce
		_, _ = rand.Read(nonce[:]) // never returns an error
		page, next, err := acl.ExportAfter(entries, after, nonce)
		if export.Pages, after = append(export.Pages, page), next; err != nil || next == "" {
			return export, err
		}
	}
}

package backups

import (
	"cmp"
	"context"
	"time"

	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// This file has the steps of a switchover that the writer of the manifests performs. A round reads the catalog's Site first, and changes it only
// on condition that nothing else has, so the steps of a deposed writer or of a canceled request have no effect. Decision 128 has the protocol.

// putSite stores a changed copy of the round's Site.
func (w *Manifests) putSite(ctx context.Context, site catalog.Site) error {
	if site == w.term.site {
		return nil
	}
	site, err := w.cfg.Topics.PutSite(ctx, site)
	if err == nil {
		w.term.site = site
	}
	return err
}

// heedPromotion makes the cluster read-only if the bucket has the marker of a standby, even a damaged one.
func (w *Manifests) heedPromotion(ctx context.Context) error {
	_, found, err := archive.ReadPromotion(ctx, w.cfg.Bucket, w.term.owner)
	if !found {
		return err
	}
	if !w.term.site.Promoted {
		w.cfg.Log.Error("a standby has been promoted, so this cluster must not accept writes", "marker", archive.PromotionKey(w.term.owner))
	}
	return w.putSite(ctx, w.term.site.Superseded(w.cfg.Clock.Timestamp()))
}

// isFinal reports whether the final manifest is stored. Only a revocation causes another, and nothing is pruned.
func (t *writerTerm) isFinal() bool { return t.site.Stopping() && t.site.StoredBy == t.owner }

// isSwitching reports whether the cluster waits for a manifest that is final, or for one that supersedes it.
func (t *writerTerm) isSwitching() bool { return t.site.Mode.ReadOnly() && !t.isFinal() }

// announceFinal records the name of a final manifest before it is stored. However late the bucket completes that request, the manifest that
// lets writes resume sorts after it.
func (w *Manifests) announceFinal(ctx context.Context, name string) error {
	site := w.term.site
	if !site.Stopping() {
		return catalog.ErrConflict
	}
	site.Announced = name
	return w.putSite(ctx, site)
}

// afterManifest continues a switchover once a manifest is stored.
func (w *Manifests) afterManifest(ctx context.Context, stored *archive.Summary) error {
	t := &w.term
	switch site := t.site; {
	case stored.Final:
		site.StoredBy = t.owner
		return w.putSite(ctx, site)
	case site.Resuming:
		// A standby writes its marker and then looks for a newer manifest, so at least one of the two sees the other.
		if err := w.heedPromotion(ctx); err != nil || !t.site.Resuming {
			return err
		}
		site.Announced = ""
		return w.putSite(ctx, site.Resumed())
	}
	return nil
}

// writePulse tells a standby that the newest manifest was still current at the given time.
func (w *Manifests) writePulse(ctx context.Context, at time.Time) error {
	if !w.cfg.allowsPulse() {
		return nil
	}
	t := &w.term
	return archive.WritePulse(ctx, w.cfg.Bucket, t.owner, archive.Pulse{RecoveryPoint: at.UTC(), Manifest: cmp.Or(t.newest, t.site.Announced)})
}

package backups

import (
	"context"
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// purges passes the requests of Manifests.Purge to the writer of the manifests. It is safe for concurrent use.
type purges struct {
	mu sync.Mutex
	// These are the latest cutoffs that were requested, and for which a round has started and succeeded.
	requested, started, finished ident.Timestamp
}

// request reports whether the purge for a cutoff is finished.
func (p *purges) request(before ident.Timestamp) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.requested = max(p.requested, before)
	return p.finished >= before
}

// hasNew reports whether a request has arrived since the last call of start.
func (p *purges) hasNew() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.requested > p.started
}

// start begins a round, and reports whether it must purge.
func (p *purges) start() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.started = p.requested
	return p.started > p.finished
}

// finish ends a round that has purged.
func (p *purges) finish() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.finished = p.started
}

// Purge removes the data that was deleted before a cutoff from the recovery manifests. That data must have left all segments of the
// catalog. In the background, the leader of the control plane writes a complete manifest, and deletes all others with their pieces.
//
// The caller asks all nodes until one reports that this is done, which only that leader does, unless the cluster has no bucket. An error
// says what delays the purge.
func (w *Manifests) Purge(ctx context.Context, before ident.Timestamp) (done bool, _ error) {
	if err := w.cfg.Control.Root().Barrier(ctx); err != nil {
		return false, err
	}
	record, s := w.cfg.bucketRecord(), w.Status()
	switch {
	case record.Owner.IsZero():
		return true, nil
	case !w.cfg.Control.Root().Leading():
		return false, nil
	case w.cfg.Bucket == nil || w.cfg.Bucket.String() != record.Location:
		return false, status.New(status.Unavailable, "the leader of the control plane does not have the cluster's bucket: start it with --bucket %s", record.Location)
	case w.cfg.Topics.ReadOnly():
		return false, catalog.ErrReadOnly
	case s == nil:
		if err := w.checkNoManifests(ctx, record.Owner, "set bucket-recovery-interval, so that they are replaced"); err != nil {
			return false, err
		}
	case !w.purges.request(before):
		return false, explainDelay(record, s)
	}
	for _, owner := range record.Adopted {
		if err := w.checkNoManifests(ctx, owner, "delete them with `quire bucket check --delete-orphans`"); err != nil {
			return false, err
		}
	}
	return true, nil
}

func (w *Manifests) checkNoManifests(ctx context.Context, owner ident.Incarnation, remedy string) error {
	if found, err := archive.HasRecoveryData(ctx, w.cfg.Bucket, owner); err != nil || !found {
		return err
	}
	return status.New(status.Unavailable, "the bucket has old recovery manifests of owner %v: %s", owner, remedy)
}

// explainDelay returns why the writer cannot purge, or nil if it knows no reason.
func explainDelay(bucket catalog.Bucket, s *quirev1.RecoveryStatus) error {
	switch {
	case bucket.Contested:
		return status.New(status.Unavailable, "a copy of this cluster uses the same recovery manifests: stop the copy, then run `quire bucket adopt --force`")
	case s.Error != "":
		return status.New(status.Unavailable, "cannot replace the recovery manifests: %s", s.Error)
	case len(s.StaleTopics) > 0:
		return status.New(status.Unavailable, "cannot replace the recovery manifests while topic %s is unavailable", s.StaleTopics[0])
	}
	return nil
}

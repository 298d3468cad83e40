package backups

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/cut"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// sourceTimeout limits each read of the catalog or of records while a recovery manifest is written. Such a read may
// have to fetch records from the bucket.
const sourceTimeout = 2 * time.Minute

// update writes a manifest, unless the last one is still current. It returns the time up to which the bucket now has
// the cluster's data except for the stale topics, or the zero time if no manifest could be stored.
func (w *Manifests) update(ctx context.Context, owner ident.Incarnation) (upTo time.Time, stale []archive.Stale, err error) {
	checking, cancel := context.WithTimeout(ctx, sourceTimeout)
	defer cancel()
	began := w.cfg.WallClock()
	if err := w.cfg.Tier.ConfirmBucket(checking); err != nil {
		return time.Time{}, nil, err
	}
	if err := w.cfg.Control.Barrier(checking); err != nil {
		return time.Time{}, nil, err
	}
	if w.term.isFinal() {
		if w.cfg.Control.Site() != w.term.site {
			return time.Time{}, nil, catalog.ErrConflict
		}
		return began, nil, nil
	}
	if w.term.isSwitching() {
		w.changes.reset()
	}
	if w.changes.poll(checking); !w.changes.changed {
		return began, nil, nil
	}
	stillWriter := func(ctx context.Context) error { return w.checkWriter(ctx, owner) }
	manifests := w.repository(owner)
	manifests.After, manifests.BeforeFinal = w.term.site.Announced, w.announceFinal
	manifests.Purge = w.term.purging
	done, err := manifests.Write(ctx, w, w.cfg.WallClock, stillWriter)
	if err == nil && done.Purged {
		w.purges.finish()
		w.term.purging = false
	}
	w.changes.changed = err != nil || done.Partial()
	if err == nil {
		w.cfg.Log.Debug("wrote a recovery manifest", "name", done.Name, "copied_bytes", done.Copied)
	}
	if done.Name != "" { // it is stored, even if pruning has failed
		w.term.newest = done.Name
		err = errors.Join(err, w.afterManifest(ctx, &done.Summary))
	}
	return done.Began, done.Stale, err
}

// Catalog implements archive.Source.
func (w *Manifests) Catalog(ctx context.Context, topic string) (state *catalog.State, store []byte, err error) {
	var name catalog.Name
	if topic != "" {
		if name, err = catalog.ParseInternalName(topic); err != nil {
			return nil, nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, sourceTimeout)
	defer cancel()
	if err := w.cfg.Control.Barrier(ctx); err != nil {
		return nil, nil, err
	}
	w.cfg.Control.View(func(c *catalog.Catalog) {
		var topics []*catalog.Topic
		if topic == "" {
			topics = c.Topics()
		} else if t, ok := c.Lookup(name); ok {
			topics = append(topics, t)
		}
		state = c.Excerpt(topics)
	})
	return state, w.cfg.Self[:], nil
}

// Cut implements archive.Source.
func (w *Manifests) Cut(ctx context.Context) (*cut.Cut, error) {
	ctx, cancel := context.WithTimeout(ctx, sourceTimeout)
	defer cancel()
	return w.cfg.Topics.Cuts().Take(ctx)
}

// Records implements archive.Source.
func (w *Manifests) Records(ctx context.Context, q archive.Span) (logreader.RawChunk, error) {
	ctx, cancel := context.WithTimeout(ctx, sourceTimeout)
	defer cancel()
	answer, err := w.source.BackupRecords(ctx, &quirev1.BackupRecordsRequest{
		Topic: q.Topic[:], Log: uint64(q.Range), File: uint64(q.Segment), From: uint64(q.From), End: uint64(q.End),
		FollowsRewrites: true, TakesCuts: true,
	})
	if err != nil {
		return logreader.RawChunk{}, err
	}
	return logreader.RawChunk{Gone: answer.Gone, End: ident.Offset(answer.End), Batches: answer.Batches, Lost: answer.Lost}, nil
}

// Access implements archive.Source. The caller has just synced the catalog.
func (w *Manifests) Access(context.Context) (*acl.Export, error) {
	stored, _, _ := w.cfg.Access.AccessEntries()
	var entries []acl.Entry
	for e := range stored.All() {
		entries = append(entries, acl.Entry(*e))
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

package backups

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

const (
	// resumeTimeout is how long a request waits for writes to resume, and resumePollInterval how often it checks.
	resumeTimeout      = 4 * time.Second
	resumePollInterval = 50 * time.Millisecond
	// markerTimeout limits a request's access to the promotion marker.
	markerTimeout = 4 * time.Second
)

// Switch serves an operator's requests to make the cluster read-only or writable. It is safe for concurrent use.
type Switch struct {
	cfg       Config
	manifests *Manifests
}

// NewSwitch returns a Switch.
func NewSwitch(cfg Config, manifests *Manifests) *Switch { return &Switch{cfg, manifests} }

// ReadOnly makes the requested change, if any, and returns the state. The change may still be in progress.
func (s *Switch) ReadOnly(ctx context.Context, q *quirev1.ReadOnlyRequest) (_ *quirev1.ReadOnlyResponse, err error) {
	switch {
	case q.Force && (q.ReadOnly == nil || *q.ReadOnly):
		err = status.New(status.InvalidArgument, "force applies only to turning read-only off")
	case q.ReadOnly == nil:
		err = s.cfg.Control.Root().Barrier(ctx)
	case *q.ReadOnly:
		err = s.change(ctx, func(site catalog.Site) (catalog.Site, error) { return site.Stopped(s.cfg.Clock.Timestamp()), nil })
	case q.Force:
		err = s.change(ctx, func(site catalog.Site) (catalog.Site, error) { return site.Resumed(), s.discardMarker(ctx, site) })
	default:
		err = s.resume(ctx)
	}
	if err == nil {
		err = s.cfg.Topics.SpreadWriteMode(ctx)
	}
	if err != nil {
		return nil, err
	}
	return s.describe(ctx), nil
}

// change replaces the catalog's record with the result of f, which it calls again after a conflict.
func (s *Switch) change(ctx context.Context, f func(catalog.Site) (catalog.Site, error)) error {
	for range putBucketAttempts {
		if err := s.cfg.Control.Root().Barrier(ctx); err != nil {
			return err
		}
		site := s.cfg.Control.Site()
		next, err := f(site)
		if err != nil || next == site {
			return err
		}
		if _, err := s.cfg.Topics.PutSite(ctx, next); !errors.Is(err, catalog.ErrConflict) {
			return err
		}
	}
	return status.New(status.Overloaded, "too many concurrent changes of the cluster's read-only state")
}

var errPromoted = status.New(status.ConditionFailed, "a standby has been promoted, so this cluster stays read-only: "+
	"if that was a mistake, stop the promoted cluster for good, then run `quire cluster read-only off --force`")

// resume makes the cluster writable. If a final manifest may exist, it leaves that to the writer of the manifests.
func (s *Switch) resume(ctx context.Context) error {
	err := s.change(ctx, func(site catalog.Site) (catalog.Site, error) {
		if !site.Stopping() {
			return site, nil
		}
		if err := s.checkNoMarker(ctx); err != nil || site.Announced == "" {
			return site.Resumed(), err
		}
		site.Resuming, site.Promoted, site.StoredBy = true, false, ident.Incarnation{}
		return site, nil
	})
	waiting, cancel := context.WithTimeout(ctx, resumeTimeout)
	defer cancel()
	for err == nil && s.cfg.Control.Site().Resuming && waiting.Err() == nil {
		tasks.Pause(waiting, resumePollInterval)
	}
	if err == nil && s.cfg.Control.Site().Promoted {
		return errPromoted
	}
	return err
}

// withMarker calls f to access the promotion marker, unless the cluster has no bucket.
func (s *Switch) withMarker(ctx context.Context, f func(context.Context, ident.Incarnation) error) error {
	record := s.cfg.bucketRecord()
	switch {
	case record.Owner.IsZero():
		return nil
	case s.cfg.Bucket == nil || s.cfg.Bucket.String() != record.Location:
		return fmt.Errorf("this broker does not have the cluster's bucket %s", record.Location)
	}
	ctx, cancel := context.WithTimeout(ctx, markerTimeout)
	defer cancel()
	if err := s.cfg.Tier.ConfirmBucket(ctx); err != nil {
		return err
	}
	return f(ctx, record.Owner)
}

func (s *Switch) checkNoMarker(ctx context.Context) error {
	found := false
	err := s.withMarker(ctx, func(ctx context.Context, owner ident.Incarnation) (err error) {
		_, found, err = archive.ReadPromotion(ctx, s.cfg.Bucket, owner)
		return err
	})
	switch {
	case found:
		return errPromoted
	case err != nil:
		return status.New(status.ConditionFailed, "cannot check that no standby was promoted: %v; if you are sure of it, pass --force", err)
	}
	return nil
}

// discardMarker deletes the marker. Only a marker that the cluster has seen must go, so that an outage of the bucket cannot keep writes stopped.
func (s *Switch) discardMarker(ctx context.Context, site catalog.Site) error {
	err := s.withMarker(ctx, func(ctx context.Context, owner ident.Incarnation) error {
		return archive.DiscardPromotion(ctx, s.cfg.Bucket, owner)
	})
	if err != nil && site.Promoted {
		return status.New(status.ConditionFailed, "cannot delete the standby's marker, which would stop writes again: %v", err)
	}
	return nil
}

func (s *Switch) describe(ctx context.Context) *quirev1.ReadOnlyResponse {
	site := s.cfg.Control.Site()
	res := &quirev1.ReadOnlyResponse{ReadOnly: site.Mode.ReadOnly(), SinceUs: int64(site.Since), Promoted: site.Promoted, Resuming: site.Resuming}
	switch {
	case !res.ReadOnly:
	case site.Resuming:
		res.WaitingFor = "the final manifest is not superseded yet; `quire cluster status` shows problems with the bucket"
	case !site.StoredBy.IsZero() && site.StoredBy == s.cfg.bucketRecord().Owner:
		res.Final, res.FinalManifest = true, site.Announced
	default:
		res.WaitingFor = strings.ToValidUTF8(s.whyNotFinal(ctx, site.Mode), "?")
		res.Final = res.WaitingFor == ""
	}
	return res
}

// whyNotFinal returns what a read-only cluster without a final manifest waits for, or "" if it needs none and a backup would be final.
func (s *Switch) whyNotFinal(ctx context.Context, mode catalog.WriteMode) string {
	if s.manifests.Status() != nil {
		if err := s.cfg.Topics.ConfirmStopped(ctx, mode); err != nil {
			return err.Error()
		}
		return "the final manifest is not stored yet; `quire cluster status` shows problems with the bucket"
	}
	c, err := s.cfg.Topics.Cuts().Take(ctx) // it also replaces the leaders that are down
	switch {
	case err != nil:
		return err.Error()
	case c.Final:
		return ""
	case c.Unconfirmed != nil:
		return c.Unconfirmed.Error()
	}
	return "a topic is unavailable; see `quire cluster status`"
}

package backups

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/tier"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/status"
)

// Bucket serves an operator's requests about the cluster's bucket. It is safe for concurrent use.
type Bucket struct{ cfg Config }

// NewBucket returns a Bucket. Its requests fail if the broker has none.
func NewBucket(cfg Config) *Bucket { return &Bucket{cfg} }

// putBucketAttempts limits the attempts to change the catalog's record of the bucket, which the heartbeat changes too.
const putBucketAttempts = 10

// CheckBucket finds the objects that are missing from the bucket, and the orphans that nothing refers to.
func (b *Bucket) CheckBucket(ctx context.Context, q *quirev1.CheckBucketRequest) (*quirev1.CheckBucketResponse, error) {
	if q.DeleteOrphans && b.cfg.Topics.ReadOnly() {
		return nil, status.New(status.ConditionFailed, "a read-only cluster deletes nothing from its bucket")
	}
	return archive.Check(ctx, b.cfg.Bucket, b.bucketReferences, q.DeleteOrphans)
}

// bucketReferences syncs the catalog and returns the bucket objects that it refers to. It fails unless this broker is
// configured with the cluster's bucket.
func (b *Bucket) bucketReferences(ctx context.Context) (*archive.References, error) {
	if b.cfg.Bucket == nil {
		return nil, status.New(status.InvalidArgument, "this broker has no bucket: start it with --bucket s3://BUCKET/PREFIX")
	}
	if err := b.cfg.Control.Barrier(ctx); err != nil {
		return nil, err
	}
	// An outdated copy of a cluster would take its original's newer objects for orphans. Checking the fence marks such a
	// copy as contested, even if it has only just started.
	if record := b.cfg.bucketRecord(); !record.Owner.IsZero() && record.Location == b.cfg.Bucket.String() {
		if err := b.cfg.Tier.Fence(record.Owner).Check(ctx); err != nil && !errors.Is(err, tier.ErrSuperseded) {
			return nil, explainFenceError(err)
		}
	}
	var record catalog.Bucket
	var topics []*catalog.Topic
	var retired []catalog.RetiredObject
	b.cfg.Control.View(func(c *catalog.Catalog) {
		record, topics = c.Root().Bucket(), c.Topics()
		for _, s := range c.Vnodes() {
			retired = append(retired, s.RetiredObjects()...)
		}
	})
	switch {
	case record.Owner.IsZero():
		return nil, status.NewPermanent(status.Unavailable, "the cluster has not written to %v yet; `quire cluster status` shows why", b.cfg.Bucket)
	case record.Location != b.cfg.Bucket.String():
		return nil, status.New(status.InvalidArgument, "this broker has the bucket %v, but the cluster uses %s", b.cfg.Bucket, record.Location)
	}
	return archive.NewReferences(record, topics, retired), nil
}

// explainFenceError gives a status code to an error from reading the fence.
func explainFenceError(err error) error {
	if errors.Is(err, objstore.ErrDenied) {
		return status.New(status.NotPermitted, "%w", err)
	}
	return status.NewPermanent(status.Unavailable, "%w", err)
}

// AdoptBucket makes the cluster responsible for deleting the objects that were written under earlier owner IDs. If a
// copy of the cluster was using the current owner ID, the cluster adopts that ID too and continues under a new one.
func (b *Bucket) AdoptBucket(ctx context.Context, q *quirev1.AdoptBucketRequest) (*quirev1.AdoptBucketResponse, error) {
	for range putBucketAttempts {
		refs, err := b.bucketReferences(ctx)
		if err != nil {
			return nil, err
		}
		record := refs.Bucket()
		owners, err := b.ownersToAdopt(ctx, refs, q)
		if err != nil {
			return nil, err
		}
		next, answer := record, &quirev1.AdoptBucketResponse{}
		if record.Contested {
			next, owners = catalog.Bucket{Location: record.Location, Owner: ident.NewIncarnation()}, append(owners, record.Owner)
		}
		if next.Adopted, next.Token = slices.Concat(record.Adopted, owners), ident.NewIncarnation(); len(owners) == 0 {
			return answer, nil
		}
		next.Predecessors = slices.DeleteFunc(slices.Clone(record.Predecessors), next.Owns)
		if len(next.Adopted) > catalog.MaxAdopted {
			return nil, status.New(status.LimitReached, "a cluster can adopt the bucket objects of at most %d earlier owners", catalog.MaxAdopted)
		}
		for _, owner := range owners {
			answer.Adopted = append(answer.Adopted, owner.String())
		}
		if _, err := b.cfg.Topics.Propose(ctx, catalog.PutBucket{Bucket: next, Before: record.Token}); !errors.Is(err, catalog.ErrConflict) {
			return answer, err
		}
	}
	return nil, status.New(status.Overloaded, "cannot adopt the bucket's objects: too many concurrent changes to its catalog entry")
}

// ownersToAdopt returns the requested owners that are not adopted yet. Unless the request is forced, it fails if one of
// their clusters seems to be running.
func (b *Bucket) ownersToAdopt(ctx context.Context, refs *archive.References, q *quirev1.AdoptBucketRequest) (owners []ident.Incarnation, err error) {
	if refs.Bucket().Contested && !q.Force {
		return nil, status.New(status.ConditionFailed, "a copy of this cluster uses the same objects: stop the copy for good, then pass --force")
	}
	if len(q.Owners) == 0 {
		if owners, err = b.earlierOwners(ctx, refs); err != nil {
			return nil, err
		}
	}
	for _, text := range q.Owners {
		owner, err := archive.ParseOwner(text)
		if err != nil {
			return nil, err
		}
		if !refs.Bucket().Owns(owner) && !slices.Contains(owners, owner) {
			owners = append(owners, owner)
		}
	}
	for _, owner := range owners {
		active, err := archive.LastActive(ctx, b.cfg.Bucket, owner)
		switch ago := b.cfg.WallClock().Sub(active); {
		case err != nil:
			return nil, err
		case q.Force:
		case active.IsZero() && len(q.Owners) > 0:
			return nil, status.New(status.InvalidArgument, "no cluster has written to %v as owner %v; `quire bucket check` lists the owners", b.cfg.Bucket, owner)
		case ago < archive.ActiveWithin:
			return nil, status.New(status.ConditionFailed, "the cluster of owner %v was running %v ago and may still need its objects: "+
				"stop it for good and wait %v, or pass --force", owner, max(ago, 0).Round(time.Second), archive.ActiveWithin)
		}
	}
	return owners, nil
}

// earlierOwners returns the owners whose objects the cluster refers to, and those from which it was restored if they
// have written to this bucket. A cluster that resolves a contest gets only the former: it must force the adoption, which
// would skip the check that its predecessors have stopped.
func (b *Bucket) earlierOwners(ctx context.Context, refs *archive.References) ([]ident.Incarnation, error) {
	owners, record := refs.Inherited(), refs.Bucket()
	for _, owner := range record.Predecessors {
		if record.Contested || record.Owns(owner) || slices.Contains(owners, owner) {
			continue
		}
		active, err := archive.LastActive(ctx, b.cfg.Bucket, owner)
		if err != nil {
			return nil, err
		}
		if !active.IsZero() {
			owners = append(owners, owner)
		}
	}
	return owners, nil
}

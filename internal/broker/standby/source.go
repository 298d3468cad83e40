package standby

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/status"
)

// Source is where a standby finds manifests. The zero value is a source that cannot be reached.
type Source struct {
	// Bucket holds recovery manifests, or else backups. If it is nil, Backups is used.
	Bucket  objstore.Bucket
	Backups *archive.Repository
	// Owner selects a cluster in Bucket. Default: the only one from which no standby has taken over.
	Owner ident.Incarnation
	// Settings are stored in the directory, so that the caller can open the source again. They must not contain secrets.
	Settings map[string]string
}

// String returns the source's URL or path.
func (s Source) String() string {
	switch {
	case s.Bucket != nil:
		return s.Bucket.String()
	case s.Backups != nil:
		return s.Backups.String()
	}
	return ""
}

var errNoSource = status.New(status.Unavailable, "the source could not be opened")

// listing is the content of the source at one moment.
type listing struct {
	*archive.Repository
	// Recoverable names at least one manifest. Its other fields are zero for backups.
	archive.Recoverable
	// newer lists the other clusters that have written to the bucket since the primary last did.
	newer []archive.Recoverable
}

// list finds the primary's manifests. The first stored manifest determines which cluster that is.
func (f *Follower) list(ctx context.Context) (*listing, error) {
	source, bound := f.cfg.Source, f.state.Manifest != ""
	if source.Bucket == nil {
		return f.listBackups(ctx, source.Backups)
	}
	if bound && f.state.Owner == "" {
		return f.listBackups(ctx, archive.InBucket(source.Bucket))
	}
	clusters, err := archive.ListRecoverable(ctx, source.Bucket)
	if err != nil {
		return nil, err
	}
	if len(clusters) == 0 {
		return f.listBackups(ctx, archive.InBucket(source.Bucket))
	}
	owner := source.Owner
	if owner.IsZero() && bound {
		owner, err = archive.ParseOwner(f.state.Owner)
	} else if owner.IsZero() {
		owner, err = choosePrimary(ctx, source.Bucket, clusters)
	}
	i := slices.IndexFunc(clusters, func(c archive.Recoverable) bool { return c.Owner == owner })
	switch {
	case err != nil:
		return nil, err
	case bound && (i < 0 || owner.String() != f.state.Owner):
		return nil, f.otherClusterError()
	case i < 0:
		return nil, status.New(status.InvalidArgument, "%v has no recovery manifest of owner %v; `quire bucket recover --list` shows the owners", source, owner)
	}
	f.state.Owner = owner.String()
	return &listing{archive.RecoveryOf(source.Bucket, owner).Repository, clusters[i], clusters[:i]}, nil
}

func (f *Follower) listBackups(ctx context.Context, from *archive.Repository) (*listing, error) {
	if from == nil {
		return nil, errNoSource
	}
	names, err := from.Names(ctx)
	switch {
	case err != nil:
		return nil, err
	case len(names) == 0:
		return nil, status.New(status.Unavailable, "%v has nothing to follow yet: check the location, and that the primary writes recovery manifests or backups there", from)
	case f.state.Manifest != "" && f.state.Owner != "":
		return nil, status.New(status.InvalidArgument, "%v holds backups, but %s follows the bucket %s: follow into an empty directory", from, f.cfg.Dir, f.state.Source)
	case f.state.ShareBucket || !f.cfg.Source.Owner.IsZero():
		return nil, status.New(status.InvalidArgument, "%v holds backups, but --share-bucket and --owner apply only to a cluster's bucket", from)
	}
	f.state.Owner = ""
	return &listing{Repository: from, Recoverable: archive.Recoverable{Manifests: names}}, nil
}

// choosePrimary returns the only cluster without a promotion marker. The most recently active one could be a cluster that was
// started by mistake.
func choosePrimary(ctx context.Context, bucket objstore.Bucket, clusters []archive.Recoverable) (none ident.Incarnation, _ error) {
	var owners []ident.Incarnation
	for _, c := range clusters {
		if _, found, err := archive.ReadPromotion(ctx, bucket, c.Owner); err != nil {
			return none, err
		} else if !found {
			owners = append(owners, c.Owner)
		}
	}
	switch len(owners) {
	case 0:
		return none, status.New(status.Unavailable,
			"a standby has taken over from the cluster in %v, and has written no manifest there yet: start it, or follow its own bucket", bucket)
	case 1:
		return owners[0], nil
	}
	return none, status.New(status.InvalidArgument, "%d clusters have written to %v: choose one with --owner; most recently active first, they are %v", len(owners), bucket, owners)
}

func (f *Follower) otherClusterError() error {
	return status.New(status.InvalidArgument, "%v holds another cluster than the one that %s has copied from %s: correct the source, or follow into an empty directory",
		f.cfg.Source, f.cfg.Dir, f.state.Source)
}

// checkStillPrimary fails if the followed manifests have been superseded.
func (f *Follower) checkStillPrimary(ctx context.Context, from *listing) error {
	if from.Owner.IsZero() {
		return nil
	}
	bucket := f.cfg.Source.Bucket
	if p, found, err := archive.ReadPromotion(ctx, bucket, from.Owner); err != nil || found {
		return cmp.Or[error](err, status.New(status.ConditionFailed,
			"another standby was promoted at %s: follow the new primary into an empty directory", p.At.Format(time.RFC3339)))
	}
	return f.checkSameOwner(ctx, from)
}

// checkSameOwner fails if the primary continues under a new owner ID. An unrelated cluster in the bucket is no reason to stop.
func (f *Follower) checkSameOwner(ctx context.Context, from *listing) error {
	stored, _ := f.mirror.Stored()
	for _, c := range from.newer {
		if f.unrelated[c.Owner] {
			continue
		}
		a, _, err := archive.RecoveryOf(f.cfg.Source.Bucket, c.Owner).Load(ctx, "")
		if archive.IsBucketError(err) || ctx.Err() != nil {
			return err
		}
		if err == nil && a.SameCluster(stored) && a.Began.After(stored.Began) {
			return status.New(status.ConditionFailed,
				"the primary now writes as owner %v, and may have lost records: follow into an empty directory with --owner %[1]v", c.Owner)
		}
		f.unrelated[c.Owner] = true
		f.cfg.Log.Warn("another cluster writes to the bucket, and is not followed", "owner", c.Owner.String())
	}
	return nil
}

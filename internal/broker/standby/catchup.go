package standby

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// maxManifestsPerRound limits the manifests that a round reads.
const maxManifestsPerRound = 32

// catchUp stores the newest usable manifest of a listing. It returns nil only if that is the newest of all. It falls back to
// older ones because a replica of a bucket may always lack some piece of the newest.
func (f *Follower) catchUp(ctx context.Context, from *listing) (behind error) {
	maps.DeleteFunc(f.unusable, func(name string, _ error) bool { return !slices.Contains(from.Manifests, name) })
	read := 0
	for _, name := range slices.Backward(from.Manifests) {
		if name == f.current || behind != nil && name < f.state.Manifest || read == maxManifestsPerRound {
			break
		}
		err := f.unusable[name]
		if err == nil {
			read++
			err = f.copyManifest(ctx, from, name)
		}
		if err == nil {
			break
		}
		if archive.IsBucketError(err) || !IsTransient(err) {
			return err
		}
		behind = cmp.Or(behind, err)
	}
	f.readPulse(ctx, from)
	return behind
}

// copyManifest makes the named manifest the stored one. Repeating it for the stored one completes an interrupted cleanup.
func (f *Follower) copyManifest(ctx context.Context, from *listing, name string) error {
	a, state, err := from.Load(ctx, name)
	if status.CodeOf(err) == status.InvalidArgument {
		return status.New(status.Unavailable, "manifest %s was pruned before it could be read", name)
	} else if err != nil {
		return err
	}
	stored, _ := f.mirror.Stored()
	if stored != nil && !a.SameCluster(stored) {
		return f.otherClusterError()
	}
	if err := f.checkUsable(&a, state); err != nil {
		f.unusable[name] = err
		return err
	}
	if err := f.mirror.CheckKey(&a); err != nil {
		return err
	}
	if stored == nil { // the owner must be durable before its first manifest is
		if err := f.save(); err != nil {
			return err
		}
	}
	f.reported = time.Time{}
	err = f.mirror.Advance(ctx, from.Repository, &a, state)
	switch f.noteManifest(); {
	case archive.IsMissing(err):
		return status.New(status.Unavailable, "data of manifest %s was pruned or has not arrived yet: %v", name, cause(err))
	case status.CodeOf(err) == status.ConditionFailed && stored != nil && a.Began.Before(stored.Began): // from a deposed writer
		f.unusable[name] = status.New(status.Unavailable, "manifest %s is of an earlier moment than the standby's", name)
		return f.unusable[name]
	case err != nil:
		return err
	}
	if f.current == "" && (a.Coverage() != archive.FullAccess && a.Access != nil || a.Access.KeyID() != "" && f.cfg.Key == nil) {
		f.cfg.Log.Warn("a promotion will lose the tokens and the certificate authority, unless the primary has a backup key and the standby is given it with --key-file")
	}
	f.current, f.state.Damaged = name, false
	f.pending.Store(0)
	return nil
}

// cause returns the text of an error without its code.
func cause(err error) string {
	return strings.TrimSuffix(err.Error(), " ("+string(status.CodeOf(err))+")")
}

// checkUsable returns a transient error if a manifest must not replace the stored one.
func (f *Follower) checkUsable(a *archive.Summary, state *catalog.State) error {
	if a.Name < f.state.Manifest {
		return status.New(status.Unavailable, "the source's newest manifest, %s, is older than the standby's, %s", a.Name, f.state.Manifest)
	}
	if a.Partial() && !f.cfg.Partial {
		return status.New(status.Unavailable, "manifest %s is partial, because topic %s was unavailable; `quire standby follow --partial` accepts that", a.Name, a.Stale[0].Topic)
	}
	if _, stored := f.mirror.Stored(); stored != nil && a.Partial() {
		for t := range stored.After(catalog.Name{}) {
			if _, has := state.Topic(t.ID); !has && slices.ContainsFunc(a.Stale, func(s archive.Stale) bool { return s.Topic == t.Name.Short() }) {
				return status.New(status.Unavailable, "manifest %s has no copy of the unavailable topic %s, which the standby has", a.Name, t.Name.Short())
			}
		}
	}
	return nil
}

// readPulse advances the recovery point if the primary has had no writes since the stored manifest. A failure shows as lag.
func (f *Follower) readPulse(ctx context.Context, from *listing) {
	if from.Owner.IsZero() {
		return
	}
	p, _, err := archive.ReadPulse(ctx, f.cfg.Source.Bucket, from.Owner)
	if err != nil && ctx.Err() == nil {
		f.cfg.Log.Warn("cannot read the primary's pulse", "err", err)
	} else if err == nil && p.Manifest == f.state.Manifest && p.RecoveryPoint.After(f.state.RecoveryPoint) {
		f.state.RecoveryPoint = p.RecoveryPoint
	}
}

package archive

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/tiering"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/status"
)

const (
	// maxFindings limits how many missing objects, and how many orphans, Check lists by key. The totals include all.
	maxFindings = 1000
	// ActiveWithin is how recent a heartbeat must be for its cluster to count as running.
	ActiveWithin = 3 * time.Minute
)

// References is a snapshot of the bucket objects that a cluster's catalog refers to.
type References struct {
	bucket catalog.Bucket
	// objects has the keys of all objects that exist or may exist, including unfinished uploads and retired objects.
	objects map[string]reference
}

type reference struct {
	owner ident.Incarnation
	// size is the object's size if it is the committed copy of a segment, and 0 if it is retired or still uploading.
	size  uint64
	topic *catalog.Topic
	local bool
}

// NewReferences indexes the objects that a catalog's topics and its list of retired objects refer to.
func NewReferences(bucket catalog.Bucket, topics []*catalog.Topic, retired []catalog.RetiredObject) *References {
	refs := &References{bucket, map[string]reference{}}
	for _, o := range retired {
		refs.objects[o.Key()] = reference{owner: o.Owner}
	}
	for _, t := range topics {
		for _, r := range t.Ranges {
			for i := range r.Segments {
				if g := &r.Segments[i]; g.Object != nil {
					refs.objects[g.Object.Key()] = reference{g.Object.Owner, g.Object.Size, t, !g.Released()}
				}
			}
		}
	}
	return refs
}

// Bucket returns the catalog's record of the bucket.
func (r *References) Bucket() catalog.Bucket { return r.bucket }

// Inherited returns the owners whose objects the cluster refers to but may not delete.
func (r *References) Inherited() (owners []ident.Incarnation) {
	for _, ref := range r.objects {
		if !r.bucket.Owns(ref.owner) && !slices.Contains(owners, ref.owner) {
			owners = append(owners, ref.owner)
		}
	}
	slices.SortFunc(owners, func(a, b ident.Incarnation) int { return slices.Compare(a[:], b[:]) })
	return owners
}

// inventory is the result of listing a bucket.
type inventory struct {
	// sizes holds the size, by key, of each listed object that the catalog referred to before the listing.
	sizes map[string]uint64
	// unknown holds the candidate orphans: the unreferenced objects of this cluster and of the owners it has adopted.
	unknown []ownedObject
	others  map[ident.Incarnation]*quirev1.BucketOwner
	// heartbeats holds the time of each owner's last heartbeat. heirs holds, for each owner, the keys of the markers
	// written by recovered clusters that read the owner's objects.
	heartbeats map[ident.Incarnation]time.Time
	heirs      map[ident.Incarnation][]string
	manifest   time.Time
}

type ownedObject struct {
	objstore.Object
	owner ident.Incarnation
}

// Check compares the objects in a bucket with the catalog, and deletes the orphans if asked to. It reads no object.
//
// The cluster keeps running during the check, so Check calls current before and after it lists the bucket, and current
// must return an up-to-date catalog each time. An object is missing only if a segment needs it in both catalogs. It is
// an orphan only if neither catalog refers to it. An object is recorded in the catalog before it is uploaded, so an
// orphan is never needed later.
func Check(
	ctx context.Context, bucket objstore.Bucket, current func(context.Context) (*References, error), deleteOrphans bool,
) (*quirev1.CheckBucketResponse, error) {
	before, err := current(ctx)
	if err != nil {
		return nil, err
	}
	found, err := takeInventory(ctx, bucket, before)
	if err != nil {
		return nil, err
	}
	after, err := current(ctx)
	if err != nil {
		return nil, err
	}
	record := after.bucket
	if record.Owner != before.bucket.Owner {
		return nil, status.New(status.ConditionFailed, "the cluster's owner ID changed during the check: run it again")
	}
	report := &quirev1.CheckBucketResponse{Location: record.Location, Owner: record.Owner.String(), Contested: record.Contested}
	if !found.manifest.IsZero() {
		report.ManifestUs = found.manifest.UnixMicro()
	}
	report.Others = slices.SortedFunc(maps.Values(found.others), func(a, b *quirev1.BucketOwner) int { return cmp.Compare(a.Owner, b.Owner) })
	if settings, ok := bucket.(objstore.Inspector); ok {
		report.Warnings = settings.Warnings(ctx)
	}
	found.reportMissing(report, before, after)
	orphans := found.orphans(after)
	for i, o := range orphans {
		report.Orphans++
		if report.OrphanBytes += uint64(o.Size); i < maxFindings {
			report.Findings = append(report.Findings, &quirev1.BucketFinding{Kind: "orphan", Key: o.Key})
		}
	}
	if !deleteOrphans {
		return report, nil
	}
	for _, o := range orphans {
		if err := found.checkUnshared(record, o.owner); err != nil {
			return nil, err
		}
	}
	report.Deleted = report.Orphans
	return report, deleteObjects(ctx, bucket, orphans)
}

func takeInventory(ctx context.Context, bucket objstore.Bucket, refs *References) (*inventory, error) {
	found := &inventory{
		sizes: map[string]uint64{}, others: map[ident.Incarnation]*quirev1.BucketOwner{},
		heartbeats: map[ident.Incarnation]time.Time{}, heirs: map[ident.Incarnation][]string{},
	}
	for o, err := range bucket.List(ctx, "") {
		if err != nil {
			return nil, wrapBucketError(err)
		}
		found.add(o, refs)
	}
	return found, nil
}

// add classifies one object. It ignores keys that no cluster writes, such as those of backups under the same prefix.
func (v *inventory) add(o objstore.Object, refs *References) {
	key, isManifest := strings.CutPrefix(o.Key, recoveryPrefix)
	owner, rest, ok := splitOwner(key)
	if !ok {
		return
	}
	ref, named := refs.objects[o.Key]
	if named {
		v.sizes[o.Key] = uint64(o.Size)
	}
	forRecovery := isManifest || strings.HasPrefix(o.Key, piecePrefix(owner))
	switch {
	case o.Key == tiering.HeartbeatKey(owner):
		v.heartbeats[owner] = o.Modified
	case o.Key == tiering.FenceKey(owner): // it stays, like the heartbeat, in case a copy of that cluster is started
	case o.Key == pulseKey(owner), o.Key == PromotionKey(owner): // the marker must stop that cluster whenever it returns
	case strings.HasPrefix(o.Key, tiering.HeirsPrefix(owner)):
		v.heirs[owner] = append(v.heirs[owner], o.Key)
	case !refs.bucket.Owns(owner):
		other := cmp.Or(v.others[owner], &quirev1.BucketOwner{Owner: owner.String()})
		v.others[owner], other.Objects, other.Bytes = other, other.Objects+1, other.Bytes+uint64(o.Size)
		if ref.size > 0 {
			other.Inherited++
		}
	case forRecovery && owner == refs.bucket.Owner: // the cluster prunes these itself
		if isManifest {
			v.manifest = o.Modified
		}
	case forRecovery, !named && strings.HasPrefix(rest, "segments/"):
		v.unknown = append(v.unknown, ownedObject{o, owner})
	}
}

func (v *inventory) reportMissing(report *quirev1.CheckBucketResponse, before, after *References) {
	for _, key := range slices.Sorted(maps.Keys(after.objects)) {
		ref := after.objects[key]
		if ref.size == 0 || before.objects[key].size == 0 {
			continue
		}
		finding := &quirev1.BucketFinding{Kind: "missing", Key: key, Topic: ref.topic.Name.Short(), Local: ref.local}
		size, listed := v.sizes[key]
		if size == ref.size {
			report.Objects, report.Bytes = report.Objects+1, report.Bytes+size
			continue
		}
		if listed {
			finding.Kind = "wrong_size"
		}
		if report.Missing++; report.Missing <= maxFindings {
			report.Findings = append(report.Findings, finding)
		}
	}
}

// orphans returns the objects that are no longer needed. An adopted owner's recovery manifests and their pieces are
// needed until this cluster has written a recovery manifest of its own. Manifests come first in the result, so that an
// interrupted deletion leaves no manifest without its data.
func (v *inventory) orphans(refs *References) []ownedObject {
	list := slices.DeleteFunc(v.unknown, func(o ownedObject) bool {
		_, named := refs.objects[o.Key]
		return named || v.manifest.IsZero() && !strings.HasPrefix(o.Key, o.owner.String()+"/segments/")
	})
	slices.Reverse(list) // recoveryPrefix sorts after all owners
	return list
}

// checkUnshared returns an error if another cluster may need the objects of owner.
func (v *inventory) checkUnshared(record catalog.Bucket, owner ident.Incarnation) error {
	heirs := (&tiering.Env{Bucket: record}).ForeignHeirs(owner, v.heirs[owner])
	beat, beating := v.heartbeats[owner]
	switch {
	case record.Contested:
		return status.New(status.ConditionFailed, "no orphan was deleted, because a copy of this cluster uses the same objects: "+
			"stop the copy, then run `quire bucket adopt --force`")
	case len(heirs) > 0:
		return status.New(status.ConditionFailed, "no orphan was deleted, because a recovered cluster reads the objects of owner %v: "+
			"if that cluster no longer exists, delete %s/%s", owner, record.Location, heirs[0])
	// This cluster's heartbeat stands in for the object store's current time, but can be up to a minute old.
	case owner != record.Owner && beating && v.heartbeats[record.Owner].Sub(beat) < ActiveWithin-time.Minute:
		return status.New(status.ConditionFailed, "no orphan was deleted, because the cluster of owner %v was running less than %v ago: "+
			"stop it, and try again later", owner, ActiveWithin)
	}
	return nil
}

func deleteObjects(ctx context.Context, bucket objstore.Bucket, list []ownedObject) error {
	group, deleting := errgroup.WithContext(ctx)
	group.SetLimit(8)
	for i := 0; i < len(list) && deleting.Err() == nil; i++ {
		group.Go(func() error { return wrapBucketError(bucket.Delete(deleting, list[i].Key)) })
	}
	return cmp.Or(group.Wait(), ctx.Err())
}

// LastActive returns when the cluster with the given owner ID last wrote its heartbeat, by the object store's clock. It
// returns the zero time if the bucket has no heartbeat for that owner.
func LastActive(ctx context.Context, bucket objstore.Bucket, owner ident.Incarnation) (time.Time, error) {
	o, err := bucket.Stat(ctx, tiering.HeartbeatKey(owner))
	return o.Modified, ignoreMissing(wrapBucketError(err))
}

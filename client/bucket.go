package client

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// BucketReport is the result of [Admin.CheckBucket].
type BucketReport struct {
	// Location is the bucket and prefix, and Owner the ID under which the cluster writes objects there.
	Location, Owner string
	// Contested is set if a copy of the cluster uses the same owner ID. No objects are deleted while it is set.
	Contested bool
	// Objects and Bytes count the objects that hold the cluster's segments and have the right size.
	Objects, Bytes uint64
	// Missing counts the objects that are absent or have the wrong size.
	Missing uint64
	// Orphans and OrphanBytes count the objects that the cluster may delete and does not refer to.
	Orphans, OrphanBytes uint64
	// Deleted is the number of orphans that the call deleted.
	Deleted uint64
	// Findings names the first 1,000 missing objects and the first 1,000 orphans.
	Findings []BucketFinding
	// Others lists the other clusters that have objects under the prefix, except those that [Admin.AdoptBucket] has
	// adopted.
	Others []BucketOwner
	// Manifest is when the cluster's newest recovery manifest was stored. It is zero if there is none.
	Manifest time.Time
	// Warnings describes the bucket's settings that waste space or lose objects, each with its remedy.
	Warnings []string
}

// BucketFinding is a missing or orphaned object.
type BucketFinding struct {
	// Kind is "missing", "wrong_size" or "orphan".
	Kind string
	// Key is relative to [BucketReport.Location].
	Key string
	// Topic is empty for an orphan.
	Topic string
	// Local is set if the nodes still have the object's records.
	Local bool
}

// BucketOwner describes the objects of another cluster.
type BucketOwner struct {
	Owner          string
	Objects, Bytes uint64
	// Inherited is the number of these objects that this cluster's segments refer to.
	Inherited uint64
}

// BucketCheck holds the options of [Admin.CheckBucket].
type BucketCheck struct {
	// DeleteOrphans deletes the orphans. The call fails with condition_failed if another cluster may need them.
	DeleteOrphans bool
}

// CheckBucket makes a broker list the cluster's bucket and compare it with the catalog, which takes one request to the
// bucket for every 1,000 objects. It requires the admin role.
func (a *Admin) CheckBucket(ctx context.Context, options BucketCheck) (BucketReport, error) {
	var m quirev1.CheckBucketResponse
	err := a.callBucket(ctx, newCall(&quirev1.CheckBucketRequest{DeleteOrphans: options.DeleteOrphans}, &m, "checking the bucket"))
	if err != nil {
		return BucketReport{}, err
	}
	r := BucketReport{
		Location: m.Location, Owner: m.Owner, Contested: m.Contested, Objects: m.Objects, Bytes: m.Bytes,
		Missing: m.Missing, Orphans: m.Orphans, OrphanBytes: m.OrphanBytes, Deleted: m.Deleted, Warnings: m.Warnings,
	}
	for _, f := range m.Findings {
		r.Findings = append(r.Findings, BucketFinding{f.Kind, f.Key, f.Topic, f.Local})
	}
	for _, o := range m.Others {
		r.Others = append(r.Others, BucketOwner{o.Owner, o.Objects, o.Bytes, o.Inherited})
	}
	if m.ManifestUs != 0 {
		r.Manifest = time.UnixMicro(m.ManifestUs).UTC()
	}
	return r, nil
}

// BucketAdoption holds the options of [Admin.AdoptBucket].
type BucketAdoption struct {
	// Owners lists the owner IDs whose objects to adopt. The default is the cluster from which this one was
	// restored, and every other owner whose objects it refers to.
	Owners []string
	// Force adopts an owner even if its cluster was running in the last three minutes.
	Force bool
}

// AdoptBucket takes over the objects of the cluster from which this cluster was recovered, so that retention can delete
// them. The original cluster must never run again. AdoptBucket returns the newly adopted owner IDs, and requires the
// admin role.
func (a *Admin) AdoptBucket(ctx context.Context, options BucketAdoption) ([]string, error) {
	var m quirev1.AdoptBucketResponse
	err := a.callBucket(ctx, newCall(&quirev1.AdoptBucketRequest{Owners: options.Owners, Force: options.Force}, &m,
		"adopting the bucket's objects"))
	return m.Adopted, err
}

// callBucket sends a request that makes the broker access the cluster's bucket. It returns a timeout error unchanged,
// because the cause may be the bucket and not the broker.
func (a *Admin) callBucket(ctx context.Context, q call) error {
	_, err := a.c.doWithRetries(ctx, &q)
	return err
}

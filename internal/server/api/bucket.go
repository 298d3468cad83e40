package api

import (
	"context"
	"strings"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// The entries of Operations that maintain the cluster's bucket.
var (
	CheckBucket   = &Operation{Permission: MayAdminister, Frame: wire.TypeCheckBucketRequest}
	DeleteOrphans = &Operation{Permission: MayAdminister, Audit: "delete orphaned objects", Frame: wire.TypeCheckBucketRequest}
	AdoptBucket   = &Operation{Permission: MayAdminister, Audit: "adopt objects", Frame: wire.TypeAdoptBucketRequest}
)

type bucketBackend interface {
	CheckBucket(ctx context.Context, q *quirev1.CheckBucketRequest) (*quirev1.CheckBucketResponse, error)
	AdoptBucket(ctx context.Context, q *quirev1.AdoptBucketRequest) (*quirev1.AdoptBucketResponse, error)
}

// CheckBucket compares the bucket with the catalog, and deletes orphaned objects if q.DeleteOrphans is set.
func (a Admin) CheckBucket(ctx context.Context, q *quirev1.CheckBucketRequest) (report *quirev1.CheckBucketResponse, err error) {
	op := CheckBucket
	if q.DeleteOrphans {
		op = DeleteOrphans
	}
	err = a.s.perform(op, new(""), func() (err error) {
		report, err = a.s.backend.CheckBucket(ctx, q)
		return err
	})
	return report, err
}

// AdoptBucket makes the cluster responsible for deleting the objects that it has inherited.
func (a Admin) AdoptBucket(ctx context.Context, q *quirev1.AdoptBucketRequest) (answer *quirev1.AdoptBucketResponse, err error) {
	target := truncated(strings.Join(q.Owners, ","), maxTopicNameBytes)
	err = a.s.perform(AdoptBucket, &target, func() (err error) {
		if answer, err = a.s.backend.AdoptBucket(ctx, q); err == nil {
			target = strings.Join(answer.Adopted, ",")
		}
		return err
	})
	return answer, err
}

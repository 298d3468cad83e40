package api

import (
	"context"
	"strings"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// The entries of Operations that maintain the cluster's bucket.
var (
	// checkBucket compares the bucket with the catalog.
	checkBucket = bind(Operation{Permission: MayAdminister}, handler[*quirev1.CheckBucketRequest]{
		selects: func(m *quirev1.CheckBucketRequest) bool { return !m.DeleteOrphans },
		run: func(ctx context.Context, s *Session, m *quirev1.CheckBucketRequest) (wire.Message, error) {
			return s.backend.Bucket.CheckBucket(ctx, m)
		},
	})
	deleteOrphans = bind(Operation{Permission: MayAdminister, Audit: "delete orphaned objects"}, handler[*quirev1.CheckBucketRequest]{
		selects: func(m *quirev1.CheckBucketRequest) bool { return m.DeleteOrphans },
		run: func(ctx context.Context, s *Session, m *quirev1.CheckBucketRequest) (wire.Message, error) {
			return s.backend.Bucket.CheckBucket(ctx, m)
		},
	})
	AdoptBucket = &Operation{Permission: MayAdminister, Audit: "adopt objects", Frame: wire.TypeAdoptBucketRequest}
)

// AdoptBucket makes the cluster responsible for deleting the objects that it has inherited.
func (a Admin) AdoptBucket(ctx context.Context, q *quirev1.AdoptBucketRequest) (answer *quirev1.AdoptBucketResponse, err error) {
	target := truncated(strings.Join(q.Owners, ","), maxTopicNameBytes)
	err = a.s.perform(AdoptBucket, &target, func() (err error) {
		if answer, err = a.s.backend.Bucket.AdoptBucket(ctx, q); err == nil {
			target = strings.Join(answer.Adopted, ",")
		}
		return err
	})
	return answer, err
}

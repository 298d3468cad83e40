package backups

import (
	"context"
	"errors"
	"io"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage/objstore"
)

// GuardBucket returns a bucket that denies all changes if the cluster is a drill and the bucket is its primary's. There, a drill's markers
// would stop deletions, and its manifests could be recovered by mistake. Reads work, for shared segments.
//
// Each change consults the root vnode through viewRoot, because a node learns that it is part of a drill only by joining. Until then it has
// no reason to write.
func GuardBucket(bucket objstore.Bucket, viewRoot func(func(*catalog.State))) objstore.Bucket {
	return &guardedBucket{bucket, viewRoot}
}

type guardedBucket struct {
	objstore.Bucket
	viewRoot func(func(*catalog.State))
}

var errDrill = errors.New("a drill does not change its primary's bucket")

func (b *guardedBucket) change(op objstore.Op, key string, do func() error) error {
	denied := false
	if b.viewRoot(func(s *catalog.State) { denied = s.IsDrillOf(b.String()) }); denied {
		return &objstore.Error{Op: op, URL: b.String() + "/" + key, Kind: objstore.ErrDenied, Cause: errDrill}
	}
	return do()
}

func (b *guardedBucket) Put(ctx context.Context, key string, body io.Reader) error {
	return b.change(objstore.OpPut, key, func() error { return b.Bucket.Put(ctx, key, body) })
}

func (b *guardedBucket) Delete(ctx context.Context, key string) error {
	return b.change(objstore.OpDelete, key, func() error { return b.Bucket.Delete(ctx, key) })
}

func (b *guardedBucket) AbortUploads(ctx context.Context, key string) error {
	return b.change(objstore.OpAbort, key, func() error { return b.Bucket.AbortUploads(ctx, key) })
}

// Warnings implements objstore.Inspector.
func (b *guardedBucket) Warnings(ctx context.Context) []string {
	if settings, ok := b.Bucket.(objstore.Inspector); ok {
		return settings.Warnings(ctx)
	}
	return nil
}

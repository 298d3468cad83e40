package standby

import (
	"context"
	"errors"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/status"
)

// GuardBucket returns the bucket for a broker that runs in dir. A drill must not write to the primary's bucket, where its markers would
// stop deletions and its manifests could be recovered by mistake. It may read that bucket if it shares tiered segments, and is
// otherwise refused it.
func GuardBucket(fsys vfs.FS, dir string, bucket objstore.Bucket) (objstore.Bucket, error) {
	if _, err := fsys.Stat(fsys.PathJoin(dir, storage.StandbyDir, storage.StandbyFile)); err != nil {
		return bucket, nil // the store reports an unusable directory
	}
	switch s, err := ReadStatus(fsys, dir); {
	case err != nil:
		return nil, err
	case !s.Drill || bucket.String() != s.Source && bucket.String() != s.PrimaryBucket:
		return bucket, nil
	case s.ShareBucket:
		return readOnlyBucket{bucket}, nil
	}
	return nil, status.New(status.InvalidArgument, "%s is a drill, and %v belongs to its primary: start it without a bucket, or with another prefix", dir, bucket)
}

// readOnlyBucket is an objstore.Bucket that denies all changes.
type readOnlyBucket struct{ objstore.Bucket }

func (b readOnlyBucket) deny(op objstore.Op, key string) error {
	return &objstore.Error{Op: op, URL: b.String() + "/" + key, Kind: objstore.ErrDenied, Cause: errors.New("a drill does not change its primary's bucket")}
}

func (b readOnlyBucket) Put(_ context.Context, key string, _ io.Reader) error {
	return b.deny(objstore.OpPut, key)
}

func (b readOnlyBucket) Delete(_ context.Context, key string) error {
	return b.deny(objstore.OpDelete, key)
}

func (b readOnlyBucket) AbortUploads(_ context.Context, key string) error {
	return b.deny(objstore.OpAbort, key)
}

package archive

import (
	"context"
	"encoding/hex"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/status"
)

const (
	// recoveryPrefix is the key prefix of the recovery manifests of all clusters, so that one short listing finds them.
	recoveryPrefix = "recovery/"
	// keptManifests is the number of recovery manifests left after pruning, which runs once there are twice as many.
	keptManifests = 10
	// recoveryRate limits how fast a broker copies data for a recovery manifest, in bytes per second.
	recoveryRate = 128 << 20
)

// Recovery holds the recovery manifests of one cluster, which it writes to its own bucket. They differ from backups in
// that they refer to tiered segments instead of copying them.
type Recovery struct {
	*Repository
	bucket objstore.Bucket
	// Purge makes Write delete all earlier manifests, if the new one is complete.
	Purge bool
	// After is a name that the new manifest must sort after, even if no manifest has it.
	After string
	// BeforeFinal, if not nil, is called before a final manifest is stored. An error discards the manifest.
	BeforeFinal func(ctx context.Context, name string) error
}

// RecoveryOf returns the recovery manifests of the cluster that writes objects as owner.
func RecoveryOf(bucket objstore.Bucket, owner ident.Incarnation) *Recovery {
	prefixes := map[string]string{manifestDir: manifestPrefix(owner), segmentDir: piecePrefix(owner)}
	return &Recovery{Repository: &Repository{files: &bucketFiles{bucket, prefixes}}, bucket: bucket}
}

func manifestPrefix(owner ident.Incarnation) string { return recoveryPrefix + owner.String() + "/" }

func piecePrefix(owner ident.Incarnation) string { return owner.String() + "/pieces/" }

// Write stores a recovery manifest and the data that it needs, and prunes old manifests. It takes no lock in the
// bucket, because the lock of a crashed broker would delay the next manifest. Instead it calls stillWriter before it
// writes the manifest and before each deletion. stillWriter must return an error if another broker may have taken over
// writing the manifests.
func (r *Recovery) Write(ctx context.Context, from Source, clock func() time.Time, stillWriter func(context.Context) error) (Created, error) {
	return r.Create(ctx, from, Config{
		Rate: recoveryRate, Keep: keptManifests, Clock: clock, recovery: true, purge: r.Purge, held: checkFunc(stillWriter),
		after: r.After, beforeFinal: r.BeforeFinal,
	})
}

// checkFunc implements lock with a function that returns an error if the caller has lost exclusive access.
type checkFunc func(context.Context) error

func (f checkFunc) check(ctx context.Context) error { return f(ctx) }

func (checkFunc) Close() error { return nil }

// Restore creates the data directory of a new cluster from a recovery manifest. Unless to.Download is set, the new
// cluster reads the original cluster's objects, and Restore writes a marker to the bucket that keeps the original
// cluster from deleting them.
func (r *Recovery) Restore(ctx context.Context, to Target) (Restored, error) {
	if !to.Download {
		to.inherit = r.bucket
	}
	return r.Repository.Restore(ctx, to)
}

// Recoverable describes the recovery manifests of one cluster.
type Recoverable struct {
	Owner ident.Incarnation
	// Manifests lists the manifests' names, oldest first. Stored is when the newest was written, by the object store's
	// clock.
	Manifests []string
	Stored    time.Time
}

// ListRecoverable returns the clusters that have recovery manifests in a bucket, the most recently active one first.
func ListRecoverable(ctx context.Context, bucket objstore.Bucket) (list []Recoverable, err error) {
	for o, err := range bucket.List(ctx, recoveryPrefix) {
		if err != nil {
			return nil, wrapBucketError(err)
		}
		owner, rest, ok := splitOwner(strings.TrimPrefix(o.Key, recoveryPrefix))
		name, isManifest := strings.CutSuffix(rest, manifestSuffix)
		if !ok || !isManifest {
			continue
		}
		if len(list) == 0 || list[len(list)-1].Owner != owner {
			list = append(list, Recoverable{Owner: owner})
		}
		last := &list[len(list)-1]
		last.Manifests, last.Stored = append(last.Manifests, name), o.Modified
	}
	slices.SortStableFunc(list, func(a, b Recoverable) int { return b.Stored.Compare(a.Stored) })
	return list, nil
}

// HasRecoveryData reports whether a bucket has a recovery manifest of an owner, or a piece for one.
func HasRecoveryData(ctx context.Context, bucket objstore.Bucket, owner ident.Incarnation) (bool, error) {
	for _, prefix := range []string{manifestPrefix(owner), piecePrefix(owner)} {
		for _, err := range bucket.List(ctx, prefix) {
			return err == nil, wrapBucketError(err)
		}
	}
	return false, nil
}

// ParseOwner parses the ID under which a cluster writes objects.
func ParseOwner(text string) (owner ident.Incarnation, err error) {
	b, err := hex.DecodeString(text)
	if copy(owner[:], b); err != nil || len(b) != len(owner) || owner.IsZero() {
		return ident.Incarnation{}, status.New(status.InvalidArgument, "an owner must be %d hexadecimal digits, got %.80q", 2*len(owner), text)
	}
	return owner, nil
}

// splitOwner splits a key of the form OWNER/REST.
func splitOwner(key string) (owner ident.Incarnation, rest string, ok bool) {
	first, rest, _ := strings.Cut(key, "/")
	owner, err := ParseOwner(first)
	return owner, rest, err == nil && first == owner.String()
}

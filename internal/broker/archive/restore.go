package archive

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/metadata/tiering"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/status"
)

// Target specifies the backup to restore and the data directory to create.
type Target struct {
	// FS and Path locate the data directory. It may exist, but must not contain a broker's data.
	FS   vfs.FS
	Path string
	// Backup is the name of the backup. Default: the newest.
	Backup string
	// Key decrypts the token hashes and the certificate authority. If it is nil they are not restored.
	Key *acl.BackupKey
	// Clock returns the current time. Default time.Now.
	Clock func() time.Time
	// Progress, if not nil, is called with the bytes restored so far and the total.
	Progress func(done, all uint64)

	// Download makes the restore of a recovery manifest copy the tiered segments too, so that the new cluster does not
	// depend on the original's objects.
	Download bool
	// Only, if not nil, is called for each topic and returns the topic to restore, possibly modified, or nil to
	// omit it. Such a copy is only for reading: it would issue the original's cursors and versions again.
	Only func(*catalog.Topic) *catalog.Topic

	// shared is the location from which the new cluster will read tiered segments. If it is empty, they are downloaded.
	shared string
	// inherit, if not nil, is the bucket at that location, in which the restore marks those segments as needed.
	inherit objstore.Bucket
}

// storeFiles lists the entries of a data directory in the order in which they are moved into place. The
// identity file is last, because a broker does not open a store without it.
var storeFiles = []string{"MANIFEST", "BALLAST", "RESERVE", "journal", "segments", "STORE"}

// stagingDir is the subdirectory in which the store is built.
const stagingDir = "restoring"

// Restored is the result of Restore.
type Restored struct {
	Summary
	// Later lists the settings that were relaxed and that the operator must set again: those that a single node
	// without a bucket cannot satisfy, and retention that would delete records as soon as the cluster starts.
	Later []Setting
	// AccessRestored is how much of the access configuration the new cluster has.
	AccessRestored Coverage
	// TieredBytes is the size of the segments that the new cluster reads from the bucket.
	TieredBytes uint64
	// Damaged lists the tiered segments that could not be downloaded, and which the new cluster cannot read either.
	Damaged []Problem
}

// Setting is the value of one setting of a topic.
type Setting struct{ Topic, Name, Value string }

const (
	// maxRestoreAttempts limits how many manifests a restore tries.
	maxRestoreAttempts = 20
	// A replica of a bucket may receive a recovery manifest before its pieces. A restore waits for them latePieceWaits times.
	latePieceWaits    = 3
	latePieceInterval = 2 * time.Second
)

// Restore creates the data directory of a new single-node cluster from a backup. Running it again resumes an
// interrupted restore. If no backup is named and data is pruned during the copy, it continues with the newest backup.
func (d *Repository) Restore(ctx context.Context, to Target) (Restored, error) {
	if storage.IsStandby(to.FS, to.Path) {
		return Restored{}, storage.StandbyError(to.Path)
	}
	if to.inherit != nil {
		to.shared = to.inherit.String()
	}
	for attempt, waits := 1, 0; ; attempt++ {
		done, err := d.restoreOnce(ctx, to)
		if !IsMissing(err) || done.Name == "" {
			return done, err
		}
		names, listErr := d.Names(ctx)
		switch {
		case listErr != nil:
			return done, listErr
		case to.Backup == "" && attempt < maxRestoreAttempts && len(names) > 0 && names[len(names)-1] > done.Name:
		case !slices.Contains(names, done.Name):
			return done, status.New(status.ConditionFailed,
				"%s was pruned from %v during the restore: restore the newest instead, which reuses the data copied so far", done.Name, d)
		case done.Bucket != "" && waits < latePieceWaits:
			waits++
			tasks.Pause(ctx, latePieceInterval)
		default:
			return done, err
		}
	}
}

func (d *Repository) restoreOnce(ctx context.Context, to Target) (Restored, error) {
	a, state, err := d.Load(ctx, to.Backup)
	if err != nil {
		return Restored{Summary: a}, err
	}
	r := &restoreJob{Repository: d, to: to, about: &a, state: state}
	return r.restore(ctx)
}

// restore turns the manifest's catalog into that of a new cluster, and creates its data directory.
func (r *restoreJob) restore(ctx context.Context) (Restored, error) {
	a, state, to := *r.about, r.state, r.to
	// A wrong key must fail before the data directory is touched.
	entries, coverage, err := a.accessEntries(to.Key)
	if err != nil {
		return Restored{Summary: a}, err
	}
	if to.Only != nil {
		entries = nil
		var topics []*catalog.Topic
		for t := range state.After(catalog.Name{}) {
			if t = to.Only(t); t != nil {
				topics = append(topics, t)
			}
		}
		state = state.Excerpt(topics)
	}
	if to.Clock == nil {
		to.Clock = time.Now
	}
	now := ident.TimestampOf(to.Clock())
	if r.mirror != nil {
		state.DeferSettings()
	}
	expiry := now
	if r.takeover.KeepRetention {
		expiry = 0
	}
	later, err := relaxSettings(state, expiry, a.Bucket != "" && !r.takeover.Drill)
	if err == nil && to.Only == nil {
		err = state.SkipIssuedIDs(catalog.Restore{Taken: ident.TimestampOf(a.Began), Now: now, Random: ident.NewIncarnation(), Lossless: r.takeover.Lossless})
	}
	if err != nil {
		return Restored{Summary: a}, err
	}
	r.to, r.state, r.access = to, state, entries
	err = r.run(ctx)
	return Restored{a, later, coverage, r.tieredBytes, r.damaged}, WrapOSError("restore to "+to.Path, err)
}

// relaxSettings removes from state the topic settings that a single node cannot satisfy, retention limits
// that would delete records immediately, and the local limits unless the new cluster is known to have a bucket. It
// returns the removed settings.
func relaxSettings(state *catalog.State, now ident.Timestamp, hasBucket bool) (later []Setting, err error) {
	for _, t := range slices.Collect(state.After(catalog.Name{})) {
		s, own := t.Settings, t.Settings.Values()
		without := func(name string) {
			if !t.Name.IsInternal() || name == "retention-age" { // brokers manage the replicas of internal topics
				later = append(later, Setting{t.Name.Short(), name, own[name]})
			}
		}
		if s.Replicas > 1 {
			s.Replicas = 0
			without("replicas")
		}
		if s.SpreadMin > 0 && !s.SpreadSoft {
			s.SpreadSoft = true
			without("spread-mode")
		}
		if expired(t, now) {
			s.RetentionAge = 0
			without("retention-age")
		}
		if !hasBucket && s.LocalAge != 0 {
			s.LocalAge = 0
			without("local-age")
		}
		if !hasBucket && s.LocalBytes != 0 {
			s.LocalBytes = 0
			without("local-bytes")
		}
		if s == t.Settings {
			continue
		}
		if _, err := state.Apply(catalog.AlterTopic{Topic: t.ID, Version: t.Version, Token: ident.NewIncarnation(), Settings: s}); err != nil {
			return nil, err
		}
	}
	return later, nil
}

// expired reports whether age-based retention would immediately delete part of t.
func expired(t *catalog.Topic, now ident.Timestamp) bool {
	return t.Settings.RetentionAge > 0 && slices.ContainsFunc(t.Ranges, func(r *catalog.Range) bool {
		return len(r.Segments) > 0 && now.Sub(r.Segments[0].LastTime) > t.Settings.RetentionAge
	})
}

// restoreJob copies one manifest into a data directory.
type restoreJob struct {
	*Repository
	to     Target
	about  *Summary
	state  *catalog.State
	access []acl.Entry
	// mirror is set if the directory is a standby's, and takeover if that is being promoted.
	mirror   *Mirror
	takeover Takeover
	all      uint64
	// tieredBytes is the size of the segments that planDownloads left in the bucket.
	tieredBytes uint64

	mu sync.Mutex // guards the fields below, and the calls of Target.Progress, while segments are copied
	// inBucket holds the segments that the new cluster has no replica of.
	inBucket map[ident.SegmentID]bool
	damaged  []Problem
	done     uint64
}

func (r *restoreJob) path(elem ...string) string {
	return r.to.FS.PathJoin(append([]string{r.to.Path}, elem...)...)
}

func (r *restoreJob) run(ctx context.Context) error {
	if there, err := r.reserve(); err != nil || there {
		return err
	}
	r.planDownloads()
	store, err := r.openStore()
	if err != nil {
		return err
	}
	// The store's identity becomes the new cluster's owner ID. It is random and survives an interruption, so a resumed
	// restore rewrites the same markers in the bucket and leaves no stale ones.
	heir := ident.Incarnation(store.Identity())
	err = deleteExcept(store, r.wanted()) // left by an interrupted attempt
	if err == nil && r.to.inherit != nil {
		err = r.markInherited(ctx, heir)
	}
	if err == nil {
		err = r.fill(ctx, store)
	}
	if err == nil {
		err = r.settle(store, func(segmentRef) bool { return true }, nil)
	}
	if err == nil && r.mirror != nil {
		err = store.Wipe(ctx)
	}
	if err == nil {
		err = r.writeCatalog(store, heir)
	}
	if err = errors.Join(err, store.Close()); err != nil {
		return err
	}
	return r.publish()
}

func (r *restoreJob) openStore() (*storage.Store, error) {
	if r.mirror != nil {
		return r.mirror.openStore()
	}
	return storage.Open(r.to.FS, r.path(stagingDir), storage.Config{VerifyBytes: -1})
}

// planDownloads decides which tiered segments stay in the bucket. The segments that a new leader reads to recover the
// producer state are always downloaded, because writes must not depend on the bucket.
func (r *restoreJob) planDownloads() {
	r.inBucket = map[ident.SegmentID]bool{}
	needed := map[ident.SegmentID]bool{}
	for t := range r.state.After(catalog.Name{}) {
		maps.Copy(needed, tiering.RecoverySegments(t))
	}
	for g := range allSegments(r.state) {
		if r.about.stored(g.SealedSegment).tiered && !needed[g.ID] && r.to.shared != "" {
			r.inBucket[g.ID] = true
			r.tieredBytes += g.Bytes
		} else {
			r.all += g.Bytes
		}
	}
}

// markInherited protects the segments that the restored cluster keeps reading from the bucket. It writes a marker for
// each cluster that owns such segments, so that an owner that is still running does not delete them.
func (r *restoreJob) markInherited(ctx context.Context, heir ident.Incarnation) error {
	marked := map[ident.Incarnation]bool{}
	for g := range allSegments(r.state) {
		if !r.inBucket[g.ID] || marked[g.Object.Owner] {
			continue
		}
		marked[g.Object.Owner] = true
		if err := r.to.inherit.Put(ctx, tiering.HeirKey(g.Object.Owner, heir), strings.NewReader(heir.String())); err != nil {
			return wrapBucketError(err)
		}
	}
	return nil
}

func (r *restoreJob) writeCatalog(store *storage.Store, heir ident.Incarnation) error {
	owner := catalog.Owner{Store: store.Identity(), Process: ident.NewIncarnation()}
	state := r.state.MovedWith(owner, func(id ident.SegmentID) bool { return r.inBucket[id] })
	if r.mirror != nil {
		state.AwaitNodes()
	}
	if len(r.inBucket) > 0 {
		// The location may differ from the manifest's, if the bucket is a replica of the original's.
		record := catalog.Bucket{Location: r.to.shared, Owner: heir, Token: ident.NewIncarnation()}
		if _, err := state.Apply(catalog.PutBucket{Bucket: record, Before: state.Bucket().Token}); err != nil {
			return err
		}
	}
	if r.takeover.Drill {
		r.access = append(r.access, acl.Entry(catalog.DrillOf([]string{r.takeover.Source, r.state.Bucket().Location})))
	} else { // a cluster may adopt and then delete the objects of its predecessors
		state.NotePredecessors(r.state)
	}
	if err := putAccess(state, r.access); err != nil {
		return err
	}
	return controlplane.Bootstrap(store, r.to.Clock, state)
}

// reserve prepares the data directory. If an earlier attempt was interrupted after copying everything, reserve
// completes it and returns true. Until the restore finishes, the directory has a segments subdirectory but no
// identity file. A broker refuses to open that, and so cannot start an empty cluster beside the partial
// restore.
func (r *restoreJob) reserve() (whole bool, err error) {
	names, err := r.to.FS.List(r.to.Path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	has := func(name string) bool { return slices.Contains(names, name) }
	if has("MANIFEST") && (has(stagingDir) || r.mirror != nil) {
		return true, r.publish()
	}
	segments, err := r.to.FS.List(r.path("segments"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	if has("STORE") || has("MANIFEST") || has("journal") || len(segments) > 0 {
		return false, errHasData(r.to.Path)
	}
	if err := makeDir(r.to.FS, r.to.Path); err != nil { // created separately, because makeDir does not make parents private
		return false, err
	}
	return false, makeDir(r.to.FS, r.path("segments"))
}

func errHasData(path string) error {
	return status.New(status.InvalidArgument, "%s already contains the data of a broker and was not changed: choose a new or empty directory", path)
}

// publish moves the restored files from the staging subdirectory into the data directory.
func (r *restoreJob) publish() error {
	for _, name := range storeFiles {
		from := r.path(stagingDir, name)
		if _, err := r.to.FS.Stat(from); errors.Is(err, fs.ErrNotExist) {
			continue // already moved by an interrupted attempt
		}
		if name == "segments" {
			if err := ignoreMissing(r.to.FS.Remove(r.path(name))); err != nil {
				return err
			}
		}
		if err := r.to.FS.Rename(from, r.path(name)); err != nil {
			return err
		}
		if err := syncDir(r.to.FS, r.to.Path); err != nil {
			return err
		}
	}
	if err := r.to.FS.RemoveAll(r.path(stagingDir)); err != nil {
		return err
	}
	return syncDir(r.to.FS, r.to.Path)
}

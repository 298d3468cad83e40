// Package standby keeps a data directory current from a cluster's recovery manifests or backups, and promotes it to a new
// cluster. It chooses the manifests and decides whether a promotion may proceed; archive.Mirror copies the data.
//
// Once the first copy is complete, the directory can be promoted at any instant and without its source. Only a promotion that is
// not a drill writes to the source.
package standby

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

const (
	// progressInterval is how often a long copy reports its progress, and logInterval how often an unchanged state is logged.
	progressInterval = 5 * time.Second
	logInterval      = time.Minute
	// scrubInterval is the pause between two verifications of the copy, and scrubRate their limit in bytes per second.
	scrubInterval = 24 * time.Hour
	scrubRate     = 64 << 20
	// spareFile reserves the space in which a promotion stores its state if the disk is full.
	spareFile  = "spare"
	spareBytes = 256 << 10
)

// Config describes a standby.
type Config struct {
	// FS and Dir locate the data directory.
	FS     vfs.FS
	Dir    string
	Source Source
	// Key, if not nil, must decrypt the secrets of each manifest. It is never stored.
	Key *acl.BackupKey
	// ShareBucket leaves tiered segments in the bucket, and Partial follows partial manifests too. Promote uses the follower's values.
	ShareBucket, Partial bool
	// Clock returns the current time. Default time.Now.
	Clock func() time.Time
	// Log may be nil.
	Log *slog.Logger
}

// Follower owns the directory of a standby. Only Status and the metrics may be used concurrently with its other methods.
type Follower struct {
	cfg     Config
	mirror  *archive.Mirror
	started time.Time

	state Status
	// saved is the content of the state's file, and published is the copy of state for other goroutines.
	saved     []byte
	published atomic.Pointer[Status]

	// current names the manifest that this process has last copied.
	current string
	// unusable holds the reasons for skipping some of the source's manifests.
	unusable map[string]error
	// unrelated holds the other owners in the bucket that are known not to be the primary.
	unrelated map[ident.Incarnation]bool
	// reported is when the current copy last reported its progress. It is zero until the size of the copy is known.
	reported time.Time
	// onProgress, if not nil, is called whenever data arrives.
	onProgress func()

	// foundDamage is set by a scrub, and cleared by the next round.
	foundDamage atomic.Bool

	downloaded, pending, failures atomic.Uint64
	close                         func() error
}

// Follow locks the directory of a standby, which it creates if necessary. It does not contact the source.
func Follow(ctx context.Context, cfg Config) (*Follower, error) {
	f, err := open(ctx, cfg)
	if err != nil {
		return nil, err
	}
	if err := f.prepare(); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func open(ctx context.Context, cfg Config) (_ *Follower, err error) {
	if cfg.Clock == nil {
		cfg.Clock = time.Now
	}
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	f := &Follower{cfg: cfg, started: cfg.Clock(), unusable: map[string]error{}, unrelated: map[ident.Incarnation]bool{}}
	if cfg.Source.Bucket != nil {
		f.cfg.Source.Bucket = meteredBucket{cfg.Source.Bucket, &f.downloaded}
	}
	f.mirror, err = archive.OpenMirror(ctx, archive.Target{FS: cfg.FS, Path: cfg.Dir, Key: cfg.Key, Clock: cfg.Clock, Progress: f.progress})
	if err != nil {
		return nil, err
	}
	f.close = sync.OnceValue(f.mirror.Close)
	if f.state, err = ReadStatus(cfg.FS, cfg.Dir); errors.Is(err, fs.ErrNotExist) {
		f.state = Status{Version: statusVersion, Phase: Following}
	} else if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	if f.state.Phase == Following || f.state.Phase == Claiming {
		f.noteManifest()
		f.locateDamage(ctx)
	}
	return f, nil
}

// locateDamage repeats the scrub of an earlier process that could not repair what it found, so that the next round can.
func (f *Follower) locateDamage(ctx context.Context) {
	if !f.state.Damaged {
		return
	}
	if scrub, err := f.mirror.Scrubber(); err == nil {
		_ = scrub(ctx, 0, f.noteDamage)
	}
}

func (f *Follower) prepare() error {
	switch s := &f.state; {
	case s.Phase == Promoted:
		return status.New(status.InvalidArgument, "%s has been promoted: run `quire serve` on it, or follow into an empty directory", f.cfg.Dir)
	case s.Phase != Following:
		return status.New(status.InvalidArgument, "the promotion of %s was interrupted: run `quire standby promote` again", f.cfg.Dir)
	case s.Manifest == "":
		f.rememberSource()
	case s.ShareBucket != f.cfg.ShareBucket:
		return status.New(status.InvalidArgument, "%s was copied with --share-bucket=%t: keep that, or follow into an empty directory", f.cfg.Dir, s.ShareBucket)
	}
	f.share()
	if err := f.save(); err != nil {
		return err
	}
	return f.mirror.WriteFile(spareFile, make([]byte, spareBytes))
}

// rememberSource records the follower's options for the promotion. Once a manifest is stored, they must have worked first.
func (f *Follower) rememberSource() {
	s, c := &f.state, &f.cfg
	s.Source, s.Settings = c.Source.String(), c.Source.Settings
	s.ShareBucket, s.Partial = c.ShareBucket, c.Partial
}

func (f *Follower) share() {
	if f.state.ShareBucket {
		f.mirror.Share(f.state.Source)
	}
}

// noteManifest updates the state from the stored manifest.
func (f *Follower) noteManifest() {
	a, _ := f.mirror.Stored()
	if a == nil {
		return
	}
	s := &f.state
	if s.Manifest != a.Name {
		s.RecoveryPoint = a.Began
	}
	s.Manifest, s.Stale, s.Final = a.Name, a.Stale, a.Final
}

// save publishes the state, and stores it if it has changed.
func (f *Follower) save() error {
	f.state.PendingBytes = f.pending.Load()
	s := f.state
	f.published.Store(&s)
	data, err := json.Marshal(s)
	if err != nil || bytes.Equal(data, f.saved) {
		return err
	}
	f.saved = nil // a failed write may take effect
	if err = f.mirror.WriteFile(storage.StandbyFile, bytes.Clone(data)); err == nil {
		f.saved = data
	}
	return err
}

// progress implements archive.Target.Progress. Its calls are serialized, and the round waits for them.
func (f *Follower) progress(done, all uint64) {
	before := f.pending.Swap(all - done)
	if f.onProgress != nil {
		f.onProgress()
	}
	if f.reported.IsZero() {
		f.reported = time.Now()
	} else if f.cfg.Source.Bucket == nil {
		f.downloaded.Add(before - (all - done))
	}
	if time.Since(f.reported) >= progressInterval {
		f.reported = time.Now()
		f.cfg.Log.Info("copying", "percent", 100*done/all, "pending_bytes", all-done)
		_ = f.save() // the round saves again, and returns that error
	}
}

// Status returns the state as of the last round or report of progress.
func (f *Follower) Status() Status { return *f.published.Load() }

// Run starts a round in every interval, and verifies the copy in the background. It returns nil when ctx ends, or the first error
// that is not transient.
func (f *Follower) Run(ctx context.Context, interval time.Duration) error {
	var scrubbing sync.WaitGroup
	defer scrubbing.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if scrub, err := f.mirror.Scrubber(); err == nil { // otherwise the first round fails
		scrubbing.Go(func() {
			for ; ctx.Err() == nil; tasks.Pause(ctx, scrubInterval) {
				_ = scrub(ctx, scrubRate, f.noteDamage)
			}
		})
	}
	return f.runRounds(ctx, interval)
}

func (f *Follower) noteDamage(err error) {
	f.cfg.Log.Error("the copy has a damaged segment, which will be downloaded again", "err", err)
	f.foundDamage.Store(true)
}

func (f *Follower) runRounds(ctx context.Context, interval time.Duration) error {
	var logged time.Time
	for failing := false; ; {
		began := time.Now()
		err := f.Round(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && !IsTransient(err):
			return err
		case failing == (err != nil) && time.Since(logged) < logInterval:
		case err != nil:
			f.cfg.Log.Warn("cannot catch up; retrying", "err", err)
			logged, failing = time.Now(), true
		default:
			f.cfg.Log.Info("following", "manifest", f.state.Manifest, "lag", f.lag().Round(time.Millisecond), "downloaded_bytes", f.downloaded.Load())
			logged, failing = time.Now(), false
		}
		tasks.Pause(ctx, interval-time.Since(began))
	}
}

// IsTransient reports whether a later round may succeed without a change to the standby.
func IsTransient(err error) bool {
	return archive.IsBucketError(err) || status.CodeOf(err) == status.Unavailable
}

// IsDamage reports whether err is damage to the standby's directory that a download does not repair.
func IsDamage(err error) bool { return errors.As(err, new(*storage.CorruptError)) }

// Round brings the directory to the source's newest manifest. If that one is unusable, it gets as close as it can, and returns why.
func (f *Follower) Round(ctx context.Context) error {
	if f.foundDamage.Swap(false) {
		f.current, f.state.Damaged = "", true
	}
	from, err := f.list(ctx)
	if err == nil {
		err = f.catchUp(ctx, from)
	}
	if err == nil {
		err = f.checkStillPrimary(ctx, from)
	}
	if f.current != "" {
		f.rememberSource()
	}
	f.state.Damaged = f.state.Damaged || IsDamage(err)
	if f.state.Error = ""; err != nil && ctx.Err() == nil {
		f.failures.Add(1)
		f.state.Error = err.Error()
	}
	return cmp.Or(err, f.save())
}

// Close releases the directory. It may be called more than once.
func (f *Follower) Close() error { return f.close() }

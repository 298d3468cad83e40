package archive

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/status"
)

// Mirror is a restore that can move on to newer manifests before it finishes. It is not safe for concurrent use.
//
// It keeps its current manifest in a small repository inside the data directory. At every instant, each segment of that manifest
// is either a prefix of a segment in the staged store, or a file in that repository. Finish is a restore from that repository, so it
// needs no source and normally copies nothing.
type Mirror struct {
	to    Target
	dir   *directory
	local *Repository
	lock  lock
	store *storage.Store // nil until it is needed

	// about and state are the stored manifest, or nil. held has its segments.
	about *Summary
	state *catalog.State
	held  segmentSet
	// ahead has the segments of the newest manifest that Advance has tried, which is named aheadName.
	ahead     segmentSet
	aheadName string
	finishing bool
}

// Takeover holds the options of Mirror.Finish.
type Takeover struct {
	// Manifest is the name of the stored manifest.
	Manifest string
	// Drill creates a cluster that has no claim to the original's objects, and cannot write to its bucket or to Source, which
	// is the location that the standby has followed.
	Drill  bool
	Source string
	// Lossless is set if the primary is known to write nothing after the manifest. That it is final does not prove it, since writes can resume.
	Lossless bool
	// KeepRetention keeps retention by age, even if it deletes records as soon as the cluster starts.
	KeepRetention bool
}

// OpenMirror locks the data directory of a standby, which it creates if necessary. It ignores to.Backup and to.Download.
func OpenMirror(ctx context.Context, to Target) (_ *Mirror, err error) {
	m := &Mirror{to: to, dir: &directory{to.FS, to.FS.PathJoin(to.Path, storage.StandbyDir)}}
	m.local = &Repository{files: m.dir}
	defer func() { err = WrapOSError("open the standby in "+to.Path, err) }()
	if _, err := to.FS.Stat(m.dir.locate(storage.StandbyFile)); err != nil {
		if whole, err := (&restoreJob{to: to}).reserve(); err != nil {
			return nil, err
		} else if whole {
			return nil, errHasData(to.Path)
		}
	}
	if m.lock, err = m.dir.acquire(ctx, "", nil); errors.As(err, new(lockedError)) {
		return nil, status.New(status.DataLocked, "%s is in use by another `quire standby` command, which must be stopped first: %w", to.Path, err)
	} else if err != nil {
		return nil, err
	}
	if err := m.load(ctx); err != nil {
		return nil, errors.Join(err, m.Close())
	}
	return m, nil
}

func (m *Mirror) load(ctx context.Context) error {
	for _, dir := range []string{manifestDir, segmentDir, ""} {
		// A killed process may have left a rename only in the page cache.
		if err := errors.Join(makeDir(m.to.FS, m.dir.locate(dir)), m.dir.sync(dir)); err != nil {
			return err
		}
	}
	names, err := m.local.names(ctx)
	if err != nil || len(names) == 0 {
		return err
	}
	a, state, err := m.local.load(ctx, names[len(names)-1])
	if err == nil {
		m.about, m.state, m.held = &a, state, m.job(m.local, &a, state).wanted()
	}
	return err
}

// Share leaves tiered segments in the bucket at location, unless that is empty. A directory must always share, or never.
func (m *Mirror) Share(location string) { m.to.shared = location }

// WriteFile atomically replaces a file of the caller in storage.StandbyDir.
func (m *Mirror) WriteFile(name string, data []byte) error {
	return WrapOSError("write "+m.dir.locate(name), m.dir.writeFile(context.Background(), "", name, data))
}

// Stored returns the manifest that Finish would restore, or nil. The caller must not modify it.
func (m *Mirror) Stored() (*Summary, *catalog.State) { return m.about, m.state }

func (m *Mirror) job(from *Repository, a *Summary, state *catalog.State) *restoreJob {
	r := &restoreJob{Repository: from, to: m.to, about: a, state: state, mirror: m}
	r.planDownloads()
	return r
}

func (m *Mirror) openStore() (_ *storage.Store, err error) {
	if m.store != nil && m.store.Err() != nil {
		_, m.store = m.store.Close(), nil // the operation that failed has returned this error
	}
	if m.store == nil {
		// Batches bypass the journal, so that wiping it after each deletion costs little.
		m.store, err = storage.Open(m.to.FS, StagedStore(m.to.FS, m.to.Path), storage.Config{VerifyBytes: -1, DirectBytes: 1})
	}
	return m.store, err
}

// SameCluster reports whether two manifests are of one cluster, which may have grown from a single node in between.
func (a *Summary) SameCluster(b *Summary) bool {
	if a.Cluster != "" && b.Cluster != "" {
		return a.Cluster == b.Cluster
	}
	return slices.ContainsFunc(a.Stores, func(s string) bool { return slices.Contains(b.Stores, s) })
}

// CheckKey returns an error if the mirror has a backup key that does not decrypt a manifest's secrets.
func (m *Mirror) CheckKey(a *Summary) error {
	_, _, err := a.accessEntries(m.to.Key)
	return err
}

// Advance copies the data of a newer manifest of the same cluster, stores the manifest, and removes the data that it does not
// need. If the copy fails, the next one continues it.
func (m *Mirror) Advance(ctx context.Context, from *Repository, a *Summary, state *catalog.State) (err error) {
	defer func() { err = WrapOSError("copy to "+m.to.Path, err) }()
	if t := m.contradicted(a, state); t != nil {
		return status.New(status.ConditionFailed,
			"manifest %s in %v lacks records of topic %s that the standby has, so the primary was rolled back or has lost data: "+
				"promote this directory to keep them, or follow into an empty one", a.Name, from, t.Name.Short())
	}
	store, err := m.openStore()
	if err != nil {
		return err
	}
	r := m.job(from, a, state)
	wanted := r.wanted()
	if a.Name >= m.aheadName {
		m.ahead, m.aheadName = wanted, a.Name
	}
	if err := deleteExcept(store, m.held, m.ahead, wanted); err != nil {
		return err
	}
	if err := r.fill(ctx, store); err != nil {
		return err
	}
	if err := m.local.save(ctx, a, state); err != nil {
		return err
	}
	m.about, m.state, m.held = a, state, wanted
	if err := m.repair(ctx, r); err != nil {
		return err
	}
	// The last segment of an active range may still be open on the primary. A count of lost records would not survive a crash.
	complete := func(g segmentRef) bool {
		return (g.in.Sealed() || g.ID != g.in.Segments[len(g.in.Segments)-1].ID) && a.stored(g.SealedSegment).lost == 0
	}
	if err := r.settle(store, complete, m.ahead); err != nil {
		return err
	}
	if err := m.removeFilesExcept(ctx, a.Name+manifestSuffix); err != nil {
		return err
	}
	return store.Wipe(context.WithoutCancel(ctx)) // ctx limits the wait for the source
}

// contradicted returns a topic of which a newer manifest lacks synced records of the stored one, or nil.
func (m *Mirror) contradicted(a *Summary, now *catalog.State) *catalog.Topic {
	if m.state == nil {
		return nil
	}
	for _, l := range a.Lost {
		if old, ok := m.held[l.Segment]; ok && !mayLoseTail(old.topic) && l.End < m.about.stored(old.SealedSegment).End {
			return old.topic
		}
	}
	ends := map[ident.SegmentID]ident.Offset{}
	if t := findRolledBack(m.state, now, ends); t != nil {
		return t
	}
	for old := range allSegments(m.state) {
		if ends[old.ID] == 0 {
			continue
		}
		t, _ := now.TopicOf(old.in.ID)
		r, _ := t.Range(old.in.ID)
		i := r.SegmentsBefore(old.End - 1)
		if i == len(r.Segments) { // a manifest's open segments are empty
			return t
		}
		if g := &r.Segments[i]; g.ID == old.ID && g.End == old.End && g.Digest != old.Digest {
			return t
		}
	}
	return nil
}

// forbidsChange reports whether the stored manifest has synced records in a segment, which no other may replace. m may be nil.
func (m *Mirror) forbidsChange(g segmentRef) bool {
	if m == nil || m.finishing {
		return false
	}
	old, ok := m.held[g.ID]
	return ok && !mayLoseTail(old.topic) && !mayLoseTail(g.topic)
}

// setAside copies the stored manifest's part of a segment to the local repository, so that the segment can be deleted and copied
// again. If the segment lacks that part, an earlier call has saved it. m may be nil.
func (m *Mirror) setAside(seg *storage.Segment) error {
	if m == nil || m.held[seg.ID()].SealedSegment == nil {
		return nil
	}
	ref := m.held[seg.ID()]
	g := m.about.stored(ref.SealedSegment)
	if has, err := hasPrefix(seg, ref, g); err != nil || !has {
		return err
	}
	return m.dir.replace(segmentDir, segmentName(g.ID), func(w io.Writer) error {
		for b, err := range seg.Scan(g.Base, g.End) {
			if err == nil {
				_, err = w.Write(bytes.Clone(b)) // a vfs.File may modify its argument
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// removeFilesExcept empties the local repository, except for one file.
func (m *Mirror) removeFilesExcept(ctx context.Context, keep string) error {
	for _, dir := range []string{manifestDir, segmentDir} {
		names, err := m.dir.list(ctx, dir)
		for _, name := range names {
			if name != keep {
				err = errors.Join(err, m.dir.remove(ctx, dir, name), m.dir.sync(dir))
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// MarkInherited keeps the original cluster from deleting the shared segments of the stored manifest.
func (m *Mirror) MarkInherited(ctx context.Context, bucket objstore.Bucket) error {
	store, err := m.openStore()
	if err != nil {
		return err
	}
	r := m.job(m.local, m.about, m.state)
	r.to.inherit = bucket
	return r.markInherited(ctx, ident.Incarnation(store.Identity()))
}

// Recover opens the staged store, which replays its journal after a crash. It must not follow Finish, even in another process.
func (m *Mirror) Recover() error {
	_, err := m.openStore()
	return err
}

// Finish turns the directory into that of a new cluster. If it is interrupted, it must be repeated, and Advance must not be called.
func (m *Mirror) Finish(ctx context.Context, t Takeover) (Restored, error) {
	a, state, err := m.local.load(ctx, t.Manifest)
	if err != nil {
		return Restored{}, err
	}
	m.about, m.held, m.finishing = &a, m.job(m.local, &a, state).wanted(), true
	r := &restoreJob{Repository: m.local, to: m.to, about: &a, state: state, mirror: m, takeover: t}
	r.to.Progress = nil
	return r.restore(ctx)
}

// Discard removes the stored manifest after Finish, because erasures in the new cluster would not reach it.
func (m *Mirror) Discard(ctx context.Context) error {
	return WrapOSError("clean up "+m.dir.path, m.removeFilesExcept(ctx, ""))
}

// Close releases the directory.
func (m *Mirror) Close() (err error) {
	if m.store != nil {
		err = m.store.Close()
	}
	return errors.Join(err, m.lock.Close())
}

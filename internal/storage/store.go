package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/syserr"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/status"
)

// Store is an open data directory. Create one with [Open] and release it with [Store.Close].
type Store struct {
	fs   vfs.FS
	dir  string
	cfg  Config
	id   ident.StoreID
	lock io.Closer
	// segDir is the segment directory. It stays open so that it can be synced even when the process has run out
	// of file descriptors.
	segDir             vfs.File
	dirSyncs           dirSyncs
	recovery           Recovery
	written            atomic.Uint64 // sequence number of the next journal write; see Written
	syncedAppendRounds atomic.Uint64
	commits            savedCommits
	wipes              wipeState

	queue   queue
	handles *handleCache
	tail    *tailCache
	behind  writeBehind
	// largeReads is a semaphore that limits concurrent reads of large batches from files, to about as many
	// bytes as the tail cache holds. Readers cannot reserve the memory in advance, because they learn the size
	// of a batch only by reading it.
	largeReads  chan struct{}
	space       *spaceMonitor
	ballast     *ballast
	reserve     *reserveFile
	files       *journalFiles
	writer      *writer
	checkpoints *checkpointer
	remover     *remover
	intervals   *intervalSyncer
	background  sync.WaitGroup
	// backgroundIO holds the large writes and interval syncs that are using the disk.
	backgroundIO pendingSet

	manifestMu sync.Mutex
	// lastCheckpoint is the checkpoint recorded in the current manifest. It is guarded by manifestMu.
	lastCheckpoint checkpointRequest

	// damages counts the segments found to be corrupt.
	damages atomic.Uint64

	mu           sync.RWMutex
	segments     map[ident.SegmentID]*Segment
	nextInstance uint64
	lastCreated  CreationMark
	// creating has a channel for each creation in progress, which is closed when it ends.
	creating map[ident.SegmentID]chan struct{}

	closeOnce      func() error
	closeRequested chan struct{}
	writerEnded    chan struct{}

	// broken is set after a fatal write or sync error. No further syncs are attempted.
	broken   atomic.Bool
	failOnce sync.Once
	failed   chan struct{}
	err      error
}

// Open opens the data directory dir, creating it if necessary, and recovers from any crash: it replays the
// journal, keeps every acknowledged batch and discards torn writes.
//
// If data that was known to be durable is corrupt, Open returns a data_corrupt error with the file and
// position, and leaves the damage for [Doctor]. If the directory is already open, it returns data_locked.
func Open(under vfs.FS, dir string, cfg Config) (*Store, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	fsys := &dataFS{FS: under}
	lock, err := lockDir(fsys, dir)
	if err != nil {
		return nil, err
	}
	if fsys.files&0o004 != 0 {
		cfg.Log.Warn("data directory is world-readable; restrict it with chmod -R go=", "dir", dir)
	}
	s := &Store{
		fs: fsys, dir: dir, cfg: cfg, lock: lock,
		queue:          queue{limit: cfg.QueueBytes, exempt: int64(cfg.RoundBytes), held: map[*Segment][]op{}, wake: make(chan struct{}, 1)},
		dirSyncs:       dirSyncs{mu: make(chanMutex, 1)},
		tail:           &tailCache{limit: cfg.TailCacheBytes},
		largeReads:     make(chan struct{}, max(cfg.TailCacheBytes/batch.MaxSize, 2)),
		segments:       map[ident.SegmentID]*Segment{},
		closeRequested: make(chan struct{}), writerEnded: make(chan struct{}), failed: make(chan struct{}),
	}
	s.remover = newRemover(s)
	s.intervals = newIntervalSyncer(s)
	s.behind.s, s.behind.rescueMu = s, make(chanMutex, 1)
	s.wipes.init()
	s.files = newJournalFiles(fsys, dir, &cfg, s.remover)
	s.handles = newHandleCache(s, cfg.OpenFiles, cfg.FileLimit)
	s.ballast = newBallast(fsys, s.path(ballastFile), cfg.MinFreeBytes, cfg.BallastReserve)
	s.reserve = newReserveFile(fsys, s.path(reserveName), cfg.MinFreeBytes, s.ballast)
	s.space = newSpaceMonitor(s)
	s.closeOnce = sync.OnceValue(s.close)
	if err := s.open(); err != nil {
		if s.segDir != nil {
			_ = s.segDir.Close()
		}
		_ = s.files.close()
		_ = s.handles.close()
		_ = lock.Close()
		return nil, openError(dir, err)
	}
	go func() {
		defer close(s.writerEnded)
		s.writer.run()
	}()
	go s.checkpoints.run()
	go s.remover.run()
	return s, nil
}

// MakeDir durably creates a directory and any missing parents.
func MakeDir(fsys vfs.FS, dir string, mode fs.FileMode) error {
	switch info, err := fsys.Stat(dir); {
	case err == nil && !info.IsDir():
		return errors.New("the path exists and is not a directory")
	case !errors.Is(err, os.ErrNotExist):
		return err
	}
	parent := fsys.PathDir(dir)
	if parent != dir {
		if err := MakeDir(fsys, parent, 0o755); err != nil {
			return err
		}
	}
	if err := fsys.MkdirAll(dir, mode); err != nil {
		return err
	}
	_, err := syncParent(fsys, parent)
	return err
}

// syncAncestors syncs the parent directories of dir, which an interrupted earlier attempt may have created.
func syncAncestors(fsys vfs.FS, dir string) error {
	parent := fsys.PathDir(dir)
	if parent == dir {
		return nil
	}
	if synced, err := syncParent(fsys, parent); err != nil || !synced {
		return err
	}
	return syncAncestors(fsys, parent)
}

// syncParent syncs an ancestor of the data directory. It returns false and no error if the broker lacks
// permission to read that directory, which means that the broker created neither it nor any directory above it.
// If the broker created a subdirectory there, only that subdirectory can be synced, and whether that makes its
// entry durable depends on the file system.
func syncParent(fsys vfs.FS, dir string) (synced bool, err error) {
	err = syncDir(fsys, dir)
	if errors.Is(err, fs.ErrPermission) {
		return false, nil
	}
	return err == nil, err
}

// openError maps an operating system error to a user-facing status code.
func openError(dir string, err error) error {
	switch {
	case status.CodeOf(err) != status.Internal:
		return err
	case errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.EROFS):
		return status.New(status.DataReadOnly, "the data directory %s cannot be written: %w", dir, err)
	case syserr.IsNoSpace(err):
		return status.New(status.DiskFull, "open %s: %w", dir, err)
	case syserr.IsExhausted(err):
		return status.New(status.LimitReached, "open %s: the process is out of file descriptors or memory: %w", dir, err)
	}
	return fmt.Errorf("open %s: %w", dir, err)
}

// open reads or creates the store's files and runs recovery.
func (s *Store) open() error {
	s.ballast.detect()
	s.reserve.detect()
	// A killed process may have left directory entries only in the page cache. Make them durable before relying
	// on them.
	if err := syncDir(s.fs, s.dir); err != nil {
		return err
	}
	if err := s.loadIdentity(); err != nil {
		return err
	}
	names, err := s.journalNames()
	if err != nil {
		return err
	}
	r := &recoverer{s: s}
	next, err := r.run(names)
	if err != nil {
		return err
	}
	s.lastCheckpoint = checkpointRequest{through: next.generation - 1, seq: next.seq}
	s.writer = newWriter(s, s.files, next.generation-1, next.seq)
	s.written.Store(next.seq)
	s.checkpoints = newCheckpointer(s, s.files)
	if s.segDir, err = s.fs.OpenDir(s.path(segmentDir)); err != nil {
		return err
	}
	if _, err := s.ballast.resize(s.files.capacity()); err != nil {
		s.cfg.Log.Warn("cannot reserve disk space", "err", err)
	}
	s.space.measure() // later measurements are skipped while space is being reserved
	s.space.invalidate()
	return nil
}

// findStoreData returns the name of a store file or directory other than STORE, and reports whether any exists.
func (s *Store) findStoreData() (name string, is bool) {
	for _, name := range []string{manifestFile, journalDir, segmentDir} {
		if _, err := s.fs.Stat(s.path(name)); err == nil {
			return name, true
		}
	}
	return "", false
}

// loadIdentity reads the store's ID. In a directory that has no store files, it creates a new ID and an empty
// manifest.
func (s *Store) loadIdentity() error {
	id, err := readStoreID(s.fs, s.dir)
	if errors.Is(err, os.ErrNotExist) {
		if IsStandby(s.fs, s.dir) {
			return StandbyError(s.dir)
		}
		if name, is := s.findStoreData(); is {
			return corrupt(storeFile, 0, "the file is missing, but %s exists", name)
		}
		// An earlier attempt may have created the directory and been killed before syncing it.
		if err := syncAncestors(s.fs, s.dir); err != nil {
			return err
		}
		id = ident.NewIncarnation()
		err = writeFile(s.fs, s.dir, storeFile, encodeStoreID(id))
	}
	if err != nil {
		return err
	}
	s.id = id
	if _, err := s.fs.Stat(s.path(manifestFile)); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	// A missing manifest is acceptable only if the first startup stopped right after writing STORE.
	for _, name := range []string{journalDir, segmentDir} {
		if names, _ := s.fs.List(s.path(name)); len(names) > 0 {
			return corrupt(manifestFile, 0, "the file is missing, but %s is not empty", name)
		}
	}
	if err := s.makeDirs(); err != nil {
		return err
	}
	m := manifest{generation: 1, seq: 1, nextInstance: 1}
	return writeFile(s.fs, s.dir, manifestFile, m.encode(id))
}

// makeDirs creates the journal and segment directories if they are missing.
func (s *Store) makeDirs() error {
	for _, name := range []string{journalDir, segmentDir} {
		if err := MakeDir(s.fs, s.path(name), 0o755); err != nil {
			return err
		}
	}
	return nil
}

// journalNames returns the sorted paths of the journal files, relative to the data directory.
func (s *Store) journalNames() ([]string, error) {
	names, err := s.fs.List(s.path(journalDir))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", journalDir, err)
	}
	for i, n := range names {
		names[i] = journalDir + "/" + n
	}
	slices.Sort(names)
	return names, nil
}

func (s *Store) path(name string) string { return s.fs.PathJoin(s.dir, name) }

// Written returns the sequence number of the next group commit that is written to the journal. It counts over
// the lifetime of the data directory and does not decrease after a crash.
func (s *Store) Written() uint64 { return s.written.Load() }

// SyncedAppendRounds returns how many group commits so far have contained appends that waited for a sync. It
// measures producer activity.
func (s *Store) SyncedAppendRounds() uint64 { return s.syncedAppendRounds.Load() }

// Identity returns the store's random ID.
func (s *Store) Identity() ident.StoreID { return s.id }

// Recovery returns a summary of the recovery that Open performed.
func (s *Store) Recovery() Recovery { return s.recovery }

// ErrExists means that the store already has a segment with the given ID.
var ErrExists = errors.New("already exists")

// Create creates a segment and returns once the creation is durable. It returns ErrExists if the ID is in use.
func (s *Store) Create(m Meta) (*Segment, error) {
	instance, err := s.beginCreate(m.ID)
	if err != nil {
		return nil, err
	}
	defer s.endCreate(m.ID)
	g := s.newSegment(instance, m, m.startTip(), false, 0)
	g.index.whole = true
	err = s.submitAndWait(func(done func(error)) error {
		return s.submit(op{kind: opCreate, seg: g, done: done})
	})
	if err != nil {
		return nil, err
	}
	return g, nil
}

// beginCreate reserves an ID until endCreate, and returns the segment's instance number. Replication and repair can create
// the same segment at once, so it first waits for the outcome of any other creation with that ID.
func (s *Store) beginCreate(id ident.SegmentID) (instance uint64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for other := s.creating[id]; other != nil; other = s.creating[id] {
		s.mu.Unlock()
		<-other
		s.mu.Lock()
	}
	if _, ok := s.segments[id]; ok {
		return 0, fmt.Errorf("create segment %v: %w", id, ErrExists)
	}
	if s.creating == nil {
		s.creating = map[ident.SegmentID]chan struct{}{}
	}
	s.creating[id] = make(chan struct{})
	s.nextInstance++
	return s.nextInstance - 1, nil
}

func (s *Store) endCreate(id ident.SegmentID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.creating[id])
	delete(s.creating, id)
}

func (s *Store) newSegment(instance uint64, m Meta, t tip, sealed bool, lost uint64) *Segment {
	return &Segment{
		store: s, meta: m, instance: instance, path: segmentPath(m.ID, instance),
		submitted: t, durable: t, written: t, checkpointed: checkpointed{t, sealed},
		sealing: sealed, sealed: sealed, lost: lost, syncMu: make(chanMutex, 1),
	}
}

// register adds a new segment to the store. The writer calls it once the creation is durable.
func (s *Store) register(g *Segment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastCreated++
	s.segments[g.meta.ID], g.created = g, s.lastCreated
}

// Segment returns the segment with the given ID and reports whether it exists.
func (s *Store) Segment(id ident.SegmentID) (*Segment, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	g, ok := s.segments[id]
	return g, ok
}

// Segments returns the state of all segments, sorted by ID.
func (s *Store) Segments() []Info { return s.SegmentsFrom(0) }

// SegmentsFrom is like Segments, but omits segments with an ID below the given one.
func (s *Store) SegmentsFrom(first ident.SegmentID) []Info {
	type entry struct {
		id ident.SegmentID
		g  *Segment
	}
	var all []entry
	s.mu.RLock()
	for id, g := range s.segments {
		if id >= first {
			all = append(all, entry{id, g})
		}
	}
	s.mu.RUnlock()
	slices.SortFunc(all, func(a, b entry) int { return cmp.Compare(a.id, b.id) })
	infos := make([]Info, len(all))
	for i, e := range all {
		infos[i] = e.g.Info()
	}
	return infos
}

// Len returns the number of segments.
func (s *Store) Len() int {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return len(s.segments)
}

// Delete permanently removes segments and returns once the deletion is durable. Unknown IDs are ignored. The
// caller must delete only segments that a committed catalog command has retired.
func (s *Store) Delete(ids ...ident.SegmentID) error {
	var wait []chan error
	for _, id := range ids {
		g, ok := s.Segment(id)
		if !ok {
			continue
		}
		ch := make(chan error, 1)
		g.mu.Lock()
		g.deleted, g.sealing = true, true
		err := s.submit(op{kind: opDelete, seg: g, done: func(err error) { ch <- err }})
		g.mu.Unlock()
		if err != nil {
			return err
		}
		wait = append(wait, ch)
	}
	var first error
	for _, ch := range wait {
		if err := <-ch; err != nil && first == nil {
			first = err
		}
	}
	s.restoreBallast()
	s.logReserveError(s.reserve.restore())
	s.space.invalidate()
	return first
}

// removeSegment unregisters a segment and removes its files, once its deletion is durable in the journal. The
// next checkpoint syncs the directory before that journal entry is discarded.
func (s *Store) removeSegment(g *Segment) {
	s.remover.mu.lock()
	defer s.remover.mu.unlock()
	s.mu.Lock()
	delete(s.segments, g.meta.ID)
	s.mu.Unlock()
	g.dirtyFrom.Store(0)
	g.removed.Store(true)
	s.handles.drop(g)
	s.tail.drop(g)
	s.wipes.deletions.Add(1)
	s.remover.removeLocked(g.path, g.path+".idx")
}

// Done returns a channel that is closed when the store fails; Err then returns the cause. A failed store
// completes queued operations with store_failed and accepts no more. Reads continue as long as the disk serves
// them.
func (s *Store) Done() <-chan struct{} { return s.failed }

// Err returns the error that stopped the store, or nil if it has not failed.
func (s *Store) Err() error {
	select {
	case <-s.failed:
		return s.err
	default:
		return nil
	}
}

// fail stops the store permanently and fails all queued ops.
func (s *Store) fail(err error) {
	s.broken.Store(true)
	s.failOnce.Do(func() {
		s.err = stoppedError(err)
		s.cfg.Log.Error("the store has stopped", "dir", s.dir, "err", err)
		close(s.failed)
	})
	for _, o := range s.queue.close(s.err) {
		o.complete(s.err)
	}
}

func stoppedError(err error) error {
	return status.New(status.StoreFailed, "the store has stopped after a failed write: %w", err)
}

var errBroken = errors.New("an earlier write or sync failed")

var errClosed = status.New(status.Unavailable, "the store is closed")

// closing reports whether Close has been called.
func (s *Store) closing() bool {
	select {
	case <-s.closeRequested:
		return true
	default:
		return false
	}
}

// whileOpen calls f, and keeps Close from closing the files until it returns. It returns an error instead if the store has
// been closed or has failed.
func (s *Store) whileOpen(f func() error) error {
	s.queue.mu.Lock()
	err := s.queue.err()
	if err == nil {
		s.background.Add(1)
		defer s.background.Done()
	}
	s.queue.mu.Unlock()
	if err != nil {
		return err
	}
	return f()
}

// Close commits the queued operations, writes a checkpoint and unlocks the directory. If the store has failed,
// it returns that error. Repeated calls return the same result.
func (s *Store) Close() error { return s.closeOnce() }

func (s *Store) close() error {
	s.queue.refuse(errClosed)
	close(s.closeRequested)
	<-s.writerEnded
	s.intervals.stop()
	close(s.checkpoints.stop)
	<-s.checkpoints.ended
	<-s.remover.ended
	s.background.Wait()
	err := s.Err()
	if err == nil {
		err = s.checkpoints.checkpointAll(checkpointRequest{through: s.writer.generation, seq: s.writer.seq})
	}
	switch {
	case errors.Is(err, errBusy):
		s.cfg.Log.Warn("the last checkpoint could not be written; the next start replays the journal", "err", err)
		err = nil
	case isTransient(err):
		err = status.New(status.DiskFull, "the last checkpoint could not be written; the next start replays the journal: %w", err)
	}
	for _, f := range []func() error{s.handles.close, s.files.close, s.segDir.Close, s.lock.Close} {
		if cerr := f(); err == nil {
			err = cerr
		}
	}
	return err
}

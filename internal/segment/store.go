package segment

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

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/status"
)

// Store is one data directory, open. Open makes it, Close ends it.
type Store struct {
	fs   vfs.FS
	dir  string
	cfg  Config
	id   ident.StoreID
	lock io.Closer
	// names is the directory of the segment files. It stays open, so that the name of a
	// new one can be made durable whatever else the process has open.
	names    vfs.File
	recovery Recovery
	written  atomic.Uint64 // see Written
	awaited  atomic.Uint64
	commits  savedCommits

	queue       queue
	handles     *handles
	tail        *tails
	space       *space
	ballast     *ballast
	files       *journalFiles
	writer      *writer
	checkpoints *checkpoints
	background  sync.WaitGroup

	manifestMu sync.Mutex
	// lastCheckpoint is the one whose manifest is written.
	lastCheckpoint checkpointRequest

	// damages counts the segments of which damaged bytes were found.
	damages atomic.Uint64

	mu           sync.Mutex
	segments     map[ident.SegmentID]*Segment
	nextInstance uint64

	closeOnce      func() error
	closeRequested chan struct{}
	writerEnded    chan struct{}

	// broken: something failed after which nothing may be synced any more.
	broken   atomic.Bool
	failOnce sync.Once
	failed   chan struct{}
	err      error
}

// Open opens the data directory dir, which it makes if it is not there, and
// recovers what a crash left: it replays the journal, keeps every batch that
// was answered, and drops a torn tail. Damage below the durable mark is a
// data_corrupt error that names file and byte, and nothing is changed. One
// process may have a directory open (data_locked).
func Open(under vfs.FS, dir string, cfg Config) (*Store, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	fsys := &system{FS: under}
	lock, err := lockDir(fsys, dir)
	if err != nil {
		return nil, err
	}
	if fsys.files&0o004 != 0 {
		cfg.Log.Warn("every user of this machine can read the data directory; chmod -R go= takes that away", "dir", dir)
	}
	s := &Store{
		fs: fsys, dir: dir, cfg: cfg, lock: lock,
		queue:          queue{limit: cfg.QueueBytes, wake: make(chan struct{}, 1)},
		tail:           &tails{limit: cfg.TailCacheBytes},
		space:          &space{fs: fsys, dir: dir, min: cfg.MinFreeBytes},
		files:          newJournalFiles(fsys, dir, &cfg),
		segments:       map[ident.SegmentID]*Segment{},
		closeRequested: make(chan struct{}), writerEnded: make(chan struct{}), failed: make(chan struct{}),
	}
	s.handles = newHandles(s, cfg.OpenFiles, cfg.FileLimit)
	s.ballast = newBallast(fsys, s.path(ballastFile), cfg.MinFreeBytes, cfg.BallastReserve)
	s.closeOnce = sync.OnceValue(s.close)
	if err := s.open(); err != nil {
		if s.names != nil {
			_ = s.names.Close()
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
	return s, nil
}

// MakeDir makes a directory and what is missing above it, durably.
func MakeDir(fsys vfs.FS, dir string, mode fs.FileMode) error {
	switch info, err := fsys.Stat(dir); {
	case err == nil && !info.IsDir():
		return errors.New("there is a file of this name")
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

// syncAbove syncs the directories above dir that an earlier attempt may have made.
func syncAbove(fsys vfs.FS, dir string) error {
	parent := fsys.PathDir(dir)
	if parent == dir {
		return nil
	}
	if synced, err := syncParent(fsys, parent); err != nil || !synced {
		return err
	}
	return syncAbove(fsys, parent)
}

// syncParent syncs a directory above the data, unless the broker may not read it: then it has
// made neither that one nor any above it. What it has made in there is as durable as the file
// system makes the name of a new directory that is synced itself.
func syncParent(fsys vfs.FS, dir string) (synced bool, err error) {
	err = syncDir(fsys, dir)
	if errors.Is(err, fs.ErrPermission) {
		return false, nil
	}
	return err == nil, err
}

// openError gives the errors of the operating system the code that users know.
func openError(dir string, err error) error {
	switch {
	case status.CodeOf(err) != status.Internal:
		return err
	case errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.EROFS):
		return status.New(status.DataReadOnly, "the data directory %s cannot be written: %w", dir, err)
	case isNoSpace(err):
		return status.New(status.DiskFull, "open %s: %w", dir, err)
	case isLack(err):
		return status.New(status.LimitReached, "open %s: the process has no more files or no more memory: %w", dir, err)
	}
	return fmt.Errorf("open %s: %w", dir, err)
}

// open reads or makes the store's files and recovers.
func (s *Store) open() error {
	s.ballast.find()
	if err := s.identify(); err != nil {
		return err
	}
	// What is found may be in the page cache only, left by a process that was
	// killed; nothing is built on it before it is durable.
	if err := syncDir(s.fs, s.dir); err != nil {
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
	s.checkpoints = newCheckpoints(s, s.files)
	if s.names, err = s.fs.OpenDir(s.path(segmentDir)); err != nil {
		return err
	}
	if _, err := s.ballast.cover(s.files.capacity()); err != nil {
		s.cfg.Log.Warn("the disk has no ballast", "err", err)
	}
	return nil
}

// remains says whether the directory has files of a store beside its identity, and names one.
func (s *Store) remains() (name string, is bool) {
	for _, name := range []string{manifestFile, journalDir, segmentDir} {
		if _, err := s.fs.Stat(s.path(name)); err == nil {
			return name, true
		}
	}
	return "", false
}

// identify reads the store's identity. A directory without any of a store's
// files gets one.
func (s *Store) identify() error {
	id, err := readStoreID(s.fs, s.dir)
	if errors.Is(err, os.ErrNotExist) {
		if name, is := s.remains(); is {
			return corrupt(storeFile, 0, "it is missing, and %s is there", name)
		}
		// The directory itself may be from an attempt that was killed.
		if err := syncAbove(s.fs, s.dir); err != nil {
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
	// The first start may have ended between the two files, before anything
	// else was written.
	for _, name := range []string{journalDir, segmentDir} {
		if names, _ := s.fs.List(s.path(name)); len(names) > 0 {
			return corrupt(manifestFile, 0, "it is missing, and %s is not empty", name)
		}
	}
	if err := s.makeDirs(); err != nil {
		return err
	}
	m := manifest{generation: 1, seq: 1, nextInstance: 1}
	return writeFile(s.fs, s.dir, manifestFile, m.encode(id))
}

// makeDirs makes the directories of the store that are not there.
func (s *Store) makeDirs() error {
	for _, name := range []string{journalDir, segmentDir} {
		if err := MakeDir(s.fs, s.path(name), 0o755); err != nil {
			return err
		}
	}
	return nil
}

// journalNames lists the journal's files, by their paths in the directory.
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

// Written is how many rounds the journal has had, over all lives of the store: what is there again after a crash
// has as many at least.
func (s *Store) Written() uint64 { return s.written.Load() }

// Awaited counts the rounds with appends that are answered when they are synced: those of producers.
func (s *Store) Awaited() uint64 { return s.awaited.Load() }

// Identity is the store's random identity.
func (s *Store) Identity() ident.StoreID { return s.id }

// Recovery says what Open found and did.
func (s *Store) Recovery() Recovery { return s.recovery }

// Create makes a segment. It returns when that is durable. An id that is in
// use is refused.
func (s *Store) Create(m Meta) (*Segment, error) {
	s.mu.Lock()
	if _, ok := s.segments[m.ID]; ok {
		s.mu.Unlock()
		return nil, fmt.Errorf("create segment %v: it exists", m.ID)
	}
	instance := s.nextInstance
	s.nextInstance++
	s.mu.Unlock()
	g := s.newSegment(instance, m, m.startTip(), false, 0)
	g.index.whole = true
	err := s.do(func(done func(error)) error {
		return s.submit(op{kind: opCreate, seg: g, done: done})
	})
	if err != nil {
		return nil, err
	}
	return g, nil
}

func (s *Store) newSegment(instance uint64, m Meta, t tip, sealed bool, lost uint64) *Segment {
	return &Segment{
		store: s, meta: m, instance: instance, path: segmentPath(m.ID, instance),
		submitted: t, durable: t, written: t, checkpointed: checkpointed{t, sealed},
		sealing: sealed, sealed: sealed, lost: lost, syncing: make(turn, 1),
	}
}

// register makes a created segment known. The writer calls it.
func (s *Store) register(g *Segment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.segments[g.meta.ID] = g
}

// Segment gives the segment of an id, if the store has it.
func (s *Store) Segment(id ident.SegmentID) (*Segment, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	g, ok := s.segments[id]
	return g, ok
}

// Segments lists all segments by their ids.
func (s *Store) Segments() []Info { return s.SegmentsFrom(0) }

// SegmentsFrom lists those from an id on.
func (s *Store) SegmentsFrom(first ident.SegmentID) []Info {
	type entry struct {
		id ident.SegmentID
		g  *Segment
	}
	var all []entry
	s.mu.Lock()
	for id, g := range s.segments {
		if id >= first {
			all = append(all, entry{id, g})
		}
	}
	s.mu.Unlock()
	slices.SortFunc(all, func(a, b entry) int { return cmp.Compare(a.id, b.id) })
	infos := make([]Info, len(all))
	for i, e := range all {
		infos[i] = e.g.Info()
	}
	return infos
}

// Len counts the segments.
func (s *Store) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.segments)
}

// Delete removes segments for ever, on the word of a committed command. It
// returns when that is durable. A segment that is not there is done already.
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
	return first
}

// forget removes the files of a segment whose deletion is durable in the
// journal. The directory is synced before the journal lets go of that.
func (s *Store) forget(g *Segment) error {
	s.mu.Lock()
	delete(s.segments, g.meta.ID)
	s.mu.Unlock()
	g.dirtyFrom.Store(0)
	g.forgotten.Store(true)
	s.handles.drop(g)
	s.tail.drop(g)
	for _, path := range []string{s.path(g.path), g.indexPath()} {
		err := s.insist(func() error { return s.fs.Remove(path) })
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("remove segment %v: %w", g.meta.ID, err)
		}
	}
	return nil
}

// Done is closed when the store has failed; Err then says why. After that it
// does nothing more: what waits is answered store_failed, reads go on as long
// as the disk gives them.
func (s *Store) Done() <-chan struct{} { return s.failed }

// Err is why the store failed; nil while it has not.
func (s *Store) Err() error {
	select {
	case <-s.failed:
		return s.err
	default:
		return nil
	}
}

// fail stops the store for ever.
func (s *Store) fail(err error) {
	s.broken.Store(true)
	s.failOnce.Do(func() {
		s.err = stoppedError(err)
		s.cfg.Log.Error("the store has stopped", "dir", s.dir, "err", err)
		close(s.failed)
	})
	for _, o := range s.queue.close(s.err) {
		if o.done != nil {
			o.done(s.err)
		}
	}
}

func stoppedError(err error) error {
	return status.New(status.StoreFailed, "the store has stopped after a failed write: %w", err)
}

var errBroken = errors.New("an earlier write or sync failed")

var errClosed = status.New(status.Unavailable, "the store is closed")

// closing says that Close was called and nothing waits.
func (s *Store) closing() bool {
	select {
	case <-s.closeRequested:
		return true
	default:
		return false
	}
}

// Close writes what waits, checkpoints, and releases the directory. It is
// idempotent and returns the store's failure if it has failed, however often it is called.
func (s *Store) Close() error { return s.closeOnce() }

func (s *Store) close() error {
	s.queue.mu.Lock()
	if s.queue.closed == nil {
		s.queue.closed = errClosed
	}
	s.queue.mu.Unlock()
	close(s.closeRequested)
	<-s.writerEnded
	close(s.checkpoints.stop)
	<-s.checkpoints.ended
	s.background.Wait()
	err := s.Err()
	if err == nil {
		err = s.checkpoints.checkpointAll(checkpointRequest{through: s.writer.generation, seq: s.writer.seq})
	}
	if passes(err) {
		err = status.New(status.DiskFull, "the last checkpoint could not be written; the next start replays the journal: %w", err)
	}
	for _, f := range []func() error{s.handles.close, s.files.close, s.names.Close, s.lock.Close} {
		if cerr := f(); err == nil {
			err = cerr
		}
	}
	return err
}

package storage

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/syserr"
)

// Recovery summarizes the crash recovery that Open performed.
type Recovery struct {
	// Segments is the number of segments, and Rounds is the number of group commits replayed from the journal.
	Segments int
	Rounds   int
	// Replayed is the number of bytes rewritten from the journal. Kept is the number of bytes of valid batches
	// that were found after the segments' known durable ends and made durable.
	Replayed int64
	Kept     int64
	// Torn is the number of bytes after the segments' durable ends that were discarded because they did not
	// form complete batches. These are normally writes torn by a crash, but corruption of the last group commit
	// before a crash looks the same and is counted too.
	Torn int64
	Took time.Duration
}

// recoverer rebuilds the store's state from the manifest and the journal. Recovery runs on every Open, in four
// steps:
//
//  1. load reads the manifest and collects the intact rounds written since its checkpoint. A gap in
//     their sequence numbers is corruption, because a later round proves the missing one was durable.
//  2. replay applies the rounds in order, rewriting journaled batches to the segment files.
//  3. finish checks each file against its recovered tip and syncs it. Valid batches after the tip
//     are kept, since they may be acknowledged direct writes with no mark yet. The rest is zeroed.
//  4. checkpoint writes a new manifest with a higher generation, which empties the journal.
//
// Steps 1 to 3 are idempotent, so after a crash during recovery the next Open starts over. Being able to read
// data does not show that it is durable: a killed process leaves unsynced writes in the page cache, and after a
// failed sync the kernel may consider them clean. Recovery therefore rewrites and syncs such data before
// relying on it.
//
// The doctor uses the same code, in dry and tolerant mode.
type recoverer struct {
	s        *Store
	manifest manifest
	rounds   []roundRef
	segs     map[uint64]*recoveredSegment
	dead     []*recoveredSegment
	// named is the set of segments that have entries in the journal, identified by their store-local instance
	// numbers.
	named    map[uint64]struct{}
	report   Recovery
	verified atomic.Int64
	// dry and tolerant are set when [Doctor] checks a data directory. If dry is set, writes are recorded in
	// memory instead of changing files. If tolerant is set, journal corruption is collected in the holes field
	// instead of failing the recovery.
	dry      bool
	tolerant bool
	holes    []*CorruptError
	// makeWritable replaces a segment file after a write fails with EIO. It is nil during Open, which reports
	// corruption instead.
	makeWritable func(*recoveredSegment) error
	// spoiled is the set of journal files that contain blocks that the disk cannot read.
	spoiled map[string]bool
}

// recoveredSegment is the state of a segment during recovery.
type recoveredSegment struct {
	manifestSegment
	path string
	// truncations lists the segment's truncations in journal order.
	truncations []truncation
	// fresh is set if no checkpoint has covered any of the segment's data. Its file may be missing or have no
	// header, and can be rebuilt from the journal.
	fresh bool
	// onDisk is set if the segment has a file. Recovery makes its directory entry durable.
	onDisk bool
	// deletedLater is set if the journal contains a deletion of the segment.
	deletedLater bool
	touched      bool
	// quarantined is set once this repair has preserved the damaged file in damagedDir.
	quarantined bool
	// wipe is set if the segment was truncated and no later entry proves that the discarded bytes were zeroed.
	wipe    bool
	f       vfs.File
	patches []patch
}

// patch is a write to a segment file that a dry run recorded instead of performing.
type patch struct {
	at int64
	b  []byte
}

type truncation struct {
	entry  int
	length int64
}

// run performs recovery, registers the segments with the store and returns the new manifest.
func (r *recoverer) run(names []string) (manifest, error) {
	began := time.Now()
	if err := r.load(names); err != nil {
		return manifest{}, err
	}
	defer r.close()
	if err := r.replay(); err != nil {
		return manifest{}, err
	}
	if err := r.finish(); err != nil {
		return manifest{}, err
	}
	if err := r.s.files.open(names, r.manifest.journal); err != nil {
		return manifest{}, err
	}
	next, err := r.checkpoint()
	if err != nil {
		return manifest{}, err
	}
	r.register()
	r.report.Segments, r.report.Rounds, r.report.Took = len(r.segs), len(r.rounds), time.Since(began)
	r.s.recovery = r.report
	if r.report.Torn > 0 {
		r.s.cfg.Log.Warn("dropped a torn tail", "bytes", r.report.Torn)
	}
	return next, nil
}

// load reads the manifest and finds the group commits in the journal that must be replayed.
func (r *recoverer) load(names []string) error {
	var err error
	if r.manifest, err = readManifest(r.s.fs, r.s.dir, r.s.id); err != nil {
		return err
	}
	for _, j := range r.manifest.journal {
		if err := r.checkJournalFile(j); err != nil {
			return err
		}
	}
	r.spoiled = map[string]bool{}
	r.segs, r.named = map[uint64]*recoveredSegment{}, map[uint64]struct{}{}
	for _, m := range r.manifest.segments {
		r.segs[m.instance] = &recoveredSegment{
			manifestSegment: m, path: segmentPath(m.meta.ID, m.instance),
			fresh: m.tip.length == headerSize && !m.sealed,
		}
	}
	if err := r.findRounds(names); err != nil || r.dry || len(r.rounds) == 0 {
		return err
	}
	return r.resyncRound(r.rounds[len(r.rounds)-1])
}

// resyncRound rewrites the journal's last group commit in place and syncs it. All earlier ones are known to be
// durable, but a killed process may have left this one only in the page cache. It must be durable before
// recovery deletes or zeroes data because of its entries (D4).
func (r *recoverer) resyncRound(ref roundRef) error {
	f, err := r.s.fs.OpenReadWrite(r.s.path(ref.file), vfs.WriteCategoryUnspecified)
	if err != nil {
		return fmt.Errorf("open %s: %w", ref.file, err)
	}
	defer f.Close()
	b, err := readFull(f, ref.file, ref.at, ref.size)
	if err != nil {
		return err
	}
	if _, err := f.WriteAt(b, ref.at); err != nil {
		return fmt.Errorf("write %s: %w", ref.file, err)
	}
	return asSyncError(f.SyncData())
}

// checkJournalFile checks that a journal file listed in the manifest exists and has at least its recorded size.
func (r *recoverer) checkJournalFile(j manifestJournal) error {
	info, err := r.s.fs.Stat(r.s.path(j.name))
	switch {
	case errors.Is(err, os.ErrNotExist):
		return r.noteHole(corrupt(j.name, 0, "the file is missing"))
	case err != nil:
		return fmt.Errorf("stat %s: %w", j.name, err)
	case info.Size() < j.size:
		return r.noteHole(corrupt(j.name, info.Size(), "the file is truncated, expected %d bytes", j.size))
	}
	return nil
}

// noteHole handles an error from reading the journal. During a check by [Doctor], it records a corruption error
// for the report and returns nil. Otherwise it returns the error unchanged.
func (r *recoverer) noteHole(err error) error {
	var c *CorruptError
	if !r.tolerant || !errors.As(err, &c) {
		return err
	}
	if n := len(r.holes); n == 0 || *r.holes[n-1] != *c {
		r.holes = append(r.holes, c)
	}
	return nil
}

// findRounds collects the group commits to replay from the journal, sorted by sequence number. It reports a gap
// as corruption, because an intact group commit proves that all earlier ones were durable.
func (r *recoverer) findRounds(names []string) error {
	for _, name := range names {
		j, err := openJournal(r.s.fs, r.s.dir, name, r.s.id)
		if err != nil {
			return err
		}
		refs, err := j.scan(r.manifest.generation, func(err error) error {
			r.spoiled[name] = true
			return r.noteHole(err)
		})
		j.close()
		if err != nil {
			return err
		}
		r.rounds = append(r.rounds, refs...)
	}
	slices.SortFunc(r.rounds, func(a, b roundRef) int { return cmp.Compare(a.seq, b.seq) })
	want := r.manifest.seq
	for i, ref := range r.rounds {
		if ref.seq != want {
			file, at := ref.file, int64(0)
			if i > 0 && r.rounds[i-1].generation == ref.generation {
				at = r.rounds[i-1].at + r.rounds[i-1].size
			}
			err := corrupt(file, at, "journal commit %d is missing, but commit %d shows that it was durable", want, ref.seq)
			if err := r.noteHole(err); err != nil {
				return err
			}
			want = ref.seq
		}
		want++
	}
	return nil
}

// file opens a segment's file for writing.
func (r *recoverer) file(g *recoveredSegment) (vfs.File, error) {
	if g.f == nil {
		f, err := r.s.fs.OpenReadWrite(r.s.path(g.path), vfs.WriteCategoryUnspecified)
		if err != nil {
			return nil, fmt.Errorf("open %s: %w", g.path, err)
		}
		g.f = f
	}
	return g.f, nil
}

// ReadAt reads from the segment's current file, which a repair may replace during any write.
func (g *recoveredSegment) ReadAt(b []byte, at int64) (int, error) { return g.f.ReadAt(b, at) }

// write writes b to the segment's file and marks the file to be synced at the end of recovery. If the disk is
// full, it frees the store's reserved space and retries. In a dry run it only records the write in memory.
func (r *recoverer) write(g *recoveredSegment, b []byte, at int64) error {
	if r.dry {
		g.patches = append(g.patches, patch{at, slices.Clone(b)})
		return nil
	}
	f, err := r.file(g)
	if err != nil {
		return err
	}
	g.touched = true
	_, err = f.WriteAt(b, at)
	if syserr.IsNoSpace(err) && r.s.ballast.release() {
		_, err = f.WriteAt(b, at)
	}
	if errors.Is(err, syscall.EIO) && r.makeWritable != nil {
		if err = r.makeWritable(g); err == nil {
			f, err = r.file(g)
		}
		if err == nil {
			_, err = f.WriteAt(b, at)
		}
	}
	if errors.Is(err, syscall.EIO) {
		return corrupt(g.path, at, "write failed: %v", err)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", g.path, err)
	}
	return nil
}

// inOrder returns the segments in the order in which this store created them.
func (r *recoverer) inOrder() []*recoveredSegment {
	order := make([]*recoveredSegment, 0, len(r.segs))
	for _, g := range r.segs {
		order = append(order, g)
	}
	slices.SortFunc(order, func(a, b *recoveredSegment) int { return cmp.Compare(a.instance, b.instance) })
	return order
}

// checkpoint writes the recovered state as a new manifest, so that the store starts with an empty journal.
func (r *recoverer) checkpoint() (manifest, error) {
	next := manifest{
		generation: r.manifest.generation, seq: r.manifest.seq, nextInstance: r.manifest.nextInstance,
		journal: r.s.files.listed(),
	}
	for _, ref := range r.rounds {
		next.generation = max(next.generation, ref.generation)
		next.seq = ref.seq + 1
	}
	next.generation++
	for _, g := range r.inOrder() {
		next.segments = append(next.segments, g.manifestSegment)
	}
	if err := r.s.withBallast(r.s.remover.writeMarkers); err != nil {
		return manifest{}, err
	}
	if err := syncDir(r.s.fs, r.s.path(segmentDir)); err != nil {
		return manifest{}, err
	}
	if err := r.s.storeManifest(&next); err != nil {
		return manifest{}, err
	}
	r.s.files.removeObsolete()
	return next, nil
}

func (r *recoverer) register() {
	for _, g := range r.segs {
		seg := r.s.newSegment(g.instance, g.meta, g.tip, g.sealed, g.lost)
		seg.syncedDir.Store(g.onDisk)
		seg.index.whole = g.tip.length == headerSize
		r.s.segments[g.meta.ID] = seg
	}
	r.s.nextInstance = r.manifest.nextInstance
}

func (r *recoverer) close() {
	for _, g := range r.segs {
		if g.f != nil {
			_ = g.f.Close()
			g.f = nil
		}
	}
}

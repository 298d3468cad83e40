package storage

import (
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// journalFile is one journal file. It is zero-filled when created.
type journalFile struct {
	name string
	size int64
	f    vfs.File
	// generation identifies the current use of the file, and is higher each time the file is reused. It is 0
	// while the file is free.
	generation uint64
	// end is the position at which the writer left the file. It is guarded by writer.roundMu.
	end int64
}

// journalFiles is the pool of journal files. The writer takes a free file when it rotates, and a checkpoint
// returns the files that it has made unnecessary. The pool starts with one half-size file and grows on demand.
type journalFiles struct {
	fs      vfs.FS
	dir     string
	remover *remover
	// The field named "first" is the size of the first journal file, and the size field is the size of later
	// ones.
	first, size int64
	limit       int

	mu     sync.Mutex
	all    []*journalFile
	free   []*journalFile
	made   int
	freed  chan struct{}
	making bool
	// obsolete lists files from an earlier run that will not be reused.
	obsolete []*journalFile
}

// newJournalFiles returns an empty pool. The first file is half the configured size, so that an unused store
// takes little space. One group commit may use at most half of a file, which even in the first file is enough
// for the default RoundBytes.
func newJournalFiles(fs vfs.FS, dir string, cfg *Config, r *remover) *journalFiles {
	first := max(cfg.JournalFileBytes/2/blockSize*blockSize, minJournalFileBytes)
	if cfg.JournalFiles == 1 {
		first = cfg.JournalFileBytes
	}
	return &journalFiles{fs: fs, dir: dir, remover: r, first: first, size: cfg.JournalFileBytes, limit: cfg.JournalFiles}
}

// open adds the existing journal files to the pool, and creates one if none is usable. The caller must write a
// new manifest before the files are overwritten. Files that the manifest does not list were never used and may
// be only partly allocated, so they are marked obsolete.
func (j *journalFiles) open(names []string, listed []manifestJournal) error {
	j.freed = make(chan struct{}, 1)
	for _, name := range names {
		var n int
		if _, err := fmt.Sscanf(name, journalName, &n); err == nil {
			j.made = max(j.made, n)
		}
		f, err := j.fs.OpenReadWrite(j.fs.PathJoin(j.dir, name), vfs.WriteCategoryUnspecified)
		if err != nil {
			return fmt.Errorf("open %s: %w", name, err)
		}
		info, err := f.Stat()
		if err != nil {
			_ = f.Close()
			return fmt.Errorf("stat %s: %w", name, err)
		}
		jf := &journalFile{name: name, f: f}
		for _, m := range listed {
			if m.name == name && m.size <= info.Size() {
				jf.size = min(m.size, j.size)
			}
		}
		// Do not reuse a journal file that the manifest does not list, or that is smaller than the current
		// configuration requires. It is deleted later.
		if jf.size < j.first {
			j.obsolete = append(j.obsolete, jf)
			continue
		}
		j.all = append(j.all, jf)
		j.free = append(j.free, jf)
	}
	if len(j.all) > 0 {
		return syncDir(j.fs, j.fs.PathJoin(j.dir, journalDir))
	}
	jf, err := j.makeFile(j.first)
	if err == nil {
		j.release(jf)
	}
	return err
}

// capacity returns the total size of the files in the pool.
func (j *journalFiles) capacity() (sum int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, jf := range j.all {
		sum += jf.size
	}
	return sum
}

// listed returns the files in the pool as manifest entries.
func (j *journalFiles) listed() []manifestJournal {
	j.mu.Lock()
	defer j.mu.Unlock()
	var files []manifestJournal
	for _, jf := range j.all {
		files = append(files, manifestJournal{jf.name, jf.size})
	}
	return files
}

// removeObsolete deletes the obsolete files. The current manifest must no longer list them.
func (j *journalFiles) removeObsolete() {
	for _, jf := range j.obsolete {
		_ = jf.f.Close()
		j.remover.remove(jf.name)
	}
	j.obsolete = nil
}

const journalName = journalDir + "/%06d.journal"

const zeroStep = 1 << 20

// zero fills a journal file with zeros, so that later writes to it change no file metadata and their syncs are
// as cheap as possible. It syncs every zeroStep bytes, because concurrent group commits have to wait for all
// writes already issued to the disk.
func (j *journalFiles) zero(jf *journalFile) error {
	zeros := make([]byte, min(jf.size, 64<<10))
	for at := int64(0); at < jf.size; at += int64(len(zeros)) {
		if _, err := jf.f.WriteAt(zeros[:min(int64(len(zeros)), jf.size-at)], at); err != nil {
			return err
		}
		if at > 0 && at%zeroStep == 0 {
			if err := jf.f.SyncData(); err != nil {
				return asSyncError(err)
			}
		}
	}
	return asSyncError(jf.f.Sync())
}

// makeFile creates a journal file and adds it to the pool. The file becomes free when the caller releases it.
// Calls must not overlap.
func (j *journalFiles) makeFile(size int64) (*journalFile, error) {
	j.mu.Lock()
	j.made++
	jf := &journalFile{name: fmt.Sprintf(journalName, j.made), size: size}
	j.mu.Unlock()
	path := j.fs.PathJoin(j.dir, jf.name)
	f, err := j.fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, fmt.Errorf("create %s: %w", jf.name, err)
	}
	jf.f = f
	if err = j.zero(jf); err == nil {
		err = syncDir(j.fs, j.fs.PathJoin(j.dir, journalDir))
	}
	if err != nil {
		_ = f.Close()
		if !isSyncError(err) {
			j.remover.remove(jf.name)
		}
		return nil, fmt.Errorf("initialize %s: %w", jf.name, err)
	}
	j.mu.Lock()
	j.all = append(j.all, jf)
	j.mu.Unlock()
	return jf, nil
}

// releaseLater arranges for a new file to be freed by the next checkpoint, whose manifest will list it. The
// file cannot simply be deleted, because a concurrently written manifest may list it already.
func (j *journalFiles) releaseLater(jf *journalFile, last checkpointRequest) {
	j.mu.Lock()
	defer j.mu.Unlock()
	jf.generation = max(last.through, 1)
}

// acquire takes a free journal file from the pool and gives it the generation number that identifies this use
// of the file. It returns nil if no file is free.
func (j *journalFiles) acquire(generation uint64) *journalFile {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.free) == 0 {
		return nil
	}
	jf := j.free[0]
	j.free = j.free[1:]
	jf.generation = generation
	return jf
}

func (j *journalFiles) release(jf *journalFile) {
	j.mu.Lock()
	jf.generation = 0
	j.free = append(j.free, jf)
	j.mu.Unlock()
	select {
	case j.freed <- struct{}{}:
	default:
	}
}

// releaseThrough makes the journal files with a generation number up to g available for reuse.
func (j *journalFiles) releaseThrough(g uint64) {
	j.mu.Lock()
	var done []*journalFile
	for _, jf := range j.all {
		if jf.generation != 0 && jf.generation <= g {
			done = append(done, jf)
		}
	}
	j.mu.Unlock()
	for _, jf := range done {
		j.release(jf)
	}
}

// unused returns the number of files that are free or may still be created, or 0 if none is free yet.
func (j *journalFiles) unused() int {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.free) == 0 {
		return 0
	}
	return len(j.free) + max(j.limit-len(j.all), 0)
}

// wantsSpare reports whether another journal file should be created before the writer needs it. If it returns
// true, the caller must create the file and then call spareMade.
func (j *journalFiles) wantsSpare() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.making || len(j.free) > 0 || len(j.all) >= j.limit {
		return false
	}
	j.making = true
	return true
}

func (j *journalFiles) spareMade() {
	j.mu.Lock()
	j.making = false
	j.mu.Unlock()
}

func (j *journalFiles) close() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	var first error
	for _, jf := range j.all {
		if err := jf.f.Close(); err != nil && first == nil {
			first = err
		}
	}
	j.all, j.free = nil, nil
	return first
}

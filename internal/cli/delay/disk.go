package delay

import (
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Disk is a file system on which each sync of a file or directory takes longer by a fixed delay. SyncTo, which only
// starts writeback, is not delayed.
type Disk struct {
	vfs.FS
	delay time.Duration
	syncs meter
}

// NewDisk returns a file system that adds the delay to the syncs of another.
func NewDisk(under vfs.FS, delay time.Duration) *Disk { return &Disk{FS: under, delay: delay} }

// Syncs returns the durations of the syncs so far, each including the real sync.
func (d *Disk) Syncs() Total { return d.syncs.total() }

// Create implements vfs.FS.
func (d *Disk) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return d.wrap(d.FS.Create(name, c))
}

// Open implements vfs.FS.
func (d *Disk) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return d.wrap(d.FS.Open(name, opts...))
}

// OpenReadWrite implements vfs.FS.
func (d *Disk) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return d.wrap(d.FS.OpenReadWrite(name, c, opts...))
}

// OpenDir implements vfs.FS.
func (d *Disk) OpenDir(name string) (vfs.File, error) { return d.wrap(d.FS.OpenDir(name)) }

// ReuseForWrite implements vfs.FS.
func (d *Disk) ReuseForWrite(oldName, newName string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return d.wrap(d.FS.ReuseForWrite(oldName, newName, c))
}

// Unwrap implements vfs.FS.
func (d *Disk) Unwrap() vfs.FS { return d.FS }

func (d *Disk) wrap(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return slowFile{f, d}, nil
}

// sync sleeps after the real sync, so that writes made during the delay are not covered by it.
func (d *Disk) sync(realSync func() error) error {
	start := time.Now()
	err := realSync()
	Sleep(d.delay)
	d.syncs.add(time.Since(start))
	return err
}

// slowFile is a file of a Disk.
type slowFile struct {
	vfs.File
	disk *Disk
}

func (f slowFile) Sync() error { return f.disk.sync(f.File.Sync) }

func (f slowFile) SyncData() error { return f.disk.sync(f.File.SyncData) }

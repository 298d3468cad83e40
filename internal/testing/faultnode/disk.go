package faultnode

import (
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/quirelog/quire/internal/cli/delay"
)

// disk is a file system that injects the configured faults.
type disk struct {
	vfs.FS
	f *faults
}

func (f *faults) disk(under vfs.FS) vfs.FS {
	return disk{errorfs.Wrap(under, errorfs.InjectorFunc(f.operation)), f}
}

// GetDiskUsage implements vfs.FS. It overrides the free space while the disk is set to full or empty.
func (d disk) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	usage, err := d.FS.GetDiskUsage(path)
	d.f.mu.Lock()
	defer d.f.mu.Unlock()
	switch d.f.space {
	case "full":
		usage.AvailBytes = 0
	case "empty":
		usage.AvailBytes = usage.TotalBytes
	}
	return usage, err
}

// operation is called before each file system operation. It makes syncs slow, fail, or block until the
// fault is changed.
func (f *faults) operation(op errorfs.Op) error {
	switch op.Kind {
	case errorfs.OpFileSync, errorfs.OpFileSyncData, errorfs.OpFileSyncTo:
	default:
		return nil
	}
	for {
		f.mu.Lock()
		state, slow, changed := f.sync, f.syncDelay, f.changed
		f.mu.Unlock()
		switch state {
		case "ok":
			if op.Kind != errorfs.OpFileSyncTo { // only starts writeback
				delay.Sleep(slow)
			}
			return nil
		case "fail":
			return syscall.EIO
		}
		<-changed
	}
}

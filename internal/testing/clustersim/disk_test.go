//go:build simruntime

package clustersim

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

// diskFaults is the condition of a machine's disk, which outlasts its processes. Faults overlap, so they are counted.
type diskFaults struct {
	syncDelay time.Duration
	hung      int // syncs block
	frozen    int // all changes block
	full      int // the disk reports almost no free space
	busy      int // files cannot be removed, as on Windows while another program has them open

	stalledWrites int // the number of operations that have hung for long enough to be reported
}

func newDisk() *faultfs.FS { return faultfs.New(faultfs.Config{Seed: rand.Uint64(), WriteBack: 10}) }

// disk returns the file system of a process: the machine's, with latency and diskFaults.
func (m *machine) disk(p *process) vfs.FS {
	return fillableDisk{m: m, FS: errorfs.Wrap(m.fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		syncs := op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData
		if syncs {
			time.Sleep(rand.N(m.w.syncTime + m.syncDelay))
		}
		m.hang(func() bool {
			return !p.dead && (m.hung > 0 && syncs || m.frozen > 0 && op.Kind.ReadOrWrite() == errorfs.OpIsWrite)
		})
		if m.busy > 0 && op.Kind == errorfs.OpRemove {
			return &os.PathError{Op: "remove", Path: op.Path, Err: syscall.EBUSY}
		}
		return nil
	}))}
}

// inject fails the selected operations of the running process with err, until the returned function is called.
func (m *machine) inject(err error, selected func(faultfs.Kind) bool) func() {
	fs, p := m.fs, m.proc
	fs.SetInjector(func(op faultfs.Op) faultfs.Fault {
		if p == nil || !selected(op.Kind) {
			return faultfs.Fault{}
		}
		p.doomed = true
		return faultfs.Fault{Err: err}
	})
	return func() { fs.SetInjector(nil) }
}

// segmentFiles returns the files of the topics' segments, without those of the control plane's logs.
func (m *machine) segmentFiles() map[ident.SegmentID]faultfs.FileInfo {
	files := map[ident.SegmentID]faultfs.FileInfo{}
	for _, f := range m.fs.Files() {
		var id uint64
		if _, err := fmt.Sscanf(path.Base(f.Path), "%x-", &id); err == nil && path.Ext(f.Path) == ".seg" && id < 1<<62 {
			files[ident.SegmentID(id)] = f
		}
	}
	return files
}

// eachStored calls visit with the content of every object, and of every file of the cluster's nodes.
func (w *world) eachStored(visit func(where string, data []byte)) {
	for _, key := range w.bucket.Keys("") {
		visit("object "+key, w.bucket.Bytes(key))
	}
	for _, m := range w.machines {
		if m.removed {
			continue
		}
		disk := m.fs.Clone()
		for _, file := range disk.Files() {
			w.scheduler.instantLocks = 0 // reading a large disk in one instant is no busy loop
			f, err := disk.Open(file.Path)
			w.must(err)
			data, err := io.ReadAll(f)
			w.must(err)
			visit(file.Path+" of "+m.name, data)
		}
	}
}

// fillableDisk implements diskFaults.full.
type fillableDisk struct {
	vfs.FS
	m *machine
}

func (d fillableDisk) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	u, err := d.FS.GetDiskUsage(path)
	if d.m.full > 0 {
		u.AvailBytes = uint64(cmp.Or(d.m.w.ballast/64, 1<<20)) // less than the store's minimum
	}
	return u, err
}

// bucketAccess keeps a killed process from changing the bucket.
type bucketAccess struct {
	objstore.Bucket
	p *process
}

func (b bucketAccess) Put(ctx context.Context, key string, body io.Reader) error {
	if b.p.dead {
		return objstore.ErrUnavailable
	}
	return b.Bucket.Put(ctx, key, body)
}

func (b bucketAccess) Delete(ctx context.Context, key string) error {
	if b.p.dead {
		return objstore.ErrUnavailable
	}
	return b.Bucket.Delete(ctx, key)
}

// hang blocks a disk operation for as long as blocked returns true.
func (m *machine) hang(blocked func() bool) {
	const poll, noticeAfter = 50 * time.Millisecond, membership.StalledCommit + time.Second
	for waited := time.Duration(0); blocked(); waited += poll {
		if waited == noticeAfter {
			m.stalledWrites++
			defer func() { m.stalledWrites-- }()
		}
		time.Sleep(poll)
	}
}

// hangsUnnoticed reports whether the machine's disk hangs, but no write has waited long enough to show it. That happens on a node
// without replicas while the catalog does not change, and delays nobody.
func (m *machine) hangsUnnoticed() bool {
	return m.hung+m.frozen > 0 && m.stalledWrites == 0
}

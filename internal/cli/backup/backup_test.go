//go:build ci

package backup_test

import (
	"context"
	"fmt"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/testscale"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// cluster is a broker with the topic orders, which has the records 0 to n-1.
type cluster struct {
	*client.Client
	t *testing.T
	n int
	// disk holds the broker's data directory, /data, and close stops the broker.
	disk  *faultfs.FS
	node  *node.Broker
	close func()
}

func newCluster(t *testing.T) *cluster {
	t.Helper()
	c := &cluster{t: t, disk: newDisk()}
	c.open()
	if _, err := c.Admin().CreateTopic(t.Context(), "orders", client.TopicConfig{Settings: map[string]string{"segment-bytes": "65536"}}); err != nil {
		t.Fatal(err)
	}
	return c
}

// open starts the broker.
func (c *cluster) open() {
	c.t.Helper()
	opened := openInMemory(c.t, c.disk, nil)
	c.Client, c.close = opened.Client, opened.close
}

// produce appends records that are large enough for a few to fill a segment.
func (c *cluster) produce(records int) {
	c.t.Helper()
	for range records {
		value := fmt.Appendf(make([]byte, 0, 20_000), "%d ", c.n)
		for i := len(value); i < cap(value); i++ {
			value = append(value, byte(i*c.n>>3))
		}
		if _, err := c.Produce(c.t.Context(), "orders", record.Record{Key: []byte("k"), Value: value}); err != nil {
			c.t.Fatal(err)
		}
		c.n++
	}
}

// This test simulates a power failure at every disk operation of a backup. Every backup that is listed
// afterwards must be complete, and so must the next one.
func TestPowerFailureLeavesNoInvalidBackup(t *testing.T) {
	t.Parallel()
	from := newCluster(t)
	from.produce(8)
	first := faultfs.New(faultfs.Config{Seed: 1})
	if _, err := backup.NewDir(first, "/b").Create(t.Context(), from.Admin(), archive.Config{}); err != nil {
		t.Fatal(err)
	}
	from.produce(8)
	for change := first.Changes(); ; change++ {
		disk := first.Crash(faultfs.CrashOptions{Seed: uint64(change), Survive: 50, Mixed: true})
		start := disk.Changes()
		disk.CrashAt(start + change - first.Changes())
		_, err := backup.NewDir(disk, "/b").Create(t.Context(), from.Admin(), archive.Config{Keep: 1})
		if err == nil {
			return
		}
		disk = disk.Crash(faultfs.CrashOptions{Seed: uint64(change), Survive: 50, Mixed: true})
		dir := backup.NewDir(disk, "/b")
		if got, err := dir.Verify(t.Context(), "", nil); err != nil || len(got.Problems) > 0 {
			t.Fatalf("after change %d: %v, %+v", change, err, got)
		}
		if _, err := dir.Create(t.Context(), from.Admin(), archive.Config{Keep: 1}); err != nil {
			t.Fatalf("after change %d: %v", change, err)
		}
		if got, err := dir.Verify(t.Context(), "", nil); err != nil || got.Backups != 1 || len(got.Problems) > 0 {
			t.Fatalf("after change %d, the next backup: %v, %+v", change, err, got)
		}
	}
}

// A full disk is reported before the backup starts if it can be predicted, and otherwise when a write fails.
// The backup resumes once there is space.
func TestFullDiskIsReported(t *testing.T) {
	from := newCluster(t)
	from.produce(8)
	disk := faultfs.New(faultfs.Config{Capacity: 1 << 20})
	dir := backup.NewDir(disk, "/b")
	if _, err := dir.Create(t.Context(), from.Admin(), archive.Config{}); status.CodeOf(err) != status.DiskFull {
		t.Fatalf("on a disk that is too small: %v", err)
	}
	if n := disk.TotalCount().BytesWritten; n > 0 {
		t.Errorf("failed backup wrote %d bytes, want 0", n)
	}
	disk.SetCapacity(0)
	disk.SetInjector(func(op faultfs.Op) (f faultfs.Fault) {
		if op.Kind == faultfs.Write {
			f.Err = syscall.ENOSPC
		}
		return f
	})
	if _, err := dir.Create(t.Context(), from.Admin(), archive.Config{}); status.CodeOf(err) != status.DiskFull {
		t.Fatalf("Create on a disk that fills up meanwhile = %v, want disk_full", err)
	}
	disk.SetInjector(nil)
	if _, err := dir.Create(t.Context(), from.Admin(), archive.Config{}); err != nil {
		t.Fatal(err)
	}
	if got, err := dir.Verify(t.Context(), "", nil); err != nil || len(got.Problems) > 0 {
		t.Errorf("%+v, %v", got, err)
	}
}

// This test repeatedly simulates power failures during a restore. No broker opens the directory until it is
// complete, and repeating the restore completes it.
func TestInterruptedRestoreCannotBeOpened(t *testing.T) {
	t.Parallel()
	from := newCluster(t)
	from.produce(8)
	backups := faultfs.New(faultfs.Config{})
	if _, err := backup.NewDir(backups, "/b").Create(t.Context(), from.Admin(), archive.Config{}); err != nil {
		t.Fatal(err)
	}
	restore := func(disk vfs.FS) error {
		_, err := backup.NewDir(backups, "/b").Restore(t.Context(), archive.Target{FS: disk, Path: "/data"})
		return err
	}
	store := storage.Config{JournalFileBytes: 1 << 20, BallastReserve: -1}
	for change := int64(1); ; change += testscale.Pick[int64](5, 1) {
		disk := faultfs.New(faultfs.Config{Seed: uint64(change)})
		disk.CrashAt(change)
		err := restore(disk)
		if err == nil {
			return
		}
		disk = disk.Crash(faultfs.CrashOptions{Seed: uint64(change), Survive: 50, Mixed: true})
		if names, _ := disk.List("/data"); len(names) > 0 {
			b, err := node.Open(node.Config{FS: disk, Dir: "/data", Store: store})
			if err == nil {
				from.compare(b)
				_ = b.Close()
				continue
			}
			if status.CodeOf(err) != status.DataCorrupt {
				t.Fatalf("after change %d: opening a broker = %v, want data_corrupt", change, err)
			}
		}
		if err := restore(disk); err != nil {
			t.Fatalf("after change %d: restore did not resume: %v", change, err)
		}
		b, err := node.Open(node.Config{FS: disk, Dir: "/data", Store: store})
		if err != nil {
			t.Fatalf("after change %d: %v", change, err)
		}
		from.compare(b)
		_ = b.Close()
	}
}

// compare checks that b has all of the cluster's records.
func (c *cluster) compare(b *node.Broker) {
	c.t.Helper()
	ctx, cancel := context.WithCancel(c.t.Context())
	defer cancel()
	d, err := b.Logs.Fetch(ctx, logreader.FetchRequest{Topic: "orders"})
	if err != nil {
		c.t.Fatal(err)
	}
	defer d.Release()
	got := 0
	for i := range d.Slices {
		got += int(d.Slices[i].Take)
	}
	if got != c.n {
		c.t.Fatalf("restored %d records, want %d", got, c.n)
	}
}

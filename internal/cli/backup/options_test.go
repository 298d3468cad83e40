//go:build ci

package backup_test

import (
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/status"
)

func TestWithoutResolvesNames(t *testing.T) {
	c := newCluster(t)
	c.produce(1)
	disk := newDisk()
	dir := backup.NewDir(disk, "/b")
	for name, want := range map[string]status.Code{
		"order": status.TopicNotFound, "acme/default/orders": status.TopicNotFound, "": status.InvalidName, "orders*": status.InvalidName,
		"default/default/_quire.dead": status.InvalidArgument,
	} {
		_, err := dir.Create(t.Context(), c.Admin(), archive.Config{Without: []string{"orders", name}})
		if status.CodeOf(err) != want || !strings.Contains(err.Error(), name) {
			t.Errorf("--without %q: %v, want %v", name, err, want)
		}
	}
	created, err := dir.Create(t.Context(), c.Admin(), archive.Config{Without: []string{"default/default/orders"}})
	if err != nil || created.Topics != 0 || !slices.Equal(created.Without, []string{"orders"}) {
		t.Errorf("--without a full name: %+v, %v", created, err)
	}
	if files, err := disk.List("/b/segments"); err != nil || len(files) > 0 {
		t.Errorf("segments %v were copied: %v", files, err)
	}
}

// failingDirSync is a file system on which syncing a directory returns err.
type failingDirSync struct {
	vfs.FS
	err error
}

func (f failingDirSync) OpenDir(name string) (vfs.File, error) {
	dir, err := f.FS.OpenDir(name)
	return failingSync{dir, f.err}, err
}

type failingSync struct {
	vfs.File
	err error
}

func (f failingSync) Sync() error { return f.err }

func TestBackupToleratesOnlyUnsupportedDirectorySync(t *testing.T) {
	c := newCluster(t)
	c.produce(1)
	for _, errno := range []syscall.Errno{syscall.EINVAL, syscall.ENOTSUP, syscall.ENOSYS} {
		dir := backup.NewDir(failingDirSync{newDisk(), errno}, "/mount/b")
		for range 2 {
			_, err := dir.Create(t.Context(), c.Admin(), archive.Config{Keep: 1})
			must(t, err)
		}
		_, err := dir.RestoreTopics(t.Context(), backup.TopicTarget{Client: c.Client, Topic: "orders", As: "again"})
		must(t, err)
		must(t, c.Admin().DeleteTopic(t.Context(), "again"))
	}
	if _, err := backup.NewDir(failingDirSync{newDisk(), syscall.EIO}, "/b").Create(t.Context(), c.Admin(), archive.Config{}); err == nil {
		t.Error("an I/O error was ignored")
	}
}

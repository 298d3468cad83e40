package storage

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/status"
)

// A data directory can be opened only once, under any path. A failed attempt must not release the lock, and the
// POSIX lock that early versions take through vfs is excluded too.
func TestDirectoryLockCoversAllPaths(t *testing.T) {
	parent := t.TempDir()
	dir, link := filepath.Join(parent, "data"), filepath.Join(parent, "link")
	if err := os.Symlink(dir, link); err != nil {
		t.Fatal(err)
	}
	t.Chdir(parent)
	cfg := Config{JournalFileBytes: 64 << 10, BallastReserve: -1}
	s, err := Open(vfs.Default, dir, cfg)
	if err != nil {
		t.Fatal(err)
	}
	lock := filepath.Join(dir, lockFile)
	for _, name := range []string{dir, link, "data", "./link/../data/", "data/segments/.."} {
		if _, err := Open(vfs.Default, name, cfg); status.CodeOf(err) != status.DataLocked {
			t.Errorf("opened again as %s: %v", name, err)
		}
		if _, err := Doctor(vfs.Default, name, true); status.CodeOf(err) != status.DataLocked {
			t.Errorf("repaired as %s while it is open: %v", name, err)
		}
		if l, err := vfs.Default.Lock(lock); err == nil {
			t.Errorf("after the attempt as %s, an older release can take the lock", name)
			_ = l.Close()
		}
	}
	// The lock must survive a backup reading the LOCK file, and an operator deleting it.
	if _, err := os.ReadFile(lock); err != nil {
		t.Fatal(err)
	}
	if l, err := vfs.Default.Lock(lock); err == nil {
		t.Error("after the lock file was read, an older release can take the lock")
		_ = l.Close()
	}
	if err := os.Remove(lock); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(vfs.Default, link, cfg); status.CodeOf(err) != status.DataLocked {
		t.Errorf("opened again without the file LOCK: %v", err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}

	released, err := vfs.Default.Lock(lock)
	if err != nil {
		t.Fatalf("Open after Close: %v", err)
	}
	if _, err := Open(vfs.Default, link, cfg); status.CodeOf(err) != status.DataLocked {
		t.Errorf("Open while an older release holds the lock = %v, want data_locked", err)
	}
	if err := released.Close(); err != nil {
		t.Fatal(err)
	}
	if s, err = Open(vfs.Default, link, cfg); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

package storage

import (
	"bytes"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Files get no wider permissions than the data directory, which is owner-only unless the operator shares it. A
// world-readable directory logs a warning.
func TestFilesInheritDirectoryPermissions(t *testing.T) {
	for _, c := range []struct {
		what       string
		mode       fs.FileMode // initial mode of the directory; 0 if it does not exist
		full       bool
		dir, files fs.FileMode
		warned     bool
	}{
		{"new", 0, false, 0o700, 0o600, false},
		{"made for the store", 0o755, false, 0o700, 0o600, false},
		{"shared with a group", 0o2770, false, 0o770, 0o660, false},
		{"in use, for a group to make copies", 0o750, true, 0o750, 0o640, false},
		{"in use, open to all", 0o755, true, 0o755, 0o644, true},
	} {
		dir := filepath.Join(t.TempDir(), "data")
		if c.mode != 0 {
			if err := os.Mkdir(dir, 0o700); err != nil {
				t.Fatal(err)
			}
			mode := c.mode.Perm()
			if c.mode&0o2000 != 0 {
				mode |= fs.ModeSetgid
			}
			if err := os.Chmod(dir, mode); err != nil {
				t.Fatal(err)
			}
		}
		if c.full {
			if err := os.WriteFile(filepath.Join(dir, "notes"), nil, c.files); err != nil {
				t.Fatal(err)
			}
		}
		var log bytes.Buffer
		s, err := Open(vfs.Default, dir, Config{JournalFileBytes: 64 << 10, Log: slog.New(slog.NewTextHandler(&log, nil))})
		if err != nil {
			t.Fatal(err)
		}
		g := create(t, s, 1)
		appendWait(t, g, stamped(t, g, 1, 10))
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != c.dir {
			t.Errorf("%s: the directory is %v, want %v", c.what, info.Mode(), c.dir)
		}
		seen := 0
		err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			info, err := d.Info()
			if seen++; info.Mode().Perm()&^c.files != 0 {
				t.Errorf("%s: %s is %v, want %v at most", c.what, d.Name(), info.Mode(), c.files)
			}
			return err
		})
		if err != nil || seen < 6 {
			t.Errorf("%s: %d files, %v", c.what, seen, err)
		}
		if got := strings.Contains(log.String(), "data directory is world-readable"); got != c.warned {
			t.Errorf("%s: warning logged = %v", c.what, got)
		}
	}
}

// Files that root creates in a data directory must stay writable for a broker that runs as the directory's
// owner.
func TestFilesCreatedByRootBelongToDirectoryOwner(t *testing.T) {
	dir, owner := t.TempDir(), os.Geteuid()
	if owner == 0 {
		owner = 1234
		if err := os.Chown(dir, owner, owner); err != nil {
			t.Fatal(err)
		}
	}
	s, err := Open(vfs.Default, dir, Config{JournalFileBytes: 64 << 10, BallastReserve: -1})
	if err != nil {
		t.Fatal(err)
	}
	g := create(t, s, 1)
	appendWait(t, g, stamped(t, g, 1, 10))
	closeTest(t, s)
	seen := 0
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		if seen++; int(info.Sys().(*syscall.Stat_t).Uid) != owner {
			t.Errorf("%s belongs to %d, want %d", path, info.Sys().(*syscall.Stat_t).Uid, owner)
		}
		return nil
	})
	if err != nil || seen < 8 {
		t.Errorf("%d files and directories, %v", seen, err)
	}
}

//go:build ci

package compat

import (
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/node"
)

// fixture is the unpacked archive of a release.
type fixture struct {
	// dir holds the files that tools/released.sh saved beside the data.
	dir string
	// cfg opens the data, with a clock that starts one minute after it was written.
	cfg node.Config
}

func unpackRelease(t *testing.T, commit string) fixture {
	t.Helper()
	dir := t.TempDir()
	archives, err := filepath.Glob("testdata/*/" + commit + ".tar.gz")
	if err != nil || len(archives) != 1 {
		t.Fatalf("the archives of %s are %v, %v", commit, archives, err)
	}
	clock := unpack(t, archives[0], dir)
	return fixture{dir, node.Config{Dir: filepath.Join(dir, "data"), Clock: clock, Bucket: loadBucket(t, dir)}}
}

// forEachSource runs a subtest on each form in which the given releases have stored their data.
func forEachSource(t *testing.T, commits []string, test func(*testing.T, fixture)) {
	for _, commit := range commits {
		for _, source := range []string{"data directory", "recovery manifest", "backup in a bucket", "backup in a directory"} {
			t.Run(commit+"/"+source, func(t *testing.T) { test(t, restore(t, commit, source)) })
		}
	}
}

func restore(t *testing.T, commit, source string) fixture {
	t.Helper()
	f := unpackRelease(t, commit)
	if source == "data directory" {
		return f
	}
	f.cfg.Dir = filepath.Join(f.dir, "restored")
	target := archive.Target{FS: vfs.Default, Path: f.cfg.Dir, Clock: f.cfg.Clock}
	clusters, err := archive.ListRecoverable(t.Context(), f.cfg.Bucket)
	if err != nil || len(clusters) != 1 {
		t.Fatalf("recoverable clusters: %+v, %v", clusters, err)
	}
	switch source {
	case "recovery manifest":
		_, err = archive.RecoveryOf(f.cfg.Bucket, clusters[0].Owner).Restore(t.Context(), target)
	case "backup in a bucket":
		_, err = archive.InBucket(f.cfg.Bucket).Restore(t.Context(), target)
	case "backup in a directory":
		_, err = archive.InDirectory(vfs.Default, "../../cli/backup/testdata/released/"+commit).Restore(t.Context(), target)
	}
	if err != nil {
		t.Fatal(err)
	}
	return f
}

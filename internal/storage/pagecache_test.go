package storage

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/testing/faultfs"
)

// A killed process leaves a batch in the page cache. The next process reports that batch, so it must sync it.
func TestTailRecoveredFromPageCacheSurvivesPowerLoss(t *testing.T) {
	disk := faultfs.New(faultfs.Config{})
	s := openTest(t, disk)
	g := create(t, s, 1)
	appendWait(t, g, stamped(t, g, 1, 100))
	unsynced := stamped(t, g, 1, 100)
	closeTest(t, s)
	f, err := disk.OpenReadWrite(disk.PathJoin("d", g.path), vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteAt(unsynced, g.durable.length)
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}

	s = openTest(t, disk)
	defer closeTest(t, s)
	g, _ = s.Segment(1)
	if n, err := records(g); n != 2 || err != nil {
		t.Fatalf("recovered %d records, %v; want 2", n, err)
	}
	afterPowerCut(t, disk.Crash(faultfs.CrashOptions{}), 2)
}

//go:build ci

package backup_test

import (
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

// Two backups share a segment file, and the older one needs only a prefix of it. With Reread, damaged data that
// the cluster still has is copied again.
func TestDamageIsReportedOnlyForAffectedBackups(t *testing.T) {
	c := newCluster(t)
	disk := faultfs.New(faultfs.Config{})
	dir := backup.NewDir(disk, "/b")
	var made []archive.Created
	for range 2 {
		c.produce(1)
		b, err := dir.Create(t.Context(), c.Admin(), archive.Config{})
		if err != nil {
			t.Fatal(err)
		}
		made = append(made, b)
	}
	names, err := disk.List("/b/segments")
	if err != nil || len(names) != 1 {
		t.Fatalf("%v, %v", names, err)
	}
	f, err := disk.OpenReadWrite("/b/segments/"+names[0], vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte("altered"), int64(made[1].Bytes)-100); err != nil {
		t.Fatal(err)
	}
	_ = f.Close()

	got, err := dir.Verify(t.Context(), "", nil)
	if err != nil || len(got.Problems) != 1 || got.Problems[0].Backup != made[1].Name || !strings.Contains(got.Problems[0].Error(), names[0]) {
		t.Fatalf("%+v, %v", got, err)
	}
	if got, err := dir.Verify(t.Context(), made[0].Name, nil); err != nil || len(got.Problems) > 0 {
		t.Errorf("Verify of the older backup = %+v, %v", got, err)
	}
	if _, err := dir.Create(t.Context(), c.Admin(), archive.Config{Reread: true}); err != nil {
		t.Fatal(err)
	}
	if got, err := dir.Verify(t.Context(), "", nil); err != nil || got.Backups != 3 || len(got.Problems) > 0 {
		t.Errorf("Verify after recopying = %+v, %v", got, err)
	}
}

//go:build ci

package backup_test

import (
	"os"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
)

// The backups in testdata/released were written by tools/released.sh.
func TestReleasedBackupRestores(t *testing.T) {
	for commit, access := range map[string]archive.Coverage{
		"7867cce": archive.NoAccess, "dae24d8e": archive.AccessWithoutSecrets, "8033b700": archive.AccessWithoutSecrets,
	} {
		t.Run(commit, func(t *testing.T) { restoreReleased(t, commit, access) })
	}
}

func restoreReleased(t *testing.T, commit string, access archive.Coverage) {
	path := t.TempDir() // a restore into a running broker writes to the directory
	must(t, os.CopyFS(path, os.DirFS("testdata/released/"+commit)))
	dir := backup.NewDir(vfs.Default, path)
	if v, err := dir.Verify(t.Context(), "", nil); err != nil || len(v.Problems) > 0 {
		t.Fatalf("verify: %+v, %v", v, err)
	}
	t.Run("new cluster", func(t *testing.T) {
		s := serve(t, restoreDisk(t, dir, &acl.BackupKey{1}, access), false, 0)
		checkReleasedData(s, commit)
		group, err := dial(t, s.nativeAddr).Group("orders", "billing").Describe(t.Context())
		if err != nil || group.Lag.Records != 50 {
			t.Errorf("the group lags by %d records, want 50: %v", group.Lag.Records, err)
		}
	})
	t.Run("running cluster", func(t *testing.T) {
		s := serve(t, newDisk(), false, 0)
		c := dial(t, s.nativeAddr)
		_, err := c.Admin().CreateTenant(t.Context(), "acme", nil)
		must(t, err)
		must(t, c.Admin().DeleteTopic(t.Context(), "redis"))
		must(t, c.Admin().DeleteTopic(t.Context(), "redis.streams"))
		_, err = dir.RestoreTopics(t.Context(), backup.TopicTarget{Client: c, Scratch: t.TempDir()})
		must(t, err)
		checkReleasedData(s, commit)
	})
}

func checkReleasedData(s *server, commit string) {
	t, c := s.t, dial(s.t, s.nativeAddr)
	t.Helper()
	records := map[string]int{"orders": 80, "acme/default/orders": 1}
	if commit == "8033b700" {
		records["clicks"], records["clicks-copy"] = 61, 61 // partitioned topics
	}
	for topic, want := range records {
		reading, err := c.Read(t.Context(), topic, client.FromStart())
		must(t, err)
		got := 0
		for _, err := range reading.All() {
			must(t, err)
			got++
		}
		if got != want {
			t.Errorf("%s has %d records, want %d", topic, got, want)
		}
	}
	for command, want := range map[string]string{
		"GET number": "41", "XRANGE events - +": "1-1 n one 2-1 n two 3-1 n three", "XPENDING events workers": ":1 2-1 2-1 ada 1",
	} {
		if got := s.redis(command); got != want {
			t.Errorf("%s returns %q, want %q", command, got, want)
		}
	}
	checkStream(s, "chat", streamResponse{code: 200, body: "one,two,"})
	checkStream(s, "branch", streamResponse{code: 200, body: "one,other", closed: true})
}

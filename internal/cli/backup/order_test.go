//go:build ci

package backup_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/status"
)

// take reads and commits n records as the member m.
func (c *cluster) take(m *client.Member, n int) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	for n > 0 {
		recs, err := m.PollMax(ctx, n)
		if err != nil {
			c.t.Fatal(err)
		}
		n -= len(recs)
		if err := m.Commit(ctx); err != nil {
			c.t.Fatal(err)
		}
	}
}

// beforeCuts is a cluster that ignores the request for a cut, like the releases up to dae24d8e.
type beforeCuts struct{ *client.Admin }

func (b beforeCuts) BackupCut(ctx context.Context, _ *client.BackupCut) (client.BackupCut, error) {
	page, err := b.BackupCatalog(ctx, "", "")
	return client.BackupCut{BackupCatalog: page}, err
}

func TestBackupOfClusterBelowFloorNamesCommandToUse(t *testing.T) {
	t.Parallel()
	_, err := backup.NewDir(newDisk(), "/b").Create(t.Context(), beforeCuts{newCluster(t).Admin()}, archive.Config{})
	if status.CodeOf(err) != status.NotSupported || !strings.Contains(err.Error(), "command of that older release") {
		t.Errorf("got %v, want a request to use the cluster's own command", err)
	}
}

package backup_test

import (
	"context"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

// reading is a cluster in which a group consumes more records whenever the backup fetches the groups' state.
type reading struct {
	*cluster
	member *client.Member
}

func (r *reading) BackupCatalog(ctx context.Context, topic, after string) (client.BackupCatalog, error) {
	if topic == "_quire.readers" {
		r.produce(3)
		r.take(r.member, 3)
	}
	return r.cluster.Admin().BackupCatalog(ctx, topic, after)
}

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

// Even without a cut, every record that a group has committed is in the backup, so the restored group resumes with the next record.
func TestRestoredGroupIsNotAheadOfTopic(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.produce(3)
	member, err := c.Group("orders", "g").Join(t.Context(), client.MemberSessionTimeout(time.Second))
	if err != nil {
		t.Fatal(err)
	}
	c.take(member, 3)
	dir := backup.NewDir(faultfs.New(faultfs.Config{}), "/b")
	if _, err := dir.Create(t.Context(), &reading{c, member}, archive.Config{}); err != nil {
		t.Fatal(err)
	}
	there := &cluster{Client: c.restored(dir), t: t}
	if n := count(t, there.Client, "orders"); n != 6 {
		t.Errorf("the backup has %d records, want the 6 that the group had read when its state was copied", n)
	}
	info, err := there.Group("orders", "g").Describe(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if member, err = there.Group("orders", "g").Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	there.produce(2)
	there.take(member, int(info.Lag.Records)+2)
}

//go:build ci

package backup_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// restored restores the backup in dir to a new cluster and returns a client for it.
func (c *cluster) restored(dir *backup.Dir) *client.Client {
	c.t.Helper()
	there := &cluster{t: c.t, disk: newDisk()}
	if _, err := dir.Restore(c.t.Context(), archive.Target{FS: there.disk, Path: "/data"}); err != nil {
		c.t.Fatal(err)
	}
	there.open()
	return there.Client
}

// After a restore, settled records stay settled, delayed records are delivered, and dead letters are kept.
func TestRestoreKeepsQueueState(t *testing.T) {
	c := newCluster(t)
	for _, value := range []string{"done", "dead", "later", "new"} {
		if _, err := c.Produce(t.Context(), "orders", record.Record{Value: []byte(value)}); err != nil {
			t.Fatal(err)
		}
	}
	jobs, err := c.Queue("orders", "q").Claim(t.Context(), 3)
	if err != nil || len(jobs) != 3 {
		t.Fatalf("%d records, %v", len(jobs), err)
	}
	for i, settle := range []func(*client.Queue, string) error{
		func(q *client.Queue, receipt string) error { return q.Ack(t.Context(), receipt) },
		func(q *client.Queue, receipt string) error { return q.Reject(t.Context(), receipt) },
		func(q *client.Queue, receipt string) error { return q.Nack(t.Context(), time.Second, receipt) },
	} {
		if err := settle(c.Queue("orders", "q"), jobs[i].Receipt); err != nil {
			t.Fatal(err)
		}
	}
	dir := backup.NewDir(faultfs.New(faultfs.Config{}), "/b")
	if _, err := dir.Create(t.Context(), c.Admin(), archive.Config{}); err != nil {
		t.Fatal(err)
	}
	queue := c.restored(dir).Queue("orders", "q")
	var dead, got []string
	for len(got) < 2 {
		jobs, err := queue.Claim(t.Context(), 10, client.ClaimMaxWait(10*time.Second))
		if err != nil || len(jobs) == 0 {
			t.Fatalf("after %q: %d records, %v", got, len(jobs), err)
		}
		for i := range jobs {
			got = append(got, string(jobs[i].Value))
		}
	}
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.After(time.Minute); len(dead) == 0; { // it may not have been written yet
		for letter, err := range queue.DeadLetters(t.Context()) {
			if err != nil {
				t.Fatal(err)
			}
			dead = append(dead, string(letter.Value))
		}
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatal("timed out waiting for a dead letter")
		}
	}
	if slices.Sort(got); !slices.Equal(dead, []string{"dead"}) || !slices.Equal(got, []string{"later", "new"}) {
		t.Errorf("dead letters = %q, claimable records = %q", dead, got)
	}
}

// Age-based retention must not delete the records of an old backup when the restored cluster starts.
func TestRetentionDoesNotDeleteRestoredRecords(t *testing.T) {
	c := newCluster(t)
	c.produce(1)
	dir := backup.NewDir(faultfs.New(faultfs.Config{}), "/b")
	if _, err := c.Admin().AlterTopic(t.Context(), "orders", map[string]string{"retention-age": "7d"}); err != nil {
		t.Fatal(err)
	}
	if _, err := dir.Create(t.Context(), c.Admin(), archive.Config{}); err != nil {
		t.Fatal(err)
	}
	for days, want := range map[int][]archive.Setting{6: nil, 8: {{Topic: "orders", Name: "retention-age", Value: "7d"}}} {
		there := &cluster{t: t, disk: newDisk()}
		got, err := dir.Restore(t.Context(), archive.Target{
			FS: there.disk, Path: "/data", Clock: func() time.Time { return time.Now().AddDate(0, 0, days) },
		})
		if err != nil || !slices.Equal(got.Later, want) {
			t.Fatalf("after %d days: %+v, %v", days, got.Later, err)
		}
		there.open()
		topic, err := there.Admin().DescribeTopic(t.Context(), "orders")
		if age := topic.Settings["retention-age"]; err != nil || (age == "7d") != (want == nil) {
			t.Errorf("after %d days the topic has a retention-age of %q, %v", days, age, err)
		}
		there.close()
	}
}

// Cursors and versions issued after the backup must not be mistaken for positions of new records in the
// restored cluster.
func TestCursorsFromAfterBackupAreNotMisread(t *testing.T) {
	c := newCluster(t)
	c.produce(5)
	if _, err := c.Admin().CreateTopic(t.Context(), "cache", client.TopicConfig{Type: "cache"}); err != nil {
		t.Fatal(err)
	}
	dir := backup.NewDir(faultfs.New(faultfs.Config{}), "/b")
	if _, err := dir.Create(t.Context(), c.Admin(), archive.Config{}); err != nil {
		t.Fatal(err)
	}
	for n := range 3 { // each start is a new epoch, as in the restored cluster
		if n > 0 {
			c.close()
			c.open()
		}
		c.produce(1)
	}
	seen, err := c.Fetch(t.Context(), "orders", client.FromStart())
	if err != nil || len(seen.Records) != 8 {
		t.Fatalf("%d records, %v", len(seen.Records), err)
	}
	version, err := c.Cache("cache").Put(t.Context(), []byte("k"), []byte("old"))
	if err != nil {
		t.Fatal(err)
	}

	now := c.restored(dir)
	for range 6 {
		if _, err := now.Produce(t.Context(), "orders", record.Record{Value: []byte("new")}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := now.Cache("cache").Put(t.Context(), []byte("k"), []byte("new")); err != nil {
		t.Fatal(err)
	}
	got, err := now.Fetch(t.Context(), "orders", client.FromCursor(seen.Cursor))
	if err != nil {
		t.Fatal(err)
	}
	if got.Gap == nil || len(got.Records) != 6 {
		t.Errorf("fetch from a cursor newer than the backup = %d records and gap %+v, want 6 and a gap", len(got.Records), got.Gap)
	}
	if _, err := now.Cache("cache").Put(t.Context(), []byte("k"), []byte("next"), client.IfVersion(version)); status.CodeOf(err) != status.ConditionFailed {
		t.Errorf("put at a version newer than the backup = %v, want condition_failed", err)
	}
}

// A broker whose disk was rolled back reuses segment IDs that the backups already have for other data.
func TestRolledBackClusterIsRejected(t *testing.T) {
	c := newCluster(t)
	dir := backup.NewDir(faultfs.New(faultfs.Config{}), "/b")
	create := func() error {
		c.produce(1)
		_, err := dir.Create(t.Context(), c.Admin(), archive.Config{})
		return err
	}
	if err := create(); err != nil {
		t.Fatal(err)
	}
	c.close()
	earlier := c.disk.Clone()
	for range 2 {
		c.open()
		if err := create(); err != nil {
			t.Fatal(err)
		}
		c.close()
	}
	c.disk = earlier
	c.open()
	if err := create(); status.CodeOf(err) != status.InvalidArgument || !strings.Contains(err.Error(), "rolled back") {
		t.Errorf("Create after a disk rollback = %v, want a rollback error", err)
	}
	if got, err := dir.Verify(t.Context(), "", nil); err != nil || got.Backups != 3 || len(got.Problems) > 0 {
		t.Errorf("%+v, %v", got, err)
	}
}

// The backups have more than the old disk. A new one would rotate them away, or mix their records with the cluster's.
func TestBackupOfOlderDiskIsRejected(t *testing.T) {
	changes := map[string]func(*cluster){
		"records": func(c *cluster) { c.produce(3) },
		"a topic": func(c *cluster) {
			_, err := c.Admin().CreateTopic(c.t.Context(), "new", client.TopicConfig{})
			must(c.t, err)
		},
	}
	for name, change := range changes {
		for _, restarts := range []bool{false, true} {
			for written := range 2 {
				t.Run(fmt.Sprintf("%s, restart %t, %d written", name, restarts, written), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						c, dir := &cluster{t: t, disk: newDisk()}, backup.NewDir(newDisk(), "/b")
						c.open()
						_, err := c.Admin().CreateTopic(t.Context(), "orders", client.TopicConfig{})
						must(t, err)
						c.produce(1)
						earlier := c.disk.Clone()
						if restarts {
							c.close()
							c.open()
						}
						change(c)
						create(t, dir, c, archive.Config{})
						c.close()
						c.disk = earlier
						c.open()
						c.produce(written)
						if _, err := dir.Create(t.Context(), c.Admin(), archive.Config{Keep: 1}); err == nil || !strings.Contains(err.Error(), "rolled back") {
							t.Errorf("got %v, want an error that names the rollback", err)
						}
					})
				})
			}
		}
	}
}

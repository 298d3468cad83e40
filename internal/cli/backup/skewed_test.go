//go:build ci

package backup_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// The backup, which tools/skewed-backup.sh wrote with release dae24d8e, has reminders that are both scheduled and
// unread, and orders that are both open and dead.
func TestSkewedBackupDeliversEachJobOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, disk := backup.NewDir(vfs.Default, "testdata/skewed"), newDisk()
		about, _, err := dir.Load(t.Context(), "")
		must(t, err)
		virtual.Sleep(time.Until(about.Ended.Add(time.Minute))) // the reminders are due
		_, err = dir.Restore(t.Context(), archive.Target{FS: disk, Path: "/data"})
		must(t, err)
		for topic, name := range map[string]string{"reminders": "sender", "orders": "billing"} {
			done := map[string]int{}
			for range 2 {
				c := openInMemory(t, disk, nil)
				c.drain(c.Queue(topic, name), done)
				_, err := c.Queue(topic, name).RedriveAll(t.Context())
				must(t, err)
				c.close()
			}
			c := openInMemory(t, disk, nil)
			reading, err := c.Read(t.Context(), topic, client.FromStart())
			must(t, err)
			for rec, err := range reading.All() {
				if must(t, err); done[string(rec.Value)] != 1 {
					t.Errorf("job %s of %s was done %d times", rec.Value, topic, done[string(rec.Value)])
				}
			}
			c.close()
		}
	})
}

// drain acknowledges all jobs of a queue, and counts them by value.
func (c *cluster) drain(q *client.Queue, done map[string]int) {
	for {
		jobs, err := q.Claim(c.t.Context(), 20, client.ClaimMaxWait(time.Second))
		if must(c.t, err); len(jobs) == 0 {
			return
		}
		var receipts []string
		for i := range jobs {
			done[string(jobs[i].Value)]++
			receipts = append(receipts, jobs[i].Receipt)
		}
		must(c.t, q.Ack(c.t.Context(), receipts...))
	}
}

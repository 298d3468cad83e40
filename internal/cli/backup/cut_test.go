//go:build ci

package backup_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// changing is a cluster that changes right after each of its first cuts.
type changing struct {
	*client.Admin
	changes []func()
	// fail, if not nil, is the error for reading the records of the topic with this ID.
	fail  error
	topic string
}

func (c *changing) BackupCut(ctx context.Context, previous *client.BackupCut) (client.BackupCut, error) {
	page, err := c.Admin.BackupCut(ctx, previous)
	if len(c.changes) > 0 {
		c.changes[0]()
		c.changes = c.changes[1:]
	}
	return page, err
}

func (c *changing) BackupRecords(ctx context.Context, p client.BackupPart) (client.BackupRecords, error) {
	if c.fail != nil && fmt.Sprintf("%x", p.Topic) == c.topic {
		return client.BackupRecords{}, c.fail
	}
	return c.Admin.BackupRecords(ctx, p)
}

func (c *cluster) backUpWhile(changes ...func()) (*client.Client, archive.Created) {
	c.t.Helper()
	dir := backup.NewDir(newDisk(), "/b")
	done, err := dir.Create(c.t.Context(), &changing{Admin: c.Admin(), changes: changes}, archive.Config{})
	must(c.t, err)
	disk := newDisk()
	_, err = dir.Restore(c.t.Context(), archive.Target{FS: disk, Path: "/data"})
	must(c.t, err)
	return openInMemory(c.t, disk, nil).Client, done
}

func count(t *testing.T, c *client.Client, topic string) int {
	t.Helper()
	page, err := c.Fetch(t.Context(), topic, client.FromStart())
	if status.CodeOf(err) == status.TopicNotFound {
		return -1
	}
	must(t, err)
	return len(page.Records)
}

func TestBackupEndsAtItsCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newInMemory(t, nil)
		c.produce(2)
		there, done := c.backUpWhile(func() { c.produce(9) })
		if n := count(t, there, "orders"); n != 2 || !done.Cut || done.Partial() {
			t.Errorf("the backup has %d records and the summary %+v, want the 2 of a complete cut", n, done.Summary)
		}
	})
}

// If only the compacted topic were copied again, the counter would be ahead of the orders that it counts.
func TestCompactionAfterCutMovesWholeCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newInMemory(t, nil)
		_, err := c.Admin().CreateTopic(t.Context(), "count", client.TopicConfig{Type: client.TopicCounter})
		must(t, err)
		order := func() {
			c.produce(1)
			_, err := c.Counter("count").Add(t.Context(), []byte("n"), 1)
			must(t, err)
		}
		compact := func() {
			order()
			must(t, c.Admin().CompactTopic(t.Context(), "count"))
			<-time.After(time.Minute) // until the files are deleted
		}
		order()
		there, done := c.backUpWhile(compact, compact, order)
		sum, err := there.Counter("count").Get(t.Context(), []byte("n"))
		if n := count(t, there, "orders"); err != nil || n != 3 || sum != 3 || done.Partial() {
			t.Errorf("the backup has %d orders and counts %d, want 3; error %v, stale %v", n, sum, err, done.Stale)
		}
	})
}

func TestBackupFollowsRecordsOutOfDeletedTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newInMemory(t, nil)
		c.produce(1)
		there, _ := c.backUpWhile(func() {
			_, err := c.Admin().CreateTopic(t.Context(), "archive", client.TopicConfig{})
			must(t, err)
			_, err = c.Produce(t.Context(), "archive", record.Record{Value: []byte("0")})
			must(t, err)
			must(t, c.Admin().DeleteTopic(t.Context(), "orders"))
		})
		if old, moved := count(t, there, "orders"), count(t, there, "archive"); old != -1 || moved != 1 {
			t.Errorf("the backup has %d records in the deleted topic and %d in the new one", old, moved)
		}
	})
}

// A delayed job is in the schedule, but not in the older copy of its topic. A new record then gets its offset.
func TestDelayedJobOfStaleTopicHidesNoNewJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newInMemory(t, nil)
		c.produce(1)
		dir := c.backUp()
		for range 3 {
			_, err := c.Produce(t.Context(), "orders", record.Record{Value: []byte("old"), NotBefore: time.Now().Add(time.Hour)})
			must(t, err)
		}
		jobs, err := c.Queue("orders", "q").Claim(t.Context(), 10)
		must(t, err)
		must(t, jobs[0].Ack(t.Context()))
		virtual.Sleep(time.Minute)
		d, err := c.Admin().DescribeTopic(t.Context(), "orders")
		must(t, err)
		_, err = dir.Create(t.Context(), &changing{Admin: c.Admin(), topic: d.ID, fail: status.New(status.Unavailable, "down")}, archive.Config{})
		must(t, err)

		there := startRestored(t, dir)
		virtual.Sleep(2 * time.Hour)
		there.n = 100
		there.produce(6)
		var delivered []string
		for range 3 {
			jobs, err := there.Queue("orders", "q").Claim(t.Context(), 20, client.ClaimMaxWait(time.Second))
			must(t, err)
			for _, job := range jobs {
				delivered = append(delivered, string(job.Value[:3]))
				must(t, job.Ack(t.Context()))
			}
		}
		if q, err := there.Queue("orders", "q").Describe(t.Context()); fmt.Sprint(delivered) != "[100 101 102 103 104 105]" || err != nil || q.Depth != 0 {
			t.Errorf("delivered %v, want each new job once; the queue: %+v, %v", delivered, q, err)
		}
	})
}

//go:build ci

package backup_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

// Compaction has removed the first value from the log while its job was open.
func TestRestoredQueueOfCacheKeepsOpenJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := newCluster(t), t.Context()
		_, err := c.Admin().CreateTopic(ctx, "prices", client.TopicConfig{Type: client.TopicCache})
		must(t, err)
		queue := c.Queue("prices", "q")
		_, err = queue.Alter(ctx, map[string]string{"order": "key"})
		must(t, err)
		for _, value := range []string{"old", "new"} {
			_, err := c.Cache("prices").Put(ctx, []byte("tea"), []byte(value))
			must(t, err)
		}
		_, err = queue.Claim(ctx, 10)
		must(t, err)
		tasks.Pause(ctx, 2*time.Second)
		must(t, c.Admin().CompactTopic(ctx, "prices"))
		tasks.Pause(ctx, 2*time.Second)
		if res, err := c.Fetch(ctx, "prices", client.FromStart()); err != nil || len(res.Records) != 1 {
			t.Fatalf("the cache was not compacted: %+v, %v", res, err)
		}
		dir := backup.NewDir(faultfs.New(faultfs.Config{}), "/b")
		_, err = dir.Create(ctx, c.Admin(), archive.Config{})
		must(t, err)

		queue = c.restored(dir).Queue("prices", "q")
		for _, want := range []string{"old", "new"} {
			jobs, err := queue.Claim(ctx, 10, client.ClaimMaxWait(time.Minute))
			if err != nil || len(jobs) != 1 || string(jobs[0].Value) != want {
				t.Fatalf("claimed %+v, %v; want the job %q", jobs, err, want)
			}
			must(t, queue.Ack(ctx, jobs[0].Receipt))
		}
		if jobs, err := queue.Claim(ctx, 10, client.ClaimMaxWait(time.Second)); err != nil || len(jobs) > 0 {
			t.Errorf("claimed %+v, %v; want no further job", jobs, err)
		}
	})
}

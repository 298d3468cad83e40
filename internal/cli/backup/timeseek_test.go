//go:build ci

package backup_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/testing/faultbucket"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
)

func TestEveryRestoreSeeksByTimeAndSummarizesAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket, ctx := faultbucket.New(), t.Context()
		c := newInMemory(t, bucket, "local-bytes", "1")
		_, err := c.Admin().AlterTopic(ctx, "orders", map[string]string{"partitions": "1"})
		must(t, err)
		orders, err := c.node.Topics.Lookup("orders")
		must(t, err)
		for _, millis := range []int64{90, 20, 50, 10, 70, 30} {
			b := batch.NewBuilder(batch.Options{Producer: new(batch.KafkaMark{}.Producer())})
			must(t, b.AddSequenced(&record.Record{Time: time.UnixMilli(millis)}, 1))
			must(t, c.Admin().RestoreBatch(ctx, "orders", 0, b.Finish()))
			_, err = orders.SealSegments(ctx)
			must(t, err)
		}
		p, err := orders.Partition(0)
		must(t, err)
		must(t, p.Trim(ctx, 1))
		virtual.Sleep(2 * time.Minute)

		expect := func(what string, there *cluster, topic string) {
			found, err := there.node.Topics.Lookup(topic)
			must(t, err)
			p, err := found.Partition(0)
			must(t, err)
			for range 2 { // before and after the summaries
				first, err := p.SeekRecordTime(ctx, 21_000)
				must(t, err)
				highest, err := p.SeekHighestTime(ctx)
				if must(t, err); first.Offset != 2 || highest.Offset != 4 {
					t.Errorf("%s has 21 ms at %+v and the highest time at %+v, want the offsets 2 and 4", what, first, highest)
				}
				virtual.Sleep(10 * time.Second)
			}
			for _, g := range p.Range().Segments {
				if g.Users > 0 && g.End > p.Range().First().Offset && g.Times == nil {
					t.Errorf("%s has no summary of segment %v", what, g.ID)
				}
			}
		}
		dir, disk := backup.NewDir(faultfs.New(faultfs.Config{}), "/b"), newDisk()
		create(t, dir, c, archive.Config{})
		_, err = dir.Restore(ctx, archive.Target{FS: disk, Path: "/data"})
		must(t, err)
		restored := openInMemory(t, disk, nil)
		expect("a full restore", restored, "orders")
		_, err = dir.RestoreTopics(ctx, backup.TopicTarget{Client: restored.Client, Topic: "orders", As: "again"})
		must(t, err)
		expect("a restored topic", restored, "again")
		c.close()
		recovered, _ := recoverFrom(t, bucket, false)
		expect("a recovered cluster", recovered, "orders")
	})
}

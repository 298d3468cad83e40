//go:build simruntime

package clustersim

import (
	"context"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// A cluster and three restores of its backup each append records of their own. None may silently continue a reader of
// another.
func TestReaderOfAnotherRestoreIsWarned(t *testing.T) {
	scenario(t, func(w *world, a, _, _ *machine) {
		w.createAt(a, "t", client.TopicLog)
		var cursors []string
		appendAndRead := func(c *client.Client) string {
			for i := range 2 + len(cursors) {
				_, err := c.Produce(w.ctx, "t", record.Record{Value: value(i)})
				w.must(err)
			}
			end, err := c.Fetch(w.ctx, "t", client.FromEnd())
			w.must(err)
			return end.Cursor
		}
		source, dir := w.via(a), backup.NewDir(vfs.NewMem(), "backups")
		appendAndRead(source)
		_, err := dir.Create(w.ctx, source.Admin(), archive.Config{})
		w.must(err)
		cursors = append(cursors, appendAndRead(source))
		for range 3 {
			m := &machine{w: w, name: "restored", fs: newDisk(), alone: true}
			_, err := dir.Restore(w.ctx, archive.Target{FS: m.fs, Path: "d"})
			w.must(err)
			m.start()
			c := w.via(m)
			own := appendAndRead(c)
			for i, cursor := range cursors {
				if page, err := c.Fetch(w.ctx, "t", client.FromCursor(cursor)); status.CodeOf(err) != status.CursorInvalid && page.Gap == nil {
					w.failf("silent-skip", "the cursor of cluster %d returned %d records and no gap: %v", i, len(page.Records), err)
				}
			}
			cursors = append(cursors, own)
			_ = c.Close()
			m.terminate(m.proc)
		}
	})
}

// The group's offset is beyond the backup's records, as in a partial backup. Producers pass it before the group is used again.
func TestRestoredKafkaGroupSkipsNoNewRecord(t *testing.T) {
	withAllServers(t, func(w *world, n1, _ *machine) {
		const stored, committed = 2, 5
		w.createAt(n1, "t", client.TopicLog, "partitions=1", "segment-age=1s")
		for range stored {
			w.must(produce(w.admin, "t", 1)(w.ctx))
		}
		commit := kmsg.OffsetCommitRequest{Group: "g", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{
			{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: committed}}},
		}}
		_, err := commit.RequestWith(w.ctx, w.kafkaClient("admin"))
		w.must(err)
		dir := backup.NewDir(vfs.NewMem(), "backups")
		done, err := dir.Create(w.ctx, w.admin.Admin(), archive.Config{})
		w.must(err)
		w.withRestored(dir.Repository, done.Name, func(ctx context.Context, c *client.Client) {
			for range committed {
				w.must(produce(c, "t", 1)(ctx))
				time.Sleep(time.Second) // so that segments roll
			}
			offsets, err := w.kafkaClient("consumer", kgo.SeedBrokers("restored"+kafkaPort)).committed(ctx, "g", "t")
			if w.must(err); offsets[0] != stored {
				w.failf("kafka-skipped", "the restored group has the offsets %v, want %d", offsets, stored)
			}
		})
	})
}

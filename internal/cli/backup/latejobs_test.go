//go:build ci

package backup_test

import (
	"context"
	"fmt"
	"maps"
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/record"
)

// earlierEnds is a source whose cuts end some segments at given offsets.
type earlierEnds struct {
	*client.Admin
	ends map[uint64]uint64
}

func (s earlierEnds) BackupCut(ctx context.Context, previous *client.BackupCut) (client.BackupCut, error) {
	page, err := s.Admin.BackupCut(ctx, previous)
	maps.Copy(page.Ends, s.ends)
	return page, err
}

// backUpDuring commits tx, and returns a backup in which it has yet to write to orders.
func (c *cluster) backUpDuring(tx *client.Tx) *backup.Dir {
	ctx, source := c.t.Context(), earlierEnds{c.Admin(), map[uint64]uint64{}}
	before := ok(c.Admin().BackupCut(ctx, nil))
	for _, r := range ok(c.node.Topics.Lookup("orders")).Info().Ranges {
		if !r.Sealed() {
			source.ends[uint64(r.Open.ID)] = before.Ends[uint64(r.Open.ID)]
		}
	}
	ok(c.Commit(ctx, tx, "once")) // its entry stays until time passes
	dir := backup.NewDir(newDisk(), "/b")
	ok(dir.Create(ctx, source, archive.Config{}))
	return dir
}

func TestJobOfUnfinishedTransactionIsRestoredAfterEarlierJobs(t *testing.T) {
	forEachShape(t, func(t *testing.T, c *cluster, grow func()) {
		ctx := t.Context()
		ok(c.Queue("orders", "q").Alter(ctx, map[string]string{"order": "key"}))
		ok(c.Admin().CreateTopic(ctx, "others", client.TopicConfig{}))
		c.produceJobs(2, 1)
		grow()
		c.produceJobs(2, 1)
		var tx client.Tx
		tx.Append("others", record.Record{Value: []byte("other")})
		tx.Append("orders", record.Record{Key: []byte("k0"), Value: []byte("late")})
		to := backup.TopicTarget{Client: c.Client, Topic: "orders", As: "again", ScratchFS: newDisk()}
		done := ok(c.backUpDuring(&tx).RestoreTopics(ctx, to)).Topics[0]
		expect(t, "records and warnings", fmt.Sprint(done.Records, done.Warnings), "4 []")
		ok(c.Produce(ctx, "again", record.Record{Key: []byte("k0"), Value: []byte("new")}))
		expect(t, "jobs", finishJobs(t, c.Queue("again", "q")), "[0 1 2 3 late new]")
	})
}

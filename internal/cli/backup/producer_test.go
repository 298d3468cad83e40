//go:build ci

package backup_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/quiretest"
)

// A producer can outlive its cluster. If its successor got the same session number, the successor's records would be
// dropped as duplicates.
func TestRestoresDoNotReissueProducerSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source, dir := quiretest.New(t), backup.NewDir(newDisk(), "/b")
		source.CreateTopic("orders", client.TopicConfig{})
		_, err := dir.Create(t.Context(), source.Client().Admin(), archive.Config{})
		must(t, err)
		issued := uint64(time.Now().UnixMicro()) + 1_000_000 // the source opens a million sessions after the backup
		for restore := range 2 {
			virtual.Sleep(time.Second)
			disk := newDisk()
			_, err := dir.Restore(t.Context(), archive.Target{FS: disk, Path: "/data"})
			must(t, err)
			b, err := node.Open(node.Config{Dir: "/data", FS: disk, Store: storage.Config{JournalFileBytes: 1 << 20}})
			must(t, err)
			_, session, err := b.Topics.Sessions().OpenProducer("orders", "importer")
			if err != nil || session <= issued {
				t.Errorf("restore %d opened session %d after session %d: %v", restore, session, issued, err)
			}
			issued = session
			must(t, b.Close())
		}
	})
}

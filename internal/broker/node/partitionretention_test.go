//go:build ci

package node_test

import (
	"crypto/rand"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
)

func TestBusyPartitionDoesNotDisplaceQuietOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const share, limit = 256 << 10, 1 << 20
		b := open(t, vfs.NewMem())
		create(t, b, "t", map[string]string{"partitions": "4", "retention-bytes": "1MiB", "segment-age": "10s"})
		fill := func(partition int32) {
			value := make([]byte, 16<<10)
			for range 2 * limit / len(value) {
				_, _ = rand.Read(value) // it never fails
				piece := batch.NewBuilder(batch.Options{Producer: new(batch.KafkaMark{}.Producer())})
				if err := piece.AddSequenced(&record.Record{Value: value, Time: time.Now()}, 1); err != nil {
					t.Fatal(err)
				}
				if _, err := appendPieces(partitionOf(t, b, "t", partition), piece.Finish()); err != nil {
					t.Fatal(err)
				}
			}
			virtual.Sleep(time.Second)
		}
		expectSize := func(partition int32, least, most int64) {
			t.Helper()
			if n := partitionOf(t, b, "t", partition).Bytes(); n < least || n > most {
				t.Errorf("partition %d has %d bytes, want %d to %d", partition, n, least, most)
			}
		}
		expectOffset(t, 0, partitionOf(t, b, "t", 1), kafkaPiece(batch.KafkaMark{}, numbers(0, 10)...))
		virtual.Sleep(11 * time.Second) // seals the segment

		fill(0)
		expectSize(0, limit-share/4, limit+share/2) // it borrows the room of the others
		fill(2)
		expectSize(0, share, share+share/2)
		expectSize(2, share, limit-share/2)
		expectEveryOffset(t, partitionOf(t, b, "t", 1), 0, 10)
	})
}

package leader

import (
	"testing"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// fullDisk is a Disk that has only its reserve left.
type fullDisk struct{ reserve int64 }

func (d fullDisk) Check(p batch.Priority, bytes int64) error {
	if p == batch.Ordinary || bytes > d.reserve {
		return ErrDiskFull
	}
	return nil
}

func (fullDisk) Stalled() bool               { return false }
func (fullDisk) PutPriority() batch.Priority { return batch.Ordinary }
func (fullDisk) SegmentBytes() uint64        { return 1 << 20 }

// However few records are left to copy, their copy takes whole disk blocks.
func TestDeletesLeaveDiskBlocksForSmallCopy(t *testing.T) {
	const block, tombstone = 4 << 10, 100
	for reserve, wantWait := range map[int64]bool{block: true, 100 * block: false} {
		r := newRuleRange(t, catalog.Cache, ruleNone)
		for range 10 {
			r.mustWriteKey(KeyWrite{})
		}
		r.cfg.Disk = fullDisk{reserve}
		if got := r.starvesCompaction(tombstone); got != wantWait {
			t.Errorf("with a reserve of %d bytes, a delete waits for compaction: %v, want %v", reserve, got, wantWait)
		}
	}
}

package topics

import (
	"time"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage"
)

// copySpaceInterval is how often the disk reserve is adjusted to the segments that compaction may have to copy.
const copySpaceInterval = 5 * time.Second

// diskLoop keeps the disk reserve large enough for compaction.
func (b *Manager) diskLoop() {
	ticker := time.NewTicker(copySpaceInterval)
	defer ticker.Stop()
	for {
		b.store.ReserveCopySpace(b.isCompacted)
		select {
		case <-b.ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// isCompacted reports whether a segment belongs to a cache or counter.
func (b *Manager) isCompacted(seg *storage.Info) (compacted bool) {
	b.control.View(func(c *catalog.Catalog) {
		t, ok := c.TopicOf(seg.Range)
		compacted = ok && t.Type.Compacts()
	})
	return compacted
}

package topics

import (
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// retentionEvicts reports whether retention deletes the topic's keys before it removes their records. An older leader would
// take that request for a compaction, so until all nodes are upgraded the keys go without tombstones.
func (t *Topic) retentionEvicts(info *catalog.Topic) bool {
	return info.Type.Compacts() && t.b.Level().Has(feature.RetentionEvicts)
}

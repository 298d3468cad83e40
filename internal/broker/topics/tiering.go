package topics

import (
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// validateTiering rejects local limits that this cluster cannot enforce.
func (b *Manager) validateTiering(s catalog.Settings) error {
	switch {
	case !s.Tiered():
		return nil
	case !b.maps.HasBucket():
		return status.New(status.NotSupported,
			"local-age and local-bytes require a bucket: start every node with --bucket s3://BUCKET/PREFIX, or set both to 0")
	}
	return b.RequireFeatureLevel(catalog.TierLevel, "setting local-age or local-bytes")
}

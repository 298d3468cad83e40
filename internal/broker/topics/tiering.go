package topics

import (
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// validateTiering rejects local limits that this cluster cannot enforce.
func (b *Manager) validateTiering(s catalog.Settings) error {
	if !s.Tiered() {
		return nil
	}
	if err := s.CheckBucket(b.maps.HasBucket()); err != nil {
		return err
	}
	return b.RequireFeature(feature.Tiering, "setting local-age or local-bytes")
}

package api

import "github.com/quirelog/quire/internal/base/feature"

// Supports reports whether all nodes of the cluster have a feature of the Kafka port.
func (k Kafka) Supports(f feature.Feature) bool { return k.s.backend.State.Level().Has(f) }

package topics

import (
	"context"

	"github.com/quirelog/quire/internal/base/feature"
)

// PinKafkaConsumers locks the nodes that lack feature.KafkaConsumers out of the cluster for good.
func (b *Manager) PinKafkaConsumers(ctx context.Context) error {
	return b.pinFeature(ctx, feature.KafkaConsumers, "the consumers of Kafka groups")
}

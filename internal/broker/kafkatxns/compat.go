package kafkatxns

import (
	"context"

	"github.com/quirelog/quire/internal/base/feature"
)

// enable locks the nodes that lack feature.KafkaTxns out of the cluster for good.
func (s *store) enable(ctx context.Context) error {
	return s.cfg.Topics.Enable(ctx, feature.KafkaTxns, "a Kafka transaction")
}

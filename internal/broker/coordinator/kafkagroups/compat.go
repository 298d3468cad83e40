package kafkagroups

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
)

// pinTimeout is how long a commit waits for the catalog, which it does not need otherwise.
const pinTimeout = time.Second

// mayNoteConsumer reports whether a request is a commit whose identity may be stored with its group. Until then, every client
// needs a permission on all the topics in which the group has offsets.
func (svc *Service) mayNoteConsumer(ctx context.Context, m *peerpb.KafkaGroupRequest) bool {
	if m.Op != peerpb.KafkaGroupRequest_OP_COMMIT || m.Identity == "" || !svc.b.Level().Has(feature.KafkaConsumers) {
		return false
	}
	if !svc.consumersPinned.Load() {
		ctx, cancel := context.WithTimeout(ctx, pinTimeout)
		defer cancel()
		if svc.b.PinKafkaConsumers(ctx) != nil {
			return false // the next commit tries again
		}
		svc.consumersPinned.Store(true)
	}
	return true
}

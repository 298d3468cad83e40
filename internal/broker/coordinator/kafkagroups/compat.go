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
	commits := m.Op == peerpb.KafkaGroupRequest_OP_COMMIT || m.Op == peerpb.KafkaGroupRequest_OP_TXN_COMMIT
	if !commits || m.Identity == "" || !svc.b.Level().Has(feature.KafkaConsumers) {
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

// RequireFeature returns not_supported unless all nodes know a request. If that would store something new, it locks older nodes out first.
func (svc *Service) RequireFeature(ctx context.Context, m *peerpb.KafkaGroupRequest) error {
	f, what := feature.KafkaTxns, "committing offsets in a Kafka transaction"
	switch m.Op {
	case peerpb.KafkaGroupRequest_OP_TXN_STEP, peerpb.KafkaGroupRequest_OP_TXN_COMMIT:
	case peerpb.KafkaGroupRequest_OP_BEAT, peerpb.KafkaGroupRequest_OP_MATCH:
		f, what = feature.BrokerAssigns, "group.protocol=consumer"
	default:
		return nil
	}
	if err := svc.b.Level().Require(f, what); err != nil || m.Op != peerpb.KafkaGroupRequest_OP_TXN_STEP && !Creates(m) {
		return err
	}
	return svc.b.Enable(ctx, f, what)
}

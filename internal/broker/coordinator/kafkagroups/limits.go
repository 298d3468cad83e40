package kafkagroups

import (
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/kafkagroup"
	"github.com/quirelog/quire/status"
)

// The names of the limits that Config.OnLimit receives. Package metrics explains them to operators.
const (
	memoryLimit = "kafka_group_memory"
	countLimit  = "kafka_groups"
	sizeLimit   = "kafka_group_size"
)

// NoteOutcome reports a request that was rejected for the number of groups or for the size of its group.
func (svc *Service) NoteOutcome(res *peerpb.KafkaGroupResponse, err error) {
	switch code := kafkagroup.Code(res.GetCode()); {
	case status.CodeOf(err) == status.LimitReached:
		svc.cfg.OnLimit(countLimit)
	case code == kafkagroup.GroupMaxSizeReached, code == kafkagroup.InvalidCommitOffsetSize, code == kafkagroup.MessageTooLarge:
		svc.cfg.OnLimit(sizeLimit)
	}
}

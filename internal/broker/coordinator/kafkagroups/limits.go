package kafkagroups

import (
	"github.com/quirelog/quire/internal/broker/rpc"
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

// growthOf estimates the bytes that a request would add to a group, and reports whether they are those of a new member.
func growthOf(s *kafkagroup.State, m *peerpb.KafkaGroupRequest) (growth int, newMember bool) {
	switch op := m.Op; {
	case op == peerpb.KafkaGroupRequest_OP_JOIN && Creates(m):
		return m.Join.SizeVT(), true
	case op == peerpb.KafkaGroupRequest_OP_BEAT && Creates(m) && s.SessionTimeout(m.Member) == 0:
		return m.Beat.SizeVT(), true
	case op == peerpb.KafkaGroupRequest_OP_BEAT, op == peerpb.KafkaGroupRequest_OP_MATCH:
		return s.SubscriptionGrowth(m.Member, m.Beat.GetNamed().GetNames()) + s.SubscriptionGrowth(m.Member, m.Beat.GetMatches()), false
	case op == peerpb.KafkaGroupRequest_OP_COMMIT:
		return s.Growth(offsetsOf(m.Topics)), false
	case op == peerpb.KafkaGroupRequest_OP_TXN_COMMIT:
		return s.TxnGrowth(offsetsOf(m.Topics)), false
	case op == peerpb.KafkaGroupRequest_OP_TXN_STEP && Creates(m):
		return s.BeginGrowth(rpc.KafkaTxnOf(m.Txn)), false
	}
	return 0, false
}

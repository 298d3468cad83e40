package kafkagroups

import (
	"errors"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/kafkagroup"
	"github.com/quirelog/quire/internal/state/kafkatxn"
)

// operation translates one request into calls of the state machine. Its responses share no mutable memory with the state.
type operation struct {
	svc     *Service
	state   *kafkagroup.State
	m       *peerpb.KafkaGroupRequest
	arrival kafkagroup.Arrival
	// notesConsumer lets a commit record its identity.
	notesConsumer bool
}

// apply performs the request once. It reports a rejection in the response.
func (op *operation) apply(now kafkagroup.Time) (*peerpb.KafkaGroupResponse, error) {
	m, res := op.m, &peerpb.KafkaGroupResponse{}
	var err error
	switch m.Op {
	case peerpb.KafkaGroupRequest_OP_JOIN:
		err = op.join(now, res)
	case peerpb.KafkaGroupRequest_OP_SYNC:
		err, res.Scope = op.sync(now, res), memberScopeOf(op.state, m.Member)
	case peerpb.KafkaGroupRequest_OP_HEARTBEAT:
		err, res.Scope = op.state.Heartbeat(now, callerOf(m)), memberScopeOf(op.state, m.Member)
	case peerpb.KafkaGroupRequest_OP_LEAVE:
		for _, member := range m.Members {
			res.Codes = append(res.Codes, rejectionOf(op.state.Leave(now, member.Id, member.Instance)).Code)
		}
	case peerpb.KafkaGroupRequest_OP_COMMIT:
		err = op.commit(now, res)
	case peerpb.KafkaGroupRequest_OP_FETCH_OFFSETS:
		err, res.Topics = op.state.CheckFetcher(now, callerOf(m)), op.fetchOffsets()
	case peerpb.KafkaGroupRequest_OP_TXN_STEP:
		err = op.state.Step(now, rpc.KafkaTxnOf(m.Txn), kafkatxn.Step(m.Step))
	case peerpb.KafkaGroupRequest_OP_TXN_COMMIT:
		err = op.commitInTxn(now, res)
	case peerpb.KafkaGroupRequest_OP_BEAT:
		err = op.beat(now, res)
	case peerpb.KafkaGroupRequest_OP_MATCH:
		err = op.state.Match(now, callerOf(m), m.Beat.GetPattern(), m.Beat.GetMatches(), op.catalog())
	case peerpb.KafkaGroupRequest_OP_DELETE_OFFSETS:
		for _, topic := range offsetsOf(m.Topics) {
			res.Codes = append(res.Codes, rejectionOf(op.state.DeleteOffsets(&topic)).Code)
		}
	case peerpb.KafkaGroupRequest_OP_SUMMARIZE, peerpb.KafkaGroupRequest_OP_DESCRIBE:
		op.describe(res)
	default:
		return nil, coord.ErrUnexpectedRequest
	}
	if err != nil {
		return rejectionOf(err), nil
	}
	res.State, res.Generation, res.BrokerAssigns = op.state.Phase().String(), op.state.Generation(), op.state.BrokerAssigns()
	res.ProtocolType, res.Protocol = op.state.Protocol()
	return res, nil
}

func (op *operation) join(now kafkagroup.Time, res *peerpb.KafkaGroupResponse) error {
	r := joinOf(op.m)
	// Only the first attempt may create the member. Two processes with the same instance ID would otherwise keep replacing each other.
	r.Arrival, op.arrival = op.arrival, kafkagroup.Known
	joined, err := op.state.Join(now, r)
	if res.Waiting = joined == nil; res.Waiting {
		return err
	}
	res.Leader = joined.Leader
	for _, m := range joined.Members {
		metadata, _ := m.Metadata(joined.Protocol)
		res.Members = append(res.Members, &peerpb.KafkaMember{Id: m.ID, Instance: m.Instance, Metadata: metadata})
	}
	return nil
}

func (op *operation) sync(now kafkagroup.Time, res *peerpb.KafkaGroupResponse) error {
	m := op.m
	r := kafkagroup.SyncRequest{Caller: callerOf(m), ProtocolType: m.ProtocolType, Protocol: m.Protocol, Assignments: map[string][]byte{}}
	for _, member := range m.Members {
		r.Assignments[member.Id] = member.Assignment
	}
	assignment, ready, err := op.state.Sync(now, r)
	res.Assignment, res.Waiting = assignment, !ready
	return err
}

func (op *operation) commit(now kafkagroup.Time, res *peerpb.KafkaGroupResponse) error {
	caller, offsets := callerOf(op.m), offsetsOf(op.m.Topics)
	stamp := kafkagroup.Stamp{Connected: ident.Timestamp(op.m.Connected), Sequence: op.m.Sequence}
	res.ResetTopics = op.state.Resets(caller, stamp, offsets)
	err := op.state.Commit(now, caller, stamp, offsets)
	if err == nil && op.notesConsumer {
		op.state.NoteConsumer(caller)
	}
	return err
}

func (op *operation) fetchOffsets() (list []*peerpb.KafkaOffsets) {
	wanted := map[string]bool{}
	for _, t := range op.m.Topics {
		wanted[t.Name] = true
	}
	unstable := op.state.Unstable()
	for _, t := range op.state.OffsetTopics() {
		if len(wanted) > 0 && !wanted[t.Name] || op.svc.b.Deleted(t.ID) {
			continue
		}
		topic := &peerpb.KafkaOffsets{Id: slices.Clone(t.ID[:]), Name: t.Name}
		for _, o := range op.state.OffsetsOf(t.ID).Offsets {
			topic.Offsets = append(topic.Offsets, &peerpb.KafkaOffset{Partition: o.Partition, Offset: o.Offset, Metadata: []byte(o.Metadata)})
		}
		if op.m.Stable {
			markUnstable(topic, unstable[t.ID], len(wanted) > 0)
		}
		if len(topic.Offsets) > 0 {
			list = append(list, topic)
		}
	}
	return list
}

func (op *operation) describe(res *peerpb.KafkaGroupResponse) {
	res.Scope, res.FormerScope = op.svc.scopeOf(op.state), formerScopeOf(op.state, op.m.Identity)
	for _, t := range op.state.PendingTxns() {
		res.Txns = append(res.Txns, rpc.KafkaTxnMessage(t))
	}
	if op.m.Op == peerpb.KafkaGroupRequest_OP_SUMMARIZE {
		return
	}
	_, protocol := op.state.Protocol()
	assigned, target := op.state.Assignments()
	for _, m := range op.state.Members() {
		member := &peerpb.KafkaMember{Id: m.ID, Instance: m.Instance, ClientId: m.ClientID, Host: m.Host}
		if op.state.BrokerAssigns() {
			member.Epoch, member.Rack, member.Named, member.Pattern = m.Epoch(), m.Rack, m.Named, m.Pattern
			member.Assigned, member.Target = assignmentMessage(assigned[m]), assignmentMessage(target[m])
		} else if op.state.Phase() == kafkagroup.Stable {
			member.Metadata, _ = m.Metadata(protocol)
			member.Assignment = m.Assignment
		}
		res.Members = append(res.Members, member)
	}
}

// rejectionOf returns the response for an error of the state machine, which may be nil.
func rejectionOf(err error) *peerpb.KafkaGroupResponse {
	r, _ := errors.AsType[kafkagroup.Rejection](err)
	return &peerpb.KafkaGroupResponse{Code: int32(r.Code), Reason: r.Reason, Ticket: uint64(r.Ticket)}
}

func callerOf(m *peerpb.KafkaGroupRequest) kafkagroup.Caller {
	return kafkagroup.Caller{Member: m.Member, Instance: m.Instance, Identity: m.Identity, Generation: m.Generation}
}

func joinOf(m *peerpb.KafkaGroupRequest) kafkagroup.JoinRequest {
	j := m.GetJoin()
	r := kafkagroup.JoinRequest{ProtocolType: m.ProtocolType, Profile: kafkagroup.Profile{
		ID: m.Member, Instance: m.Instance, Identity: m.Identity, ClientID: j.GetClientId(), Host: j.GetHost(), Topics: j.GetTopics(),
		SessionTimeout:   time.Duration(j.GetSessionTimeoutMs()) * time.Millisecond,
		RebalanceTimeout: time.Duration(j.GetRebalanceTimeoutMs()) * time.Millisecond,
	}}
	for _, p := range j.GetProtocols() {
		r.Protocols = append(r.Protocols, kafkagroup.Protocol{Name: p.Name, Metadata: p.Metadata})
	}
	return r
}

func offsetsOf(topics []*peerpb.KafkaOffsets) []kafkagroup.TopicOffsets {
	list := make([]kafkagroup.TopicOffsets, len(topics))
	for i, t := range topics {
		list[i].Name = t.Name
		copy(list[i].ID[:], t.Id)
		for _, o := range t.Offsets {
			list[i].Offsets = append(list[i].Offsets, kafkagroup.Offset{Partition: o.Partition, Offset: o.Offset, Metadata: string(o.Metadata)})
		}
	}
	return list
}

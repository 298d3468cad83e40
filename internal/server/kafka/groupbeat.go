package kafka

import (
	"crypto/rand"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

func consumerGroupHeartbeat(k *call, req *kmsg.ConsumerGroupHeartbeatRequest, resp *kmsg.ConsumerGroupHeartbeatResponse) error {
	g, err := k.session.Kafka().Group(req.Group)
	if err != nil {
		return &kafkaError{kerr.InvalidRequest, err}
	}
	if req.InstanceID != nil && *req.InstanceID == "" || req.RackID != nil && *req.RackID == "" {
		return newError(kerr.InvalidRequest, "group.instance.id and client.rack must not be empty")
	}
	caller := api.KafkaCaller{Member: req.MemberID, Instance: orEmpty(req.InstanceID), Generation: req.MemberEpoch}
	if req.Version == 0 && req.MemberEpoch == 0 && req.MemberID == "" { // later clients make their own
		caller.Member = rand.Text()
	}
	res, err := g.Beat(k.ctx, &k.conn.tickets, caller, beatOf(k, req))
	if status.CodeOf(err) == status.NotSupported {
		return &kafkaError{kerr.UnsupportedVersion, err}
	}
	if resp.ErrorCode = k.groupCode(req.Group, err); err != nil {
		resp.ErrorMessage = new(err.Error())
		if r, ok := errors.AsType[api.KafkaRejection](err); ok {
			resp.ErrorMessage = orNull(r.Reason)
		}
		return nil
	}
	resp.MemberID, resp.MemberEpoch, resp.HeartbeatIntervalMillis = &caller.Member, res.Epoch, res.IntervalMs
	if res.Assigned != nil {
		resp.Assignment = &kmsg.ConsumerGroupHeartbeatResponseAssignment{}
	}
	for _, t := range res.Assigned.GetTopics() {
		resp.Assignment.Topics = append(resp.Assignment.Topics,
			kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{TopicID: [16]byte(t.Id), Partitions: t.Partitions})
	}
	k.responseBytes = partitionListFactor * res.SizeVT()
	return k.reserveResponse(k.responseBytes)
}

// partitionListFactor is how much larger a list of partitions can be in Kafka's encoding than in protobuf.
const partitionListFactor = 4

func beatOf(k *call, req *kmsg.ConsumerGroupHeartbeatRequest) *peerpb.KafkaBeat {
	b := &peerpb.KafkaBeat{RebalanceTimeoutMs: req.RebalanceTimeoutMillis, Rack: req.RackID, Assignor: req.ServerAssignor, Pattern: req.SubscribedTopicRegex}
	b.ClientId, b.Host = k.memberOrigin()
	if req.SubscribedTopicNames != nil {
		b.Named = &peerpb.KafkaTopicNames{Names: req.SubscribedTopicNames}
	}
	if req.Topics != nil {
		b.Owned = &peerpb.KafkaAssignment{}
	}
	for _, t := range req.Topics {
		b.Owned.Topics = append(b.Owned.Topics, &peerpb.KafkaAssignedTopic{Id: t.TopicID[:], Partitions: t.Partitions})
	}
	return b
}

func consumerGroupDescribe(k *call, req *kmsg.ConsumerGroupDescribeRequest, resp *kmsg.ConsumerGroupDescribeResponse) error {
	d := describer{k: k}
	for _, name := range req.Groups {
		out := kmsg.NewConsumerGroupDescribeResponseGroup()
		out.Group = name
		out.ErrorCode = d.describe(name, func() error { return describeConsumerGroup(k, &out, req.IncludeAuthorizedOperations) })
		resp.Groups = append(resp.Groups, out)
	}
	return nil
}

func describeConsumerGroup(k *call, out *kmsg.ConsumerGroupDescribeResponseGroup, withOperations bool) error {
	const consumerMember = 1
	g, err := k.group(out.Group)
	if err != nil {
		return err
	}
	res, err := g.Describe(k.ctx)
	switch {
	case err != nil:
		return err
	case !res.BrokerAssigns:
		return kerr.GroupIDNotFound // clients then send DescribeGroups
	case withOperations:
		out.AuthorizedOperations = groupOperations(g, res)
	}
	out.State, out.Epoch, out.AssignmentEpoch, out.AssignorName = res.State, res.Generation, res.Generation, res.Protocol
	for _, m := range res.Members {
		out.Members = append(out.Members, kmsg.ConsumerGroupDescribeResponseGroupMember{
			MemberID: m.Id, InstanceID: orNull(m.Instance), RackID: orNull(m.Rack), MemberEpoch: m.Epoch, MemberType: consumerMember,
			ClientID: m.ClientId, ClientHost: "/" + m.Host, SubscribedTopics: m.Named, SubscribedTopicRegex: &m.Pattern,
			Assignment: describedAssignment(m.Assigned), TargetAssignment: describedAssignment(m.Target),
		})
	}
	k.responseBytes += partitionListFactor * res.SizeVT()
	return k.responseMemory.resize(k.ctx, k.responseBytes)
}

func describedAssignment(a *peerpb.KafkaAssignment) (out kmsg.Assignment) {
	for _, t := range a.GetTopics() {
		out.TopicPartitions = append(out.TopicPartitions, kmsg.AssignmentTopicPartition{TopicID: [16]byte(t.Id), Topic: t.Name, Partitions: t.Partitions})
	}
	return out
}

package kafka

import (
	"errors"
	"net"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// groupRequests returns the rows of the requests for consumer groups.
func groupRequests() []request {
	rows := []request{
		{key: kmsg.FindCoordinator, maxVersion: 4, handle: bind(findCoordinator)},
		{key: kmsg.JoinGroup, maxVersion: 7, handle: bind(joinGroup), longPoll: true},
		{key: kmsg.SyncGroup, maxVersion: 5, handle: bind(syncGroup), longPoll: true},
		{key: kmsg.Heartbeat, maxVersion: 4, handle: bind(heartbeat)},
		{key: kmsg.LeaveGroup, maxVersion: 4, handle: bind(leaveGroup)},
		{key: kmsg.OffsetCommit, maxVersion: 9, handle: bind(offsetCommit)},
		{key: kmsg.OffsetFetch, maxVersion: 9, handle: bind(offsetFetch)},
		{key: kmsg.OffsetDelete, handle: bind(offsetDelete)},
		{key: kmsg.DescribeGroups, maxVersion: 5, handle: bind(describeGroups)},
		{key: kmsg.ListGroups, maxVersion: 5, handle: bind(listGroups)},
		{key: kmsg.DeleteGroups, maxVersion: 2, handle: bind(deleteGroups)},
		{key: kmsg.TxnOffsetCommit, maxVersion: 3, handle: bind(txnOffsetCommit)},
		{key: kmsg.ConsumerGroupHeartbeat, maxVersion: 1, handle: bind(consumerGroupHeartbeat)},
		{key: kmsg.ConsumerGroupDescribe, maxVersion: 1, handle: bind(consumerGroupDescribe)},
	}
	for i := range rows {
		rows[i].codes = groupCodes
	}
	return rows
}

// group returns the group with the given name.
func (k *call) group(name string) (api.KafkaGroup, error) {
	g, err := k.session.Kafka().Group(name)
	if err != nil {
		k.srv.warn("rejected a kafka request", "request", k.row.key.Name(), "client", k.clientAddress(), "error", err)
		return g, kerr.InvalidGroupID
	}
	return g, nil
}

// groupCode is like errorCode for the errors of api.KafkaGroup. Few responses about groups have room for a message, so it logs
// the reason for a rejection.
func (k *call) groupCode(group string, err error) int16 {
	if r, ok := errors.AsType[api.KafkaRejection](err); ok {
		if err = kerr.TypedErrorForCode(int16(r.Code)); r.Reason != "" {
			k.srv.warn("rejected a kafka request", "request", k.row.key.Name(), "client", k.clientAddress(), "group", group, "error", r.Reason)
		}
	} else if denied, ok := errors.AsType[*api.KafkaScopeError](err); ok {
		k.srv.warn("rejected a kafka request", "request", k.row.key.Name(), "client", k.clientAddress(), "group", group, "error", err,
			"topic", denied.Topic, "remedy", "grant that permission, or delete the group's offsets in the topic if it no longer reads it")
	} else if status.CodeOf(err) == status.ReaderNotFound {
		err = kerr.GroupIDNotFound
	}
	return k.errorCode(err)
}

func findCoordinator(k *call, req *kmsg.FindCoordinatorRequest, resp *kmsg.FindCoordinatorResponse) error {
	const groupKey, transactionKey, firstBatchVersion = 0, 1, 4
	if req.Version < firstBatchVersion {
		req.CoordinatorKeys = []string{req.CoordinatorKey}
	}
	if err := k.reserveResponse(len(req.CoordinatorKeys) * elementBytes); err != nil {
		return err
	}
	var err error
	if req.CoordinatorType == transactionKey {
		err = k.checkTxnsSupported()
	} else if req.CoordinatorType != groupKey {
		err = newError(kerr.InvalidRequest, "unknown coordinator type %d", req.CoordinatorType)
	}
	brokers, out := k.brokers(), kmsg.FindCoordinatorResponseCoordinator{NodeID: -1, Port: -1}
	out.ErrorCode, out.ErrorMessage = k.describeError(err)
	for _, key := range req.CoordinatorKeys {
		if out.Key = key; err == nil {
			node := brokers.Coordinator(key)
			if req.CoordinatorType == transactionKey {
				node = k.session.Kafka().TxnCoordinator(&brokers)
			}
			out.NodeID = node.ID
			out.Host, out.Port = hostPort(node.Address)
		}
		resp.Coordinators = append(resp.Coordinators, out)
	}
	// The older versions encode these fields instead.
	resp.ErrorCode, resp.ErrorMessage, resp.NodeID, resp.Host, resp.Port = out.ErrorCode, out.ErrorMessage, out.NodeID, out.Host, out.Port
	return nil
}

func joinGroup(k *call, req *kmsg.JoinGroupRequest, resp *kmsg.JoinGroupResponse) error {
	const firstInvitingVersion = 4
	clientID, host := k.memberOrigin()
	join := api.KafkaJoin{
		Member: req.MemberID, Instance: orEmpty(req.InstanceID), ProtocolType: req.ProtocolType, Invite: req.Version >= firstInvitingVersion,
		KafkaJoin: &peerpb.KafkaJoin{
			ClientId: clientID, Host: host,
			SessionTimeoutMs: req.SessionTimeoutMillis, RebalanceTimeoutMs: req.RebalanceTimeoutMillis,
		},
	}
	for _, p := range req.Protocols {
		// The group keeps the metadata, which must not pin the request's buffer.
		join.Protocols = append(join.Protocols, &peerpb.KafkaProtocol{Name: p.Name, Metadata: slices.Clone(p.Metadata)})
	}
	resp.Generation, resp.MemberID = -1, req.MemberID
	g, err := k.group(req.Group)
	if err == nil && req.ProtocolType == api.KafkaConsumerProtocol {
		join.Topics, err = subscriptionOf(req.Protocols)
	}
	var member string
	var res *api.KafkaGroupResult
	if err == nil {
		k.requestMemory.shrink(0) // the join may wait for other members, whose requests need that memory
		member, res, err = g.Join(k.ctx, join)
	}
	if resp.ErrorCode = k.groupCode(req.Group, err); err != nil {
		if resp.ErrorCode == kerr.MemberIDRequired.Code {
			resp.MemberID = member
		}
		return nil
	}
	resp.MemberID, resp.Generation, resp.LeaderID = member, res.Generation, res.Leader
	resp.ProtocolType, resp.Protocol = &res.ProtocolType, &res.Protocol
	for _, m := range res.Members {
		resp.Members = append(resp.Members, kmsg.JoinGroupResponseMember{MemberID: m.Id, InstanceID: orNull(m.Instance), ProtocolMetadata: m.Metadata})
	}
	k.responseBytes = res.SizeVT()
	return nil
}

// memberOrigin returns the client ID and the host under which a group lists this client.
func (k *call) memberOrigin() (clientID, host string) {
	const maxClientID = 128
	host, _, _ = net.SplitHostPort(k.clientAddress())
	return strings.ToValidUTF8(k.clientID[:min(len(k.clientID), maxClientID)], "?"), host
}

// subscriptionOf returns the topics in a consumer's metadata, every version of which starts with its number and those topics.
// Metadata in another form subscribes to nothing, because only the group's leader has to understand it.
func subscriptionOf(protocols []kmsg.JoinGroupRequestProtocol) (topics []string, err error) {
	const maxTopics = 100_000
	seen := map[string]bool{}
	for _, p := range protocols {
		in := kbin.Reader{Src: p.Metadata}
		in.Int16()
		for n := in.ArrayLen(); n > 0 && in.Ok(); n-- {
			if topic := in.String(); topic != "" && !seen[topic] {
				seen[topic], topics = true, append(topics, topic)
			}
			if len(topics) > maxTopics {
				return nil, newError(kerr.PolicyViolation, "a consumer can subscribe to at most %d topics", maxTopics)
			}
		}
	}
	return topics, nil
}

func syncGroup(k *call, req *kmsg.SyncGroupRequest, resp *kmsg.SyncGroupResponse) error {
	g, err := k.group(req.Group)
	if err != nil {
		return err
	}
	members := make([]*peerpb.KafkaMember, len(req.GroupAssignment))
	for i, a := range req.GroupAssignment {
		members[i] = &peerpb.KafkaMember{Id: a.MemberID, Assignment: slices.Clone(a.MemberAssignment)}
	}
	caller := api.KafkaCaller{Member: req.MemberID, Instance: orEmpty(req.InstanceID), Generation: req.Generation}
	res, err := g.Sync(k.ctx, caller, orEmpty(req.ProtocolType), orEmpty(req.Protocol), members)
	if resp.ErrorCode = k.groupCode(req.Group, err); err == nil {
		resp.ProtocolType, resp.Protocol, resp.MemberAssignment = &res.ProtocolType, &res.Protocol, res.Assignment
	}
	return nil
}

func heartbeat(k *call, req *kmsg.HeartbeatRequest, resp *kmsg.HeartbeatResponse) error {
	g, err := k.group(req.Group)
	if err == nil {
		err = g.Heartbeat(k.ctx, api.KafkaCaller{Member: req.MemberID, Instance: orEmpty(req.InstanceID), Generation: req.Generation})
	}
	resp.ErrorCode = k.groupCode(req.Group, err)
	return nil
}

func leaveGroup(k *call, req *kmsg.LeaveGroupRequest, resp *kmsg.LeaveGroupResponse) error {
	const firstBatchVersion = 3
	g, err := k.group(req.Group)
	if err != nil {
		return err
	}
	if req.Version < firstBatchVersion {
		req.Members = []kmsg.LeaveGroupRequestMember{{MemberID: req.MemberID}}
	}
	members := make([]*peerpb.KafkaMember, len(req.Members))
	for i, m := range req.Members {
		members[i] = &peerpb.KafkaMember{Id: m.MemberID, Instance: orEmpty(m.InstanceID)}
	}
	errs, err := g.Leave(k.ctx, members)
	if err == nil && req.Version < firstBatchVersion {
		err = errs[0]
	}
	if resp.ErrorCode = k.groupCode(req.Group, err); err != nil {
		return nil
	}
	for i, m := range req.Members {
		resp.Members = append(resp.Members,
			kmsg.LeaveGroupResponseMember{MemberID: m.MemberID, InstanceID: m.InstanceID, ErrorCode: k.groupCode(req.Group, errs[i])})
	}
	return nil
}

func orEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

func orNull(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

package kafka

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// maxDescribedBytes limits a DescribeGroups or OffsetFetch response, whose request may name any number of large groups.
const maxDescribedBytes = 32 << 20

func describeGroups(k *call, req *kmsg.DescribeGroupsRequest, resp *kmsg.DescribeGroupsResponse) error {
	var failed error
	for _, name := range req.Groups {
		out := kmsg.NewDescribeGroupsResponseGroup()
		out.Group = name
		if req.IncludeAuthorizedOperations { // kafka-python fails on the value that stands for "not requested"
			out.AuthorizedOperations = 0
		}
		err := failed
		if err == nil {
			err = describeGroup(k, &out, req.IncludeAuthorizedOperations)
		}
		if out.ErrorCode = k.groupCode(name, err); out.ErrorCode == kerr.CoordinatorNotAvailable.Code {
			failed = err // each further group might take as long
		} else if k.responseBytes > maxDescribedBytes {
			failed = newError(kerr.PolicyViolation, "the descriptions exceed %d bytes: ask for fewer groups at a time", maxDescribedBytes)
		}
		resp.Groups = append(resp.Groups, out)
	}
	return nil
}

func describeGroup(k *call, out *kmsg.DescribeGroupsResponseGroup, withOperations bool) error {
	g, err := k.group(out.Group)
	if err != nil {
		return err
	}
	res, err := g.Describe(k.ctx)
	if status.CodeOf(err) == status.ReaderNotFound {
		res = &api.KafkaGroupResult{State: "Dead"}
	} else if err != nil {
		return err
	}
	for operation, p := range map[kmsg.ACLOperation]api.Permission{
		kmsg.ACLOperationDescribe: api.MayRead, kmsg.ACLOperationRead: api.MayShare, kmsg.ACLOperationDelete: api.MayManage,
	} {
		if withOperations && g.Allows(p, res) {
			out.AuthorizedOperations |= 1 << operation
		}
	}
	out.State, out.ProtocolType = res.State, res.ProtocolType
	if res.State == "Stable" { // like the members' metadata, which tools decode according to it
		out.Protocol = res.Protocol
	}
	for _, m := range res.Members {
		out.Members = append(out.Members, kmsg.DescribeGroupsResponseGroupMember{
			MemberID: m.Id, InstanceID: orNull(m.Instance), ClientID: m.ClientId, ClientHost: "/" + m.Host,
			ProtocolMetadata: m.Metadata, MemberAssignment: m.Assignment,
		})
	}
	k.responseBytes += res.SizeVT()
	return k.responseMemory.resize(k.ctx, k.responseBytes)
}

// listGroups returns only this node's share of the groups, because a client asks every node.
func listGroups(k *call, req *kmsg.ListGroupsRequest, resp *kmsg.ListGroupsResponse) error {
	brokers := k.brokers()
	list, err := k.session.Kafka().Groups(k.ctx, brokers.ListsGroup)
	if err != nil {
		return err
	}
	for _, g := range list {
		if hasState(&g, req.StatesFilter) {
			resp.Groups = append(resp.Groups, kmsg.ListGroupsResponseGroup{Group: g.Name, ProtocolType: g.ProtocolType, GroupState: g.State})
		}
	}
	return nil
}

func hasState(g *api.KafkaGroupSummary, filter []string) bool {
	return len(filter) == 0 || slices.ContainsFunc(filter, func(state string) bool { return strings.EqualFold(state, g.State) })
}

func deleteGroups(k *call, req *kmsg.DeleteGroupsRequest, resp *kmsg.DeleteGroupsResponse) error {
	code := int16(0)
	for _, name := range req.Groups {
		if code != kerr.CoordinatorNotAvailable.Code { // each further group might take as long
			g, err := k.group(name)
			if err == nil {
				err = g.Delete(k.ctx)
			}
			code = k.groupCode(name, err)
		}
		resp.Groups = append(resp.Groups, kmsg.DeleteGroupsResponseGroup{Group: name, ErrorCode: code})
	}
	return nil
}

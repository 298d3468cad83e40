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

// describer looks up the groups of one request, until their descriptions are too large or a coordinator is unavailable.
type describer struct {
	k      *call
	failed error
}

// describe calls f unless the describer has given up, and returns the code for the group.
func (d *describer) describe(group string, f func() error) int16 {
	err := d.failed
	if err == nil {
		err = f()
	}
	code := d.k.groupCode(group, err)
	if code == kerr.CoordinatorNotAvailable.Code {
		d.failed = err // each further group might take as long
	} else if d.k.responseBytes > maxDescribedBytes {
		d.failed = newError(kerr.PolicyViolation, "the descriptions exceed %d bytes: ask for fewer groups at a time", maxDescribedBytes)
	}
	return code
}

// groupOperations returns the client's permissions on a group as a set of ACL operations.
func groupOperations(g api.KafkaGroup, description *api.KafkaGroupResult) (set int32) {
	for operation, p := range map[kmsg.ACLOperation]api.Permission{
		kmsg.ACLOperationDescribe: api.MayRead, kmsg.ACLOperationRead: api.MayShare, kmsg.ACLOperationDelete: api.MayManage,
	} {
		if g.Allows(p, description) {
			set |= 1 << operation
		}
	}
	return set
}

func describeGroups(k *call, req *kmsg.DescribeGroupsRequest, resp *kmsg.DescribeGroupsResponse) error {
	d := describer{k: k}
	for _, name := range req.Groups {
		out := kmsg.NewDescribeGroupsResponseGroup()
		out.Group = name
		if req.IncludeAuthorizedOperations { // kafka-python fails on the value that stands for "not requested"
			out.AuthorizedOperations = 0
		}
		out.ErrorCode = d.describe(name, func() error { return describeGroup(k, &out, req.IncludeAuthorizedOperations) })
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
	if status.CodeOf(err) == status.ReaderNotFound || res.GetBrokerAssigns() { // as in Kafka, this request knows only classic groups
		res = &api.KafkaGroupResult{State: "Dead", Scope: res.GetScope()}
	} else if err != nil {
		return err
	}
	if withOperations {
		out.AuthorizedOperations = groupOperations(g, res)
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
		out := kmsg.ListGroupsResponseGroup{Group: g.Name, ProtocolType: g.ProtocolType, GroupState: g.State, GroupType: "classic"}
		if g.BrokerAssigns {
			out.GroupType = "consumer"
		}
		if passesFilter(out.GroupState, req.StatesFilter) && passesFilter(out.GroupType, req.TypesFilter) {
			resp.Groups = append(resp.Groups, out)
		}
	}
	return nil
}

func passesFilter(value string, filter []string) bool {
	return len(filter) == 0 || slices.ContainsFunc(filter, func(wanted string) bool { return strings.EqualFold(wanted, value) })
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

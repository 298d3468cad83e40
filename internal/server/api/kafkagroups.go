package api

import (
	"cmp"
	"context"
	"crypto/rand"
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/kafkagroups"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/queuesettings"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/kafkagroup"
	"github.com/quirelog/quire/status"
)

// KafkaGroupBackend serves the consumer groups of Kafka clients.
type KafkaGroupBackend interface {
	KafkaGroup(ctx context.Context, m *peerpb.KafkaGroupRequest) (*peerpb.KafkaGroupResponse, error)
	ListKafkaGroups(ctx context.Context, tenant string, wanted func(name string) bool) ([]KafkaGroupSummary, error)
	DescribeKafkaGroup(ctx context.Context, topic, group string, authorize func(scope []string) error) (*quirev1.DescribeGroupResponse, error)
}

// Aliases for the types that KafkaGroup uses.
type (
	// KafkaRejection is an error with a code of the Kafka protocol.
	KafkaRejection = kafkagroup.Rejection
	// KafkaStamp orders the commits of one client.
	KafkaStamp = kafkagroup.Stamp
	// KafkaGroupSummary is a group in a listing.
	KafkaGroupSummary = kafkagroups.Summary
	// KafkaGroupResult is a coordinator's response.
	KafkaGroupResult = peerpb.KafkaGroupResponse
)

// KafkaConsumerProtocol is the protocol type of consumers, whose subscriptions name topics.
const KafkaConsumerProtocol = kafkagroup.ConsumerProtocol

// KafkaGroup is a Kafka consumer group of the client's tenant. A group that does not exist is reader_not_found, unless the
// protocol has a rejection for that.
//
// A group has no permissions of its own. It inherits them from its scope: the topics that its members subscribe to or that it
// has offsets in. Entering it needs share on all of them, inspecting it read, and deleting it manage. The identity that has last
// consumed through it needs no share on the topics that no member reads any more. A member is bound to its identity, and stays
// for as long as it has share on its own subscription. No call is delayed by a rate quota.
type KafkaGroup struct {
	s      *Session
	name   string
	reader KafkaOffsetReader
}

// Group returns the group with the given name, which need not exist. The error is invalid_argument.
func (k Kafka) Group(name string) (KafkaGroup, error) {
	return KafkaGroup{s: k.s, name: name}, queuesettings.CheckName(name)
}

// Now returns the cluster time, for a KafkaStamp.
func (s *Service) Now() ident.Timestamp { return s.cfg.Backend.State.Now() }

// KafkaCaller is the sender of a request to a group.
type KafkaCaller struct {
	Member, Instance string
	Generation       int32
}

func (g KafkaGroup) request(op peerpb.KafkaGroupRequest_Op, c KafkaCaller) *peerpb.KafkaGroupRequest {
	return &peerpb.KafkaGroupRequest{
		Tenant: g.s.who.Tenant, Group: g.name, Op: op, Member: c.Member, Instance: c.Instance, Identity: g.s.who.Name, Generation: c.Generation,
	}
}

// send passes a request to the coordinator, and repeats it for as long as it must wait for a rebalance.
func (g KafkaGroup) send(ctx context.Context, m *peerpb.KafkaGroupRequest) (*KafkaGroupResult, error) {
	for {
		res, err := g.s.backend.KafkaGroups.KafkaGroup(ctx, m)
		switch {
		case err != nil:
			return nil, err
		case res.Code != 0:
			return nil, KafkaRejection{Code: kafkagroup.Code(res.Code), Reason: res.Reason, Ticket: kafkagroup.Ticket(res.Ticket)}
		case !res.Waiting:
			return res, nil
		case ctx.Err() != nil:
			return nil, canceled(ctx)
		}
		m.Arrival = peerpb.KafkaGroupRequest_ARRIVAL_UNSPECIFIED
	}
}

// sendAsMember is like send for a request that names a member, which is unknown if its group is.
func (g KafkaGroup) sendAsMember(ctx context.Context, m *peerpb.KafkaGroupRequest) (*KafkaGroupResult, error) {
	res, err := g.send(ctx, m)
	if status.CodeOf(err) == status.ReaderNotFound {
		err = kafkagroup.ErrUnknownMember
	}
	return res, err
}

// refusedIn returns a name in scope on which the client lacks the permission. A group without any topics is open to the
// clients that have the permission on some topic.
func (s *Session) refusedIn(p Permission, scope []string) (name string, refused bool) {
	if len(scope) == 0 {
		return statestore.KafkaGroups, s.login.Scope != nil || !s.who.AllowsSome(topicRights[p])
	}
	i := slices.IndexFunc(scope, func(topic string) bool { return !s.allows(p, topic) })
	return scope[max(i, 0)], i >= 0
}

// KafkaScopeError is the not_permitted error for a group with a topic on which the client lacks a permission.
type KafkaScopeError struct {
	// Topic is for the broker's log. The message omits it, because the client may not be allowed to know it.
	Topic string
	err   error
}

func (e *KafkaScopeError) Error() string { return e.err.Error() }
func (e *KafkaScopeError) Unwrap() error { return e.err }

// check returns nil if the client has the permission on all of scope, and otherwise audits the refusal.
func (g KafkaGroup) check(p Permission, scope []string) error {
	topic, refused := g.s.refusedIn(p, scope)
	if !refused {
		return nil
	}
	return g.refuse(p, g.s.who.Resolve(topic))
}

// refuse audits that the client lacks a permission on one of the group's topics, and returns the error.
func (g KafkaGroup) refuse(p Permission, topic string) error {
	right := topicRights[p].String()
	err := status.New(status.NotPermitted, "%s needs the permission %s on every topic of Kafka group %q", g.s.who.Name, right, g.name)
	return &KafkaScopeError{topic, g.s.about(g.name, "").login.Audit(right, topic, err)}
}

// describeKafka is Describe for a Kafka group, which the client must be allowed to view in all its topics.
func (g Groups) describeKafka(ctx context.Context, topic, group string) (*quirev1.DescribeGroupResponse, error) {
	if err := g.s.resolveView(&topic); err != nil {
		return nil, err
	}
	return g.s.backend.KafkaGroups.DescribeKafkaGroup(ctx, topic, group, func(scope []string) error {
		if i := slices.IndexFunc(scope, func(name string) bool { return !g.s.mayViewListed(name) }); i >= 0 {
			return KafkaGroup{s: g.s, name: group}.refuse(g.s.viewPermission(topic), scope[i])
		}
		return nil
	})
}

// authorize checks a permission on the group's current scope together with the given topics. It does not
// look at the group for an administrator, who can therefore delete a corrupt one.
func (g KafkaGroup) authorize(ctx context.Context, p Permission, topics ...string) error {
	if g.s.who.Admin && g.s.login.Scope == nil {
		return nil
	}
	res, err := g.send(ctx, g.request(peerpb.KafkaGroupRequest_OP_SUMMARIZE, KafkaCaller{}))
	if err != nil && status.CodeOf(err) != status.ReaderNotFound {
		return err
	}
	scope := res.GetScope()
	if p == MayShare {
		scope = slices.DeleteFunc(scope, func(topic string) bool { return slices.Contains(res.FormerScope, topic) })
	}
	return g.check(p, slices.Concat(topics, scope))
}

// audit logs a change of the group, and returns its outcome err.
func (g KafkaGroup) audit(action, topic string, err error) error {
	return g.s.about(g.name, "").login.Audit(action, g.s.who.Resolve(topic), err)
}

// KafkaJoin is a request to join a group.
type KafkaJoin struct {
	// Member is empty for a new member.
	Member, Instance, ProtocolType string
	// Invite is set if the client understands MEMBER_ID_REQUIRED.
	Invite bool
	*peerpb.KafkaJoin
}

// Join blocks until the member is in a new generation. member is its ID, also after most errors.
func (g KafkaGroup) Join(ctx context.Context, req KafkaJoin) (member string, res *KafkaGroupResult, err error) {
	m := g.request(peerpb.KafkaGroupRequest_OP_JOIN, KafkaCaller{Member: req.Member, Instance: req.Instance})
	m.Join, m.ProtocolType = req.KafkaJoin, req.ProtocolType
	scope := req.Topics
	if req.ProtocolType != KafkaConsumerProtocol {
		scope = []string{statestore.KafkaGroups}
	}
	if req.Member != "" {
		err = g.check(MayShare, scope)
	} else if err = g.authorize(ctx, MayShare, scope...); err == nil {
		m.Member, m.Arrival = newKafkaMemberID(&req), peerpb.KafkaGroupRequest_ARRIVAL_DIRECT
		if req.Invite {
			m.Arrival = peerpb.KafkaGroupRequest_ARRIVAL_INVITED
		}
	}
	if err != nil {
		return req.Member, nil, err
	}
	for _, topic := range req.Topics {
		g.s.conn.recordUse(MayShare, g.s.who.Resolve(topic))
	}
	res, err = g.sendAsMember(ctx, m)
	return m.Member, res, err
}

// newKafkaMemberID returns a random ID. Assignors sort members by ID, and clients recognize their instance in it, so it starts as
// it does in Kafka.
func newKafkaMemberID(req *KafkaJoin) string {
	return cmp.Or(req.Instance, req.ClientId) + "-" + strings.ToLower(rand.Text())
}

// Sync blocks until the leader has sent the assignments, and returns the caller's. The leader passes them in members.
func (g KafkaGroup) Sync(ctx context.Context, c KafkaCaller, protocolType, protocol string, members []*peerpb.KafkaMember) (*KafkaGroupResult, error) {
	m := g.request(peerpb.KafkaGroupRequest_OP_SYNC, c)
	m.ProtocolType, m.Protocol, m.Members = protocolType, protocol, members
	return g.extendMembership(ctx, m)
}

// Heartbeat extends a member's session.
func (g KafkaGroup) Heartbeat(ctx context.Context, c KafkaCaller) error {
	_, err := g.extendMembership(ctx, g.request(peerpb.KafkaGroupRequest_OP_HEARTBEAT, c))
	return err
}

// extendMembership sends a request that keeps a member in the group. It removes a member that has lost its permission on one of
// its topics, since it would hold partitions that it cannot commit.
func (g KafkaGroup) extendMembership(ctx context.Context, m *peerpb.KafkaGroupRequest) (*KafkaGroupResult, error) {
	res, err := g.sendAsMember(ctx, m)
	if err != nil || len(res.Scope) == 0 {
		return res, err
	}
	if err := g.check(MayShare, res.Scope); err != nil {
		leave := g.request(peerpb.KafkaGroupRequest_OP_LEAVE, KafkaCaller{})
		leave.Members = []*peerpb.KafkaMember{{Id: m.Member}}
		_, _ = g.send(ctx, leave) // after a failure, its next request or its session timeout removes it
		return nil, err
	}
	return res, nil
}

// Leave removes members, and returns an error for each. A client may remove the members of other identities if it may enter
// the group. Their removal by instance ID, which is how administrators do it, is audited.
func (g KafkaGroup) Leave(ctx context.Context, members []*peerpb.KafkaMember) ([]error, error) {
	m := g.request(peerpb.KafkaGroupRequest_OP_LEAVE, KafkaCaller{})
	m.Members = members
	if err := g.authorize(ctx, MayShare); err != nil {
		return nil, err
	}
	res, err := g.send(ctx, m)
	if status.CodeOf(err) == status.ReaderNotFound {
		return slices.Repeat([]error{kafkagroup.ErrUnknownMember}, len(members)), nil
	}
	if slices.ContainsFunc(members, func(m *peerpb.KafkaMember) bool { return m.Id == "" }) {
		err = g.audit("remove kafka group members", statestore.KafkaGroups, err)
	}
	return rejectionsOf(res), err
}

func rejectionsOf(res *KafkaGroupResult) []error {
	errs := make([]error, len(res.GetCodes()))
	for i, code := range res.GetCodes() {
		if code != 0 {
			errs[i] = KafkaRejection{Code: kafkagroup.Code(code)}
		}
	}
	return errs
}

// Describe returns the group's state and members.
func (g KafkaGroup) Describe(ctx context.Context) (*KafkaGroupResult, error) {
	res, err := g.send(ctx, g.request(peerpb.KafkaGroupRequest_OP_DESCRIBE, KafkaCaller{}))
	if err == nil || status.CodeOf(err) == status.ReaderNotFound {
		err = cmp.Or(g.check(MayRead, res.GetScope()), err)
	}
	if err != nil {
		return nil, err
	}
	return res, nil
}

// Allows reports whether the client has a permission on the group, given the result of Describe.
func (g KafkaGroup) Allows(p Permission, description *KafkaGroupResult) bool {
	_, refused := g.s.refusedIn(p, description.Scope)
	return !refused
}

// Delete deletes the group with its offsets, unless it has members or an open transaction.
func (g KafkaGroup) Delete(ctx context.Context) error {
	if err := g.authorize(ctx, MayManage); err != nil {
		return err
	}
	_, err := g.send(ctx, g.request(peerpb.KafkaGroupRequest_OP_DELETE, KafkaCaller{}))
	return g.audit("delete kafka group", statestore.KafkaGroups, err)
}

// Groups lists the groups of the client's tenant that it may inspect, and whose names are wanted.
func (k Kafka) Groups(ctx context.Context, wanted func(name string) bool) ([]KafkaGroupSummary, error) {
	list, err := k.s.backend.KafkaGroups.ListKafkaGroups(ctx, k.s.who.Tenant, wanted)
	return slices.DeleteFunc(list, func(g KafkaGroupSummary) bool {
		_, refused := k.s.refusedIn(MayRead, g.Scope)
		return refused
	}), err
}

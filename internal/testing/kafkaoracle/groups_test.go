//go:build oracle

package kafkaoracle

import (
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// groupScenario takes a group through several generations. In each phase, members and other clients send random requests.
type groupScenario struct {
	*run
	group             string
	subscribed, other partition
	// members is in order of arrival, so the first is the leader.
	members    []caller
	arrivals   int
	generation int32
}

// groupTimeoutMillis is so long that no session or rebalance times out.
const groupTimeoutMillis = 600_000

func playGroups(r *run) {
	r.awaitCoordinator()
	g := &groupScenario{run: r, group: r.prefix + "g", subscribed: r.createTopic(2), other: r.createTopic(1)}
	g.probe()
	g.rejectJoins()
	for range 6 {
		if len(g.members) < 2 || len(g.members) < 4 && r.oneIn(2) {
			g.rebalance(g.newMember())
		} else {
			g.leave(r.between(1, len(g.members)-1)) // Kafka would replace the leader with any member
			g.rebalance()
		}
		g.probe()
		g.sync()
		g.probe()
	}
	g.rejectJoins()
	for len(g.members) > 0 {
		g.leave(len(g.members) - 1)
	}
	g.generation++
	g.probe()
	r.deleteGroup(g.group)
	r.describeGroup(g.group)
}

func (g *groupScenario) newMember() caller {
	g.arrivals++
	m := caller{member: fmt.Sprint("member ", g.arrivals)}
	if g.oneIn(3) {
		m.instance = new(fmt.Sprint("instance-", g.arrivals))
	}
	return m
}

func (g *groupScenario) joinRequest(version int16, m caller) *kmsg.JoinGroupRequest {
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{g.subscribed.topic}, UserData: []byte(m.member)}
	return &kmsg.JoinGroupRequest{
		Version: version, Group: g.group, InstanceID: m.instance, ProtocolType: "consumer",
		SessionTimeoutMillis: groupTimeoutMillis, RebalanceTimeoutMillis: groupTimeoutMillis,
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}},
	}
}

// versionFor draws a version that can carry the caller's instance, which it can from firstStatic on.
func (g *groupScenario) versionFor(c caller, key kmsg.Key, firstStatic int16) int16 {
	if c.instance == nil {
		firstStatic = 0
	}
	return g.version(key, firstStatic)
}

// rebalance starts the next generation. The join of a new member waits while the others find out and join again.
func (g *groupScenario) rebalance(arriving ...caller) {
	waiting := map[*side][]func() *kmsg.JoinGroupResponse{}
	join := func(m caller) {
		version := g.versionFor(m, kmsg.JoinGroup, 5)
		for _, s := range g.sides() {
			s.node = g.IntN(3)
			g.prepare(s, func() { waiting[s] = append(waiting[s], g.startJoin(s, version, m)) })
		}
	}
	for _, m := range arriving {
		if join(m); len(g.members) > 0 {
			g.awaitMembers(len(g.members) + 1)
			g.probeMembers()
		}
	}
	for _, m := range g.members {
		join(m)
	}
	joined := append(slices.Clone(arriving), g.members...)
	g.members, g.generation = append(g.members, arriving...), g.generation+1
	g.stopIfDiverged(g.compare(fmt.Sprintf("JoinGroup: generation %d", g.generation), func(s *side) facts {
		var responses []*kmsg.JoinGroupResponse
		for i, finish := range waiting[s] {
			responses = append(responses, finish())
			s.memberIDs[joined[i].member] = responses[i].MemberID
		}
		result := facts{}
		for i, resp := range responses {
			for path, value := range s.factsOf(resp) {
				result[joined[i].member+"."+path] = value
			}
		}
		return result
	}))
}

// startJoin sends a member's join on a connection of its own, and returns a function that waits for the response.
func (g *groupScenario) startJoin(s *side, version int16, m caller) func() *kmsg.JoinGroupResponse {
	const firstInvitingVersion = 4
	req, c := g.joinRequest(version, m), &conn{addr: s.conn().addr}
	req.MemberID = s.memberIDs[m.member]
	if req.MemberID == "" && m.instance == nil && version >= firstInvitingVersion {
		if resp := call[*kmsg.JoinGroupResponse](s, req); resp.ErrorCode == kerr.MemberIDRequired.Code {
			req.MemberID = resp.MemberID
		} else {
			check(fmt.Errorf("a join without a member ID got %s", errorName(resp.ErrorCode)))
		}
	}
	check(c.send(req))
	return func() *kmsg.JoinGroupResponse {
		defer c.close()
		resp, err := c.receive(req)
		check(err)
		return resp.(*kmsg.JoinGroupResponse)
	}
}

func (g *groupScenario) awaitMembers(count int) {
	for _, s := range g.sides() {
		g.prepare(s, func() {
			await(g.t, "a join to reach "+s.name, func() bool {
				return len(call[*kmsg.DescribeGroupsResponse](s, &kmsg.DescribeGroupsRequest{Groups: []string{g.group}}).Groups[0].Members) == count
			})
		})
	}
}

// sync sends the leader's assignments, and then fetches those of the other members.
func (g *groupScenario) sync() {
	for i, m := range g.members {
		m.generation = g.generation
		g.stopIfDiverged(g.syncAs(m, i == 0))
	}
}

func (g *groupScenario) syncAs(c caller, assign bool) outcome {
	version := g.versionFor(c, kmsg.SyncGroup, 3)
	return g.requestEach(c.String(), func(s *side) kmsg.Request {
		req := &kmsg.SyncGroupRequest{
			Version: version, Group: g.group, Generation: c.generation, MemberID: s.memberID(c.member), InstanceID: c.instance,
			ProtocolType: new("consumer"), Protocol: new("range"),
		}
		for i := 0; assign && i < len(g.members); i++ {
			assignment := kmsg.ConsumerMemberAssignment{UserData: fmt.Append(nil, g.members[i].member, g.generation)}
			req.GroupAssignment = append(req.GroupAssignment,
				kmsg.SyncGroupRequestGroupAssignment{MemberID: s.memberID(g.members[i].member), MemberAssignment: assignment.AppendTo(nil)})
		}
		return req
	})
}

func (g *groupScenario) leave(i int) {
	g.stopIfDiverged(g.leaveAs(g.members[i]))
	g.members = slices.Delete(g.members, i, i+1)
}

func (g *groupScenario) leaveAs(c caller) outcome {
	version := g.versionFor(c, kmsg.LeaveGroup, 3)
	return g.requestEach(c.String(), func(s *side) kmsg.Request {
		id := s.memberID(c.member)
		return &kmsg.LeaveGroupRequest{Version: version, Group: g.group, MemberID: id, Members: []kmsg.LeaveGroupRequestMember{{MemberID: id, InstanceID: c.instance}}}
	})
}

// probe sends requests that leave the group in its phase.
func (g *groupScenario) probe() {
	g.describeGroup(g.group)
	g.probeMembers()
}

// probeMembers is like probe, but does not describe the group, which may have a member whose ID is not known yet.
func (g *groupScenario) probeMembers() {
	for range 12 {
		c, valid := g.anyCaller()
		p := pick(g.run, g.subscribed, g.other)
		switch g.IntN(8) {
		case 0, 1:
			version := g.versionFor(c, kmsg.Heartbeat, 3)
			g.requestEach(c.String(), func(s *side) kmsg.Request {
				return &kmsg.HeartbeatRequest{Version: version, Group: g.group, Generation: c.generation, MemberID: s.memberID(c.member), InstanceID: c.instance}
			})
		case 2, 3:
			g.commit(g.group, c, p)
			g.fetchOffsets(g.group)
		case 4:
			if !valid {
				g.syncAs(c, false)
			}
		case 5:
			g.deleteOffset(g.group, p)
		case 6:
			g.listGroups()
		case 7:
			if g.leaveAs(caller{member: "nobody"}); len(g.members) > 0 {
				g.deleteGroup(g.group)
			}
		}
	}
}

// anyCaller returns a member of the current generation, or a client that claims something else.
func (g *groupScenario) anyCaller() (c caller, valid bool) {
	if len(g.members) == 0 || g.oneIn(5) {
		return pick(g.run, outsider, caller{"nobody", nil, g.generation}), false
	}
	c = pick(g.run, g.members...)
	c.generation = g.generation
	switch g.IntN(8) {
	case 0:
		c.generation += pick[int32](g.run, -1, 1)
	case 1:
		c.member = "nobody"
	case 2:
		c.instance = new("unknown-instance")
	default:
		return c, true
	}
	return c, false
}

// rejectJoins sends joins that the group cannot accept.
func (g *groupScenario) rejectJoins() {
	changes := map[string]func(*kmsg.JoinGroupRequest){
		"no group":                func(req *kmsg.JoinGroupRequest) { req.Group = "" },
		"unknown member":          func(req *kmsg.JoinGroupRequest) { req.MemberID = "nobody" },
		"session timeout of 1 ms": func(req *kmsg.JoinGroupRequest) { req.SessionTimeoutMillis = 1 },
		"session timeout of 2 h":  func(req *kmsg.JoinGroupRequest) { req.SessionTimeoutMillis = 7_200_000 },
	}
	// These joins name an unknown member, so that they also fail where the timeout is allowed.
	for name, millis := range map[string]int32{"3 s": 3000, "45 min": 2_700_000} {
		changes["session timeout of "+name] = func(req *kmsg.JoinGroupRequest) { req.MemberID, req.SessionTimeoutMillis = "nobody", millis }
	}
	if len(g.members) > 0 {
		changes["no strategy"] = func(req *kmsg.JoinGroupRequest) { req.Protocols = nil }
		changes["another strategy"] = func(req *kmsg.JoinGroupRequest) { req.Protocols[0].Name = "sticky" }
		changes["another protocol type"] = func(req *kmsg.JoinGroupRequest) { req.ProtocolType = "connect" }
	}
	for _, name := range slices.Sorted(maps.Keys(changes)) {
		req := g.joinRequest(g.version(kmsg.JoinGroup, 0), caller{})
		changes[name](req)
		g.request(name, req)
	}
}

//go:build oracle

package kafkaoracle

import (
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// consumerProtocolSettings enables KIP-848. In Kafka 3.9 that replaces the coordinator of classic groups too, with one that is a
// preview, so the other scenarios have a broker without it.
const consumerProtocolSettings = "group.coordinator.rebalance.protocols=classic,consumer\n"

type heartbeat = kmsg.ConsumerGroupHeartbeatRequest

// consumerGroup is a group whose partitions the broker assigns (KIP-848). An assignor is free to choose among balanced assignments,
// so the scenario uses partition counts that divide evenly, and compares how many partitions each member has.
type consumerGroup struct {
	*run
	group   string
	at      partition
	members []*consumerMember
}

// consumerMember is a member as its client sees it. Its generation is the member epoch.
type consumerMember struct {
	caller
	owned map[*side][]kmsg.ConsumerGroupHeartbeatRequestTopic
}

func playConsumerGroups(r *run) {
	r.awaitTxnCoordinator()
	at := r.createTopic(12)
	for i, play := range []func(*consumerGroup){
		(*consumerGroup).rejectHeartbeats, (*consumerGroup).comeAndGo, (*consumerGroup).useWrongEpochs,
		(*consumerGroup).restartStaticMember, (*consumerGroup).changeSubscription, (*consumerGroup).changeProtocol, (*consumerGroup).mixProtocols,
	} {
		g := &consumerGroup{run: r, group: fmt.Sprint(r.prefix, "g", i), at: at}
		r.commit(g.group, outsider, at) // keeps the group while it has no members
		play(g)
		for len(g.members) > 0 {
			g.leave(0, -1)
		}
		r.deleteGroup(g.group)
	}
}

// heartbeat sends the member's epoch and partitions, after the changes, and adopts those of the response.
func (g *consumerGroup) heartbeat(note string, m *consumerMember, changes ...func(*heartbeat)) outcome {
	epoch := m.generation
	return g.compare(fmt.Sprintf("ConsumerGroupHeartbeat: %v, %s", m.caller, note), func(s *side) facts {
		req := &heartbeat{
			Group: g.group, MemberID: s.memberID(m.member), MemberEpoch: epoch, InstanceID: m.instance, RebalanceTimeoutMillis: -1, Topics: m.owned[s],
		}
		if epoch == 0 {
			req.MemberID, req.Topics = s.memberIDs[m.member], []kmsg.ConsumerGroupHeartbeatRequestTopic{}
			req.RebalanceTimeoutMillis, req.SubscribedTopicNames = groupTimeoutMillis, []string{g.at.topic}
		}
		for _, change := range changes {
			change(req)
		}
		resp := g.callPatiently(s, req).(*kmsg.ConsumerGroupHeartbeatResponse)
		if resp.ErrorCode != 0 {
			return s.factsOf(resp)
		}
		m.adopt(s, resp)
		result := facts{errorField: errorName(0), "MemberEpoch": fmt.Sprint(resp.MemberEpoch)}
		for _, t := range m.owned[s] {
			result["partitions of "+nameOf(s.topicIDs, t.TopicID, "another topic")] = fmt.Sprint(len(t.Partitions))
		}
		return result
	})
}

func (m *consumerMember) adopt(s *side, resp *kmsg.ConsumerGroupHeartbeatResponse) {
	if m.generation = resp.MemberEpoch; resp.MemberID != nil {
		s.memberIDs[m.member] = *resp.MemberID
	}
	if resp.Assignment != nil {
		m.owned[s] = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		for _, t := range resp.Assignment.Topics {
			m.owned[s] = append(m.owned[s], kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: t.TopicID, Partitions: t.Partitions})
		}
	}
}

func (g *consumerGroup) newMember(instance *string) *consumerMember {
	return &consumerMember{caller{fmt.Sprint("member ", len(g.history)), instance, 0}, map[*side][]kmsg.ConsumerGroupHeartbeatRequestTopic{}}
}

func (g *consumerGroup) join(note string, instance *string, changes ...func(*heartbeat)) *consumerMember {
	m := g.newMember(instance)
	g.members = append(g.members, m)
	g.heartbeat(note, m, changes...)
	return m
}

func withEpoch(epoch int32) func(*heartbeat) { return func(h *heartbeat) { h.MemberEpoch = epoch } }

// leave removes a member with the epoch -1, or with -2 if it is static and will return.
func (g *consumerGroup) leave(i int, epoch int32) {
	g.heartbeat(fmt.Sprint("leaving with epoch ", epoch), g.members[i], withEpoch(epoch))
	g.members = slices.Delete(g.members, i, i+1)
}

// reconcile takes all members through revoking, confirming that, and receiving. No partition may ever have two owners.
func (g *consumerGroup) reconcile() {
	for range 3 {
		for _, i := range g.Perm(len(g.members)) {
			g.heartbeat("reconciling", g.members[i])
			g.checkOwners()
		}
		g.describe("reconciling")
	}
}

func (g *consumerGroup) checkOwners() {
	owners := map[string]string{}
	for _, m := range g.members {
		for _, t := range m.owned[g.quire] {
			for _, index := range t.Partitions {
				key := fmt.Sprint(t.TopicID, index)
				if owners[key] != "" {
					g.t.Errorf("seed %d: both %s and %s own partition %d", g.seed, owners[key], m.member, index)
				}
				owners[key] = m.member
			}
		}
	}
}

func (g *consumerGroup) describe(note string) {
	req := &kmsg.ConsumerGroupDescribeRequest{Groups: []string{g.group}, IncludeAuthorizedOperations: g.oneIn(2)}
	g.compare("ConsumerGroupDescribe: "+note, func(s *side) facts {
		resp := call[*kmsg.ConsumerGroupDescribeResponse](s, req)
		for _, m := range resp.Groups[0].Members {
			slices.Sort(m.SubscribedTopics)
			for _, t := range slices.Concat(m.Assignment.TopicPartitions, m.TargetAssignment.TopicPartitions) {
				clear(t.Partitions) // leaves their number
			}
		}
		return s.factsOf(resp)
	})
}

func (g *consumerGroup) rejectHeartbeats() {
	changes := map[string]func(*heartbeat){
		"no group":                       func(h *heartbeat) { h.Group = "" },
		"no rebalance timeout":           func(h *heartbeat) { h.RebalanceTimeoutMillis = -1 },
		"no subscription":                func(h *heartbeat) { h.SubscribedTopicNames = nil },
		"a join that owns partitions":    func(h *heartbeat) { h.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{{Partitions: []int32{0}}} },
		"an empty instance":              func(h *heartbeat) { h.InstanceID = new("") },
		"an empty rack":                  func(h *heartbeat) { h.RackID = new("") },
		"an unknown assignor":            func(h *heartbeat) { h.ServerAssignor = new("nosuch") },
		"an epoch without a member":      withEpoch(1),
		"an unknown member":              func(h *heartbeat) { h.MemberID, h.MemberEpoch = "nobody", 1 },
		"an unknown member that leaves":  func(h *heartbeat) { h.MemberID, h.MemberEpoch = "nobody", -1 },
		"epoch -2 without an instance":   func(h *heartbeat) { h.MemberID, h.MemberEpoch = "nobody", -2 },
		"epoch -3":                       func(h *heartbeat) { h.MemberID, h.MemberEpoch = "nobody", -3 },
		"the member of an unknown group": func(h *heartbeat) { h.Group, h.MemberID, h.MemberEpoch = g.prefix+"missing", "nobody", 1 },
	}
	(&consumerGroup{run: g.run, group: g.prefix + "missing"}).describe("an unknown group")
	g.describe("a group with only offsets")
	g.join("the first", nil)
	for _, name := range slices.Sorted(maps.Keys(changes)) {
		g.heartbeat(name, g.newMember(nil), changes[name])
	}
	g.describe("after rejected heartbeats")
	g.describeGroup(g.group)
	g.deleteGroup(g.group)
	g.deleteOffset(g.group, g.at)
}

func (g *consumerGroup) comeAndGo() {
	for range 7 {
		if n := len(g.members); n < 2 || n < 4 && !g.oneIn(3) {
			g.join("joining", nil)
		} else {
			g.leave(g.IntN(n), -1)
		}
		g.reconcile()
		g.listGroups()
	}
}

func (g *consumerGroup) useWrongEpochs() {
	m, p := g.join("the first", nil), g.newTxnProducer("p")
	for range 2 {
		g.join("joining", nil)
		g.reconcile()
	}
	p.addGroup("", g.group)
	for i, c := range []caller{m.caller, {m.member, nil, m.generation - 1}, {m.member, nil, m.generation + 1}, {"nobody", nil, m.generation}, outsider} {
		note := []string{"the current epoch", "the previous epoch", "a future epoch", "an unknown member", "no member"}[i]
		g.commitAndFetch(note, c, int64(max(i, 1))) // only Quire accepts the second, so it repeats the first offset
		p.sendOffset(note, g.group, c, partition{g.at.topic, int32(6 + i)}, int64(i))
	}
	p.end("", true)
	g.fetchOffsets(g.group, partition{g.at.topic, 6})
	g.heartbeat("the previous epoch, after a lost response", m, withEpoch(m.generation-1))
	g.heartbeat("the previous epoch, without its partitions", m, withEpoch(m.generation-1), func(h *heartbeat) { h.Topics = nil })
	g.heartbeat("an older epoch", m, withEpoch(m.generation-2))
	g.heartbeat("a future epoch", m, withEpoch(m.generation+1))
	g.describe("after wrong epochs")
}

// commitAndFetch uses the versions that carry a member epoch.
func (g *consumerGroup) commitAndFetch(note string, c caller, offset int64) {
	const version = 9
	at := partition{g.at.topic, 1}
	g.requestEach(note, func(s *side) kmsg.Request {
		return &kmsg.OffsetCommitRequest{
			Version: version, Group: g.group, Generation: c.generation, MemberID: s.memberID(c.member),
			Topics: []kmsg.OffsetCommitRequestTopic{{
				Topic: at.topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: at.index, Offset: offset, LeaderEpoch: -1}},
			}},
		}
	})
	g.requestEach(note, func(s *side) kmsg.Request {
		req := offsetFetchRequest(version, g.group, at)
		if c != outsider {
			req.Groups[0].MemberID, req.Groups[0].MemberEpoch = new(s.memberID(c.member)), c.generation
		}
		return req
	})
}

func (g *consumerGroup) restartStaticMember() {
	instance := new("instance")
	old := g.join("static", instance)
	g.join("joining", nil)
	g.reconcile()
	g.heartbeat("an instance that is in use", g.newMember(instance))
	g.heartbeat("an unknown instance", old, func(h *heartbeat) { h.InstanceID = new("other") })
	epoch := old.generation
	g.leave(0, -2)
	g.heartbeat("while a static member is away", g.members[0])
	g.describe("while a static member is away")
	g.join("returning", instance)
	g.heartbeat("replaced", old, withEpoch(epoch))
	g.reconcile()
}

func (g *consumerGroup) changeSubscription() {
	other := g.createTopic(2).topic
	m := g.join("with a rack and an assignor", nil, func(h *heartbeat) { h.RackID, h.ServerAssignor = new("rack"), new("range") })
	for _, topics := range [][]string{{g.at.topic, other}, {other, g.prefix + "missing"}, {}} {
		g.heartbeat(fmt.Sprint("subscribing to ", topics), m, func(h *heartbeat) { h.SubscribedTopicNames = topics })
		g.reconcile()
	}
}

func (g *consumerGroup) changeProtocol() {
	classic := &groupScenario{run: g.run, group: g.group, subscribed: g.at}
	classic.rebalance(caller{member: "classic"})
	classic.sync()
	g.describe("a classic group")
	g.heartbeat("joining a classic group", g.newMember(nil))
	g.commitAndFetch("a classic member", caller{"classic", nil, 1}, 5)
	classic.leave(0)
	g.join("after a change of protocol", nil)
	g.fetchOffsets(g.group)
	g.leave(0, -1)
	g.describe("empty, after a change of protocol")
	g.listGroups()
	classic.rebalance(caller{member: "classic again"})
	g.fetchOffsets(g.group)
	classic.leave(0)
}

func (g *consumerGroup) mixProtocols() {
	g.join("the first", nil)
	join := (&groupScenario{run: g.run, group: g.group, subscribed: g.at}).joinRequest(3, caller{})
	g.compare("JoinGroup: a group with the consumer protocol", func(s *side) facts {
		resp := call[*kmsg.JoinGroupResponse](s, join)
		call[kmsg.Response](s, &kmsg.LeaveGroupRequest{Group: g.group, MemberID: resp.MemberID})
		return facts{errorField: errorName(resp.ErrorCode)}
	})
}

//go:build oracle

package kafkaoracle

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/state/kafkagroup"
)

// caller is the sender of a request about a group. The zero member is a client outside the group.
type caller struct {
	member     string
	instance   *string
	generation int32
}

var outsider = caller{generation: -1}

func (c caller) String() string {
	if c.instance != nil {
		return fmt.Sprintf("%q (instance %s) in generation %d", c.member, *c.instance, c.generation)
	}
	return fmt.Sprintf("%q in generation %d", c.member, c.generation)
}

// memberID returns the ID of a member, or else its name, which no member has as its ID.
func (s *side) memberID(member string) string {
	if id, ok := s.memberIDs[member]; ok {
		return id
	}
	return member
}

// awaitCoordinator waits until Kafka has created and loaded the topic in which it stores groups.
func (r *run) awaitCoordinator() {
	r.prepare(r.kafka, func() {
		await(r.t, "Kafka's coordinator", func() bool {
			return call[*kmsg.FindCoordinatorResponse](r.kafka, &kmsg.FindCoordinatorRequest{CoordinatorKey: r.prefix}).ErrorCode == 0 &&
				call[*kmsg.OffsetFetchResponse](r.kafka, &kmsg.OffsetFetchRequest{Version: 2, Group: r.prefix}).ErrorCode == 0
		})
	})
}

// playOffsets commits, fetches and deletes the offsets of groups without members.
func playOffsets(r *run) {
	r.awaitCoordinator()
	a, b := r.createTopic(3), r.createTopic(1)
	partitions := []partition{a, a, {a.topic, 1}, {a.topic, 2}, b, b, {b.topic, 1}, {r.prefix + "missing", 0}}
	groups := []string{r.prefix + "g1", r.prefix + "g 2/ü"}
	for range 120 {
		group, p := pick(r, groups...), pick(r, partitions...)
		switch r.IntN(12) {
		case 0, 1, 2, 3:
			r.commit(group, pick(r, outsider, outsider, outsider, outsider, caller{"nobody", nil, 1}), p)
		case 4, 5, 6:
			r.fetchOffsets(group, p)
		case 7:
			r.fetchOffsets(group)
		case 8:
			r.deleteOffset(group, p)
		case 9:
			r.describeGroup(group)
		case 10:
			r.listGroups()
		case 11:
			r.deleteGroup(group)
		}
	}
	r.commit(groups[0], outsider, b)
	r.commitWithMetadata(groups[0], outsider, b, new(string(r.text(kafkagroup.MaxOffsetMetadata+1))))
	r.fetchOffsets(groups[0])
	r.stopIfDiverged(r.request(b.topic, &kmsg.DeleteTopicsRequest{Version: 1, TopicNames: []string{b.topic}, TimeoutMillis: requestTimeoutMillis}))
	r.settle(b.topic)
	r.prepare(r.kafka, func() { // Kafka removes the offsets of a deleted topic in the background
		await(r.t, "Kafka to remove offsets", func() bool {
			return call[*kmsg.OffsetFetchResponse](r.kafka, offsetFetchRequest(2, groups[0], b)).Topics[0].Partitions[0].Offset < 0
		})
	})
	r.fetchOffsets(groups[0])
	for _, group := range []string{"", r.prefix + strings.Repeat("g", 1000)} {
		r.commit(group, outsider, a)
	}
}

func (r *run) commit(group string, c caller, p partition) {
	r.t.Helper()
	r.commitWithMetadata(group, c, p, pick(r, nil, nil, new(""), new("metadata"), new(string(r.text(kafkagroup.MaxOffsetMetadata)))))
}

func (r *run) commitWithMetadata(group string, c caller, p partition, metadata *string) {
	r.t.Helper()
	offset := kmsg.NewOffsetCommitRequestTopicPartition()
	offset.Partition, offset.Offset = p.index, pick(r, r.Int64N(100), r.Int64N(100), 1<<62, 0, -1)
	offset.Metadata = metadata
	version := r.version(kmsg.OffsetCommit, 1) // version 0 is for ZooKeeper
	if c.instance != nil {
		version = r.version(kmsg.OffsetCommit, 7)
	}
	r.compare(fmt.Sprintf("OffsetCommit v%d: group %.20q, %s at %d, by %v", version, group, p, offset.Offset, c), func(s *side) facts {
		req := &kmsg.OffsetCommitRequest{
			Version: version, Group: group, Generation: c.generation, MemberID: s.memberID(c.member), InstanceID: c.instance, RetentionTimeMillis: -1,
			Topics: []kmsg.OffsetCommitRequestTopic{{Topic: p.topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{offset}}},
		}
		resp := call[*kmsg.OffsetCommitResponse](s, req)
		// Quire accepts a lower offset only from a connection on which it cannot have been overtaken. Clients reconnect and retry.
		if resp.Topics[0].Partitions[0].ErrorCode == kerr.NotCoordinator.Code {
			s.conn().close()
			resp = call[*kmsg.OffsetCommitResponse](s, req)
		}
		return s.factsOf(resp)
	})
	r.deleteIfUnused(group)
}

// deleteIfUnused deletes a group that has neither members nor offsets. Both systems do that by themselves, but at different times.
func (r *run) deleteIfUnused(group string) {
	for _, s := range r.sides() {
		r.prepare(s, func() {
			if len(call[*kmsg.OffsetFetchResponse](s, offsetFetchRequest(2, group)).Topics) == 0 {
				call[kmsg.Response](s, &kmsg.DeleteGroupsRequest{Groups: []string{group}}) // fails if it has members
			}
		})
	}
}

// offsetFetchRequest asks for the offsets of the given partitions, or without any, for all.
func offsetFetchRequest(version int16, group string, partitions ...partition) *kmsg.OffsetFetchRequest {
	req := &kmsg.OffsetFetchRequest{Version: version, Group: group, Groups: []kmsg.OffsetFetchRequestGroup{{Group: group, MemberEpoch: -1}}}
	for _, p := range partitions {
		req.Topics = append(req.Topics, kmsg.OffsetFetchRequestTopic{Topic: p.topic, Partitions: []int32{p.index}})
		req.Groups[0].Topics = append(req.Groups[0].Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: p.topic, Partitions: []int32{p.index}})
	}
	return req
}

func (r *run) fetchOffsets(group string, partitions ...partition) {
	r.t.Helper()
	r.request(fmt.Sprintf("group %q, %v", group, partitions), offsetFetchRequest(r.version(kmsg.OffsetFetch, 2), group, partitions...))
}

func (r *run) deleteOffset(group string, p partition) {
	r.t.Helper()
	r.request(fmt.Sprintf("group %q, %s", group, p), &kmsg.OffsetDeleteRequest{Group: group, Topics: []kmsg.OffsetDeleteRequestTopic{{
		Topic: p.topic, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: p.index}},
	}}})
	r.deleteIfUnused(group)
}

func (r *run) describeGroup(group string) {
	r.t.Helper()
	r.request(group, &kmsg.DescribeGroupsRequest{Version: r.version(kmsg.DescribeGroups, 0), Groups: []string{group}, IncludeAuthorizedOperations: r.oneIn(2)})
}

func (r *run) deleteGroup(group string) {
	r.t.Helper()
	r.request(group, &kmsg.DeleteGroupsRequest{Version: r.version(kmsg.DeleteGroups, 0), Groups: []string{group}})
}

// listGroups asks all nodes, as clients do.
func (r *run) listGroups() {
	r.t.Helper()
	req := &kmsg.ListGroupsRequest{Version: r.version(kmsg.ListGroups, 0), StatesFilter: pick(r, nil, nil, []string{"Empty"}, []string{"stable", "Dead"})}
	r.compare(fmt.Sprintf("ListGroups v%d: states %v", req.Version, req.StatesFilter), func(s *side) facts {
		var groups []kmsg.ListGroupsResponseGroup
		result := facts{}
		s.onEachNode(func() {
			resp := call[*kmsg.ListGroupsResponse](s, req)
			groups = append(groups, resp.Groups...)
			resp.Groups = slices.DeleteFunc(slices.Clone(groups), func(g kmsg.ListGroupsResponseGroup) bool { return !strings.HasPrefix(g.Group, r.prefix) })
			maps.Copy(result, s.factsOf(resp))
		})
		return result
	})
}

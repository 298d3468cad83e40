package kafka_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/testing/virtual"
)

func (b *testBroker) groupTopic(name string, partitions int) {
	_, err := b.admin.Admin().CreateTopic(b.t.Context(), name, api.LogTopic, map[string]string{"partitions": strconv.Itoa(partitions)})
	check(b.t, err)
}

// fill appends n records to each of the first partitions of a topic.
func (b *testBroker) fill(topic string, partitions, n int) {
	var records []*kgo.Record
	for i := range partitions * n {
		records = append(records, &kgo.Record{Topic: topic, Partition: int32(i % partitions), Value: []byte("v")})
	}
	c := b.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	check(b.t, c.ProduceSync(b.t.Context(), records...).FirstErr())
	c.Close()
}

func expectCode(t *testing.T, got int16, want error) {
	t.Helper()
	if err := kerr.ErrorForCode(got); err != want { //nolint:errorlint // the errors are constants
		t.Fatalf("got %v, want %v", err, want)
	}
}

func commitRequest(group, topic string, partition int32, offset int64) *kmsg.OffsetCommitRequest {
	return &kmsg.OffsetCommitRequest{Version: 8, Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{
		Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: partition, Offset: offset}},
	}}}
}

func (c rawConn) commit(req *kmsg.OffsetCommitRequest) int16 {
	return roundTrip[*kmsg.OffsetCommitResponse](c, req).Topics[0].Partitions[0].ErrorCode
}

func (c rawConn) committed(group, topic string, partition int32) int64 {
	c.t.Helper()
	p := roundTrip[*kmsg.OffsetFetchResponse](c, &kmsg.OffsetFetchRequest{
		Version: 7, Group: group, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: []int32{partition}}},
	}).Topics[0].Partitions[0]
	expectCode(c.t, p.ErrorCode, nil)
	return p.Offset
}

func (c rawConn) describeGroup(group string) kmsg.DescribeGroupsResponseGroup {
	return roundTrip[*kmsg.DescribeGroupsResponse](c, &kmsg.DescribeGroupsRequest{Version: 5, Groups: []string{group}, IncludeAuthorizedOperations: true}).Groups[0]
}

func (c rawConn) deleteGroup(group string) int16 {
	return roundTrip[*kmsg.DeleteGroupsResponse](c, &kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{group}}).Groups[0].ErrorCode
}

func (c rawConn) listGroups(states ...string) (names []string) {
	for _, g := range roundTrip[*kmsg.ListGroupsResponse](c, &kmsg.ListGroupsRequest{Version: 4, StatesFilter: states}).Groups {
		names = append(names, g.Group)
	}
	return names
}

// joinRequest returns a request of a version in which a new member joins at once.
func joinRequest(group string, topics ...string) *kmsg.JoinGroupRequest {
	return &kmsg.JoinGroupRequest{
		Version: 3, Group: group, SessionTimeoutMillis: 10_000, RebalanceTimeoutMillis: 300_000, ProtocolType: "consumer",
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: (&kmsg.ConsumerMemberMetadata{Topics: topics}).AppendTo(nil)}},
	}
}

// joinAlone makes the connection the only member of a stable group, with the given partitions of a topic.
func (c rawConn) joinAlone(group, topic string, partitions ...int32) *kmsg.JoinGroupResponse {
	c.t.Helper()
	j := roundTrip[*kmsg.JoinGroupResponse](c, joinRequest(group, topic))
	expectCode(c.t, j.ErrorCode, nil)
	assignment := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: topic, Partitions: partitions}}}
	expectCode(c.t, roundTrip[*kmsg.SyncGroupResponse](c, &kmsg.SyncGroupRequest{
		Group: group, Generation: j.Generation, MemberID: j.MemberID,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: j.MemberID, MemberAssignment: assignment.AppendTo(nil)}},
	}).ErrorCode, nil)
	return j
}

func (c rawConn) heartbeat(group string, j *kmsg.JoinGroupResponse) int16 {
	return roundTrip[*kmsg.HeartbeatResponse](c, &kmsg.HeartbeatRequest{Group: group, Generation: j.Generation, MemberID: j.MemberID}).ErrorCode
}

func TestGroupSharesPartitionsAndResumes(t *testing.T) {
	for name, balancer := range map[string]kgo.GroupBalancer{"eager": kgo.RangeBalancer(), "cooperative": kgo.CooperativeStickyBalancer()} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := startBroker(t)
				b.groupTopic("orders", 4)
				var mu sync.Mutex
				readers := map[string][]int{} // by partition and offset
				consume := func(id int) (stop func()) {
					c := b.client(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.Balancers(balancer))
					ctx, cancel := context.WithCancel(t.Context())
					var polling sync.WaitGroup
					polling.Go(func() {
						for ctx.Err() == nil {
							c.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
								mu.Lock()
								defer mu.Unlock()
								place := fmt.Sprint(r.Partition, "@", r.Offset)
								readers[place] = append(readers[place], id)
							})
						}
					})
					return func() { cancel(); polling.Wait(); c.Close() }
				}
				// round appends a record to each partition, and returns the sorted IDs of the consumers that read them.
				offset := 0
				round := func() (ids []int) {
					time.Sleep(20 * time.Second)
					b.fill("orders", 4, 1)
					time.Sleep(10 * time.Second)
					mu.Lock()
					defer mu.Unlock()
					for p := range 4 {
						ids = append(ids, readers[fmt.Sprint(p, "@", offset)]...)
					}
					offset++
					return slices.Sorted(slices.Values(ids))
				}
				stopFirst := consume(1)
				got := [][]int{round()}
				stopSecond := consume(2)
				got = append(got, round())
				stopFirst()
				got = append(got, round())
				stopSecond()
				stopThird := consume(3)
				got = append(got, round())
				stopThird()
				if want := "[[1 1 1 1] [1 1 2 2] [2 2 2 2] [3 3 3 3]]"; fmt.Sprint(got) != want {
					t.Errorf("the rounds were read by %v, want %s", got, want)
				}
				for place, ids := range readers {
					if len(ids) != 1 {
						t.Errorf("record %s was read by %v", place, ids)
					}
				}
			})
		})
	}
}

func TestStaticConsumerKeepsGeneration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.groupTopic("orders", 2)
		for range 2 {
			b.fill("orders", 1, 1)
			c := b.client(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.InstanceID("pod-0"))
			fetches := c.PollFetches(t.Context())
			check(t, fetches.Err())
			check(t, c.CommitUncommittedOffsets(t.Context()))
			if _, generation := c.GroupMetadata(); generation != 1 || fetches.NumRecords() != 1 {
				t.Errorf("read %d records in generation %d", fetches.NumRecords(), generation)
			}
			c.Close()
		}
		admin := b.dial()
		left := roundTrip[*kmsg.LeaveGroupResponse](admin, &kmsg.LeaveGroupRequest{
			Version: 4, Group: "billing", Members: []kmsg.LeaveGroupRequestMember{{InstanceID: new("pod-0")}, {InstanceID: new("pod-1")}},
		})
		expectCode(t, left.Members[0].ErrorCode, nil)
		expectCode(t, left.Members[1].ErrorCode, kerr.UnknownMemberID)
		if g := admin.describeGroup("billing"); g.State != "Empty" {
			t.Errorf("the group is %s", g.State)
		}
	})
}

func TestJoinWaitsForSlowMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		slow, waiting := b.dial(), b.dial()
		first := slow.joinAlone("g", "orders")
		waiting.send(joinRequest("g", "orders"))
		for range 40 { // far longer than the session of the waiting member
			virtual.Sleep(3 * time.Second)
			expectCode(t, slow.heartbeat("g", first), kerr.RebalanceInProgress)
		}
		again := joinRequest("g", "orders")
		again.MemberID = first.MemberID
		leader, follower := roundTrip[*kmsg.JoinGroupResponse](slow, again), &kmsg.JoinGroupResponse{Version: 3}
		waiting.receive(follower)
		if len(leader.Members) != 2 || follower.Generation != 2 || follower.LeaderID != first.MemberID || len(follower.Members) != 0 {
			t.Errorf("the leader got %+v, and the follower %+v", leader, follower)
		}
	})
}

func TestGroupAdministration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.groupTopic("orders", 2)
		c := b.dial()
		if g := c.describeGroup("idle"); g.State != "Dead" || c.committed("idle", "orders", 0) != -1 || c.listGroups() != nil {
			t.Fatalf("a missing group is %+v", g)
		}
		expectCode(t, c.deleteGroup("idle"), kerr.GroupIDNotFound)
		expectCode(t, c.commit(commitRequest("idle", "orders", 1, 7)), nil)
		j := c.joinAlone("busy", "orders", 0, 1)
		if g := c.describeGroup("busy"); g.State != "Stable" || g.Protocol != "range" || len(g.Members) != 1 || g.Members[0].ClientID != "test" ||
			g.AuthorizedOperations != 1<<kmsg.ACLOperationRead|1<<kmsg.ACLOperationDelete|1<<kmsg.ACLOperationDescribe {
			t.Errorf("the group is %+v", g)
		}
		if all, empty := c.listGroups(), c.listGroups("empty"); fmt.Sprint(all, empty) != "[busy idle] [idle]" {
			t.Errorf("the groups are %v, of which %v are empty", all, empty)
		}
		expectCode(t, c.commit(commitRequest("busy", "orders", 0, 1)), kerr.UnknownMemberID)
		expectCode(t, c.deleteGroup("busy"), kerr.NonEmptyGroup)
		deleteOffset := func(group string) int16 {
			return roundTrip[*kmsg.OffsetDeleteResponse](c, &kmsg.OffsetDeleteRequest{Group: group, Topics: []kmsg.OffsetDeleteRequestTopic{{
				Topic: "orders", Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: 1}},
			}}}).Topics[0].Partitions[0].ErrorCode
		}
		expectCode(t, deleteOffset("busy"), kerr.GroupSubscribedToTopic)
		if all := roundTrip[*kmsg.OffsetFetchResponse](c, &kmsg.OffsetFetchRequest{Version: 7, Group: "idle"}); all.Topics[0].Partitions[0].Offset != 7 {
			t.Errorf("all offsets are %+v", all)
		}
		if expectCode(t, deleteOffset("idle"), nil); c.committed("idle", "orders", 1) != -1 {
			t.Error("the offset was not deleted")
		}
		expectCode(t, roundTrip[*kmsg.LeaveGroupResponse](c, &kmsg.LeaveGroupRequest{Group: "busy", MemberID: j.MemberID}).ErrorCode, nil)
		expectCode(t, c.deleteGroup("busy"), nil)
		expectCode(t, c.heartbeat("busy", j), kerr.UnknownMemberID)
		if names := c.listGroups(); fmt.Sprint(names) != "[idle]" {
			t.Errorf("the groups are %v", names)
		}
	})
}

func TestOneRequestCoversSeveralGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.groupTopic("t", 2)
		b.fill("t", 2, 5)
		c := b.dial()
		expectCode(t, c.commit(commitRequest("a", "t", 0, 3)), nil)
		expectCode(t, c.commit(commitRequest("b", "t", 1, 4)), nil)

		find := &kmsg.FindCoordinatorRequest{Version: 4, CoordinatorKeys: []string{"a", "b"}}
		if got := roundTrip[*kmsg.FindCoordinatorResponse](c, find).Coordinators; len(got) != 2 || got[0].Key != "a" || got[1].Key != "b" || got[1].Host != "broker" {
			t.Errorf("coordinators = %+v", got)
		}
		find.CoordinatorType = 9
		expectCode(t, roundTrip[*kmsg.FindCoordinatorResponse](c, find).Coordinators[1].ErrorCode, kerr.InvalidRequest)

		both := []kmsg.OffsetFetchRequestGroupTopic{{Topic: "t", Partitions: []int32{0, 1}}}
		fetch := &kmsg.OffsetFetchRequest{Version: 8, Groups: []kmsg.OffsetFetchRequestGroup{
			{Group: "a", Topics: both}, {Group: "", Topics: both}, {Group: "b"}, {Group: "unknown"},
		}}
		var got []string
		for _, g := range roundTrip[*kmsg.OffsetFetchResponse](c, fetch).Groups {
			line := fmt.Sprintf("%q error %d", g.Group, g.ErrorCode)
			for _, topic := range g.Topics {
				for _, p := range topic.Partitions {
					line += fmt.Sprintf(" %d:%d", p.Partition, p.Offset)
				}
			}
			got = append(got, line)
		}
		want := []string{`"a" error 0 0:3 1:-1`, `"" error 24 0:-1 1:-1`, `"b" error 0 1:4`, `"unknown" error 0`}
		if !slices.Equal(got, want) {
			t.Errorf("offsets = %q, want %q", got, want)
		}
	})
}

func TestInvalidGroupRequestCreatesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.groupTopic("orders", 2)
		c := b.dial()
		join := func(change func(*kmsg.JoinGroupRequest)) int16 {
			req := joinRequest("g", "orders")
			change(req)
			return roundTrip[*kmsg.JoinGroupResponse](c, req).ErrorCode
		}
		expectCode(t, join(func(r *kmsg.JoinGroupRequest) { r.Group = "" }), kerr.InvalidGroupID)
		expectCode(t, join(func(r *kmsg.JoinGroupRequest) { r.SessionTimeoutMillis = -1 }), kerr.InvalidSessionTimeout)
		expectCode(t, join(func(r *kmsg.JoinGroupRequest) { r.Protocols = nil }), kerr.InconsistentGroupProtocol)
		expectCode(t, join(func(r *kmsg.JoinGroupRequest) { r.MemberID = "made-up" }), kerr.UnknownMemberID)
		expectCode(t, c.commit(commitRequest("g", "orders", 2, 1)), kerr.UnknownTopicOrPartition)
		expectCode(t, c.commit(commitRequest("g", "missing", 0, 1)), kerr.UnknownTopicOrPartition)
		large := commitRequest("g", "orders", 0, 1)
		large.Topics[0].Partitions[0].Metadata = new(strings.Repeat("x", 4097))
		expectCode(t, c.commit(large), kerr.OffsetMetadataTooLarge)
		found := roundTrip[*kmsg.FindCoordinatorResponse](c, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: "tx", CoordinatorType: 9})
		expectCode(t, found.ErrorCode, kerr.InvalidRequest)
		if names := c.listGroups(); names != nil {
			t.Errorf("the groups %v were created", names)
		}
	})
}

func TestAbandonedCommitDoesNotRewind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.groupTopic("orders", 1)
		abandoned := b.dial()
		expectCode(t, abandoned.commit(commitRequest("g", "orders", 0, 10)), nil)
		virtual.Sleep(time.Second)
		current := b.dial()
		expectCode(t, current.commit(commitRequest("g", "orders", 0, 30)), nil)
		expectCode(t, abandoned.commit(commitRequest("g", "orders", 0, 20)), kerr.NotCoordinator)
		if abandoned.awaitClose() > time.Second || current.committed("g", "orders", 0) != 30 {
			t.Fatal("the late commit was applied, or its connection stayed open")
		}
		if expectCode(t, current.commit(commitRequest("g", "orders", 0, 5)), nil); current.committed("g", "orders", 0) != 5 {
			t.Error("a deliberate rewind was lost")
		}
	})
}

func TestOffsetsBelongToTopicID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.groupTopic("orders", 1)
		c := b.dial()
		expectCode(t, c.commit(commitRequest("g", "orders", 0, 10)), nil)
		_, err := api.DeleteTopic.Do(t.Context(), b.admin, &quirev1.DeleteTopicRequest{Name: "orders"})
		check(t, err)
		if b.groupTopic("orders", 1); c.committed("g", "orders", 0) != -1 {
			t.Error("the new topic has the offsets of the old one")
		}
		virtual.Sleep(21 * time.Minute)
		if names := b.dial().listGroups(); names != nil {
			t.Errorf("the groups %v are left", names)
		}
	})
}

func TestGroupCanBeDeletedAsSoonAsLastSessionEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.groupTopic("orders", 1)
		c := b.dial()
		session := time.Duration(joinRequest("g").SessionTimeoutMillis) * time.Millisecond
		for range 2 { // the sessions end at different times between two rounds of maintenance
			c.joinAlone("g", "orders", 0)
			virtual.Sleep(session - 50*time.Millisecond)
			expectCode(t, c.deleteGroup("g"), kerr.NonEmptyGroup)
			virtual.Sleep(100 * time.Millisecond)
			expectCode(t, c.deleteGroup("g"), nil)
		}
	})
}

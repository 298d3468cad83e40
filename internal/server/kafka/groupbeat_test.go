package kafka_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/state/diagnosis"
)

// consumerSet runs the franz-go consumers of the group "g". It fails the test if a partition has two owners or a record two readers.
type consumerSet struct {
	b      *testBroker
	mu     sync.Mutex
	owners map[string]string
	read   map[string]bool
}

func (b *testBroker) consumerSet() *consumerSet {
	return &consumerSet{b: b, owners: map[string]string{}, read: map[string]bool{}}
}

func (s *consumerSet) transfer(from, to string) func(context.Context, *kgo.Client, map[string][]int32) {
	return func(_ context.Context, _ *kgo.Client, topics map[string][]int32) {
		if to == "" {
			time.Sleep(2 * time.Second) // the next owner asks several times meanwhile
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		for topic, partitions := range topics {
			for _, p := range partitions {
				key := fmt.Sprint(topic, "/", p)
				if s.owners[key] != from {
					s.b.t.Errorf("%s goes from %q to %q, but belongs to %q", key, from, to, s.owners[key])
				}
				if s.owners[key] = to; to == "" {
					delete(s.owners, key)
				}
			}
		}
	}
}

func (s *consumerSet) addConsumer(name string, opts ...kgo.Opt) (stop func()) {
	c := s.b.client(append(opts, kgo.ConsumerGroup("g"), kgo.OnPartitionsAssigned(s.transfer("", name)), kgo.OnPartitionsRevoked(s.transfer(name, "")))...)
	ctx, cancel := context.WithCancel(s.b.t.Context())
	var polling sync.WaitGroup
	polling.Go(func() {
		for ctx.Err() == nil {
			c.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
				s.mu.Lock()
				defer s.mu.Unlock()
				key := fmt.Sprint(r.Topic, "/", r.Partition, "@", r.Offset)
				if s.read[key] {
					s.b.t.Errorf("%s was read twice", key)
				}
				s.read[key] = true
			})
		}
	})
	return func() { cancel(); polling.Wait(); c.Close() }
}

// expect lets the group settle, and compares the owners of all partitions and the number of records that have been read.
func (s *consumerSet) expect(owners string, records int) {
	s.b.t.Helper()
	time.Sleep(30 * time.Second)
	s.mu.Lock()
	defer s.mu.Unlock()
	if got := fmt.Sprint(slices.Sorted(maps.Values(s.owners))); got != owners || len(s.read) != records {
		s.b.t.Errorf("%s have read %d records, want %s and %d", got, len(s.read), owners, records)
	}
}

func (c rawConn) describeConsumerGroup() kmsg.ConsumerGroupDescribeResponseGroup {
	return roundTrip[*kmsg.ConsumerGroupDescribeResponse](c, &kmsg.ConsumerGroupDescribeRequest{Version: 1, Groups: []string{"g"}}).Groups[0]
}

func TestBrokerAssignsAndOffsetsSurviveChangeOfProtocol(t *testing.T) {
	for assignor, balancer := range map[string]kgo.GroupBalancer{"range": kgo.RangeBalancer(), "uniform": kgo.StickyBalancer()} {
		t.Run(assignor, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := startBroker(t)
				b.groupTopic("orders", 4)
				s, records, topic := b.consumerSet(), 0, kgo.ConsumeTopics("orders")
				round := func(owners string) {
					t.Helper()
					s.expect(owners, records)
					b.fill("orders", 4, 1)
					records += 4
					s.expect(owners, records)
				}
				stop := s.addConsumer("old", topic)
				round("[old old old old]")
				expectCode(t, b.dial().describeConsumerGroup().ErrorCode, kerr.GroupIDNotFound)
				stop()
				stopFirst := s.addConsumer("a", topic, kgo.ServerSideBalancer(), kgo.Balancers(balancer))
				round("[a a a a]")
				stop = s.addConsumer("b", topic, kgo.ServerSideBalancer(), kgo.Balancers(balancer))
				round("[a a b b]")
				if g := b.dial().describeConsumerGroup(); g.State != "Stable" || g.AssignorName != assignor || len(g.Members) != 2 {
					t.Errorf("the group is %+v", g)
				}
				stopFirst()
				round("[b b b b]")
				stop()
				defer s.addConsumer("old", topic)()
				round("[old old old old]")
			})
		})
	}
}

func TestPatternFollowsTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.groupTopic("other", 1)
		b.groupTopic("orders-1", 1) // franz-go does not join before it has seen a match itself
		s := b.consumerSet()
		defer s.addConsumer("a", kgo.ServerSideBalancer(), kgo.ConsumeRegex(), kgo.ConsumeTopics("^orders-"))()
		s.expect("[a]", 0)
		b.groupTopic("orders-2", 1)
		b.fill("orders-2", 1, 2)
		s.expect("[a a]", 2)
		grow := &kmsg.CreatePartitionsRequest{TimeoutMillis: 10_000, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "orders-1", Count: 2}}}
		expectCode(t, roundTrip[*kmsg.CreatePartitionsResponse](b.dial(), grow).Topics[0].ErrorCode, nil)
		b.fill("orders-1", 2, 1)
		s.expect("[a a a]", 4)
		_, err := api.DeleteTopic.Do(t.Context(), b.admin, &quirev1.DeleteTopicRequest{Name: "orders-1"})
		check(t, err)
		s.expect("[a]", 4)
	})
}

func TestStaticConsumerKeepsEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.groupTopic("orders", 1)
		s, admin := b.consumerSet(), b.dial()
		for i := range 2 {
			b.fill("orders", 1, 1)
			stop := s.addConsumer("a", kgo.ServerSideBalancer(), kgo.ConsumeTopics("orders"), kgo.InstanceID("pod"))
			s.expect("[a]", i+1)
			stop()
		}
		if g := admin.describeConsumerGroup(); g.Epoch != 1 || g.Members[0].MemberEpoch != -2 {
			t.Errorf("the group is %+v", g)
		}
		expectCode(t, admin.deleteGroup("g"), kerr.NonEmptyGroup)
		leave := &kmsg.LeaveGroupRequest{Version: 4, Group: "g", Members: []kmsg.LeaveGroupRequestMember{{InstanceID: new("pod")}}}
		expectCode(t, roundTrip[*kmsg.LeaveGroupResponse](admin, leave).Members[0].ErrorCode, nil)
		expectCode(t, admin.deleteGroup("g"), nil)
	})
}

type beatRequest = kmsg.ConsumerGroupHeartbeatRequest

// firstBeat sends the first heartbeat of a member of "g", after passing it to change.
func (c rawConn) firstBeat(change func(*beatRequest)) *kmsg.ConsumerGroupHeartbeatResponse {
	req := &beatRequest{
		Version: 1, Group: "g", MemberID: "m", RebalanceTimeoutMillis: 60_000,
		SubscribedTopicNames: []string{"orders"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	}
	change(req)
	return roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](c, req)
}

func TestInvalidHeartbeatCreatesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startBroker(t).dial()
		for _, change := range []func(*beatRequest){
			func(r *beatRequest) { r.Group = "" },
			func(r *beatRequest) { r.MemberID = "" },
			func(r *beatRequest) { r.InstanceID = new("") },
			func(r *beatRequest) { r.MemberEpoch = -3 },
			func(r *beatRequest) { r.RebalanceTimeoutMillis = -1 },
			func(r *beatRequest) { r.SubscribedTopicNames = nil },
			func(r *beatRequest) { r.Topics = nil },
		} {
			expectCode(t, c.firstBeat(change).ErrorCode, kerr.InvalidRequest)
		}
		expectCode(t, c.firstBeat(func(r *beatRequest) { r.ServerAssignor = new("sticky") }).ErrorCode, kerr.UnsupportedAssignor)
		expectCode(t, c.firstBeat(func(r *beatRequest) { r.SubscribedTopicRegex = new("(") }).ErrorCode, kerr.InvalidRegularExpression)
		expectCode(t, c.firstBeat(func(r *beatRequest) { r.MemberEpoch = 1 }).ErrorCode, kerr.UnknownMemberID)
		if names := c.listGroups(); names != nil {
			t.Errorf("the groups %v were created", names)
		}
	})
}

func TestOperatorsSeeGroupOfConsumerProtocol(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.groupTopic("orders", 2)
		b.fill("orders", 2, 10)
		c := b.dial()
		member := c.firstBeat(func(r *beatRequest) { r.Version, r.MemberID = 0, "" }).MemberID
		commit := commitRequest("g", "orders", 1, 4)
		commit.Version, commit.MemberID, commit.Generation = 9, *member, 1
		expectCode(t, c.commit(commit), nil)
		expectCode(t, c.commit(commitRequest("classic", "orders", 0, 10)), nil)
		stale := &kmsg.OffsetFetchRequest{Version: 9, Groups: []kmsg.OffsetFetchRequestGroup{{Group: "g", MemberID: member, MemberEpoch: 2}}}
		expectCode(t, roundTrip[*kmsg.OffsetFetchResponse](c, stale).Groups[0].ErrorCode, kerr.StaleMemberEpoch)
		expectCode(t, roundTrip[*kmsg.OffsetDeleteResponse](c, &kmsg.OffsetDeleteRequest{Group: "g", Topics: []kmsg.OffsetDeleteRequestTopic{{
			Topic: "orders", Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: 1}},
		}}}).Topics[0].Partitions[0].ErrorCode, kerr.GroupSubscribedToTopic)

		listed := roundTrip[*kmsg.ListGroupsResponse](c, &kmsg.ListGroupsRequest{Version: 5, TypesFilter: []string{"Consumer"}}).Groups
		if len(listed) != 1 || listed[0].Group != "g" || c.describeGroup("g").State != "Dead" {
			t.Errorf("the groups of the type consumer are %+v", listed)
		}
		if got := b.readers(&quirev1.ListReaderLagRequest{KafkaGroups: true}); got[1] != "kafka-group orders/g lag=6 missed=0 members=1 Stable" {
			t.Errorf("the listing is %q", got)
		}
		d, err := b.admin.Groups().Describe(t.Context(), &quirev1.DescribeGroupRequest{Topic: "orders", Group: "g", Kafka: true})
		if check(t, err); d.Members[0].Parts != 2 || d.Members[0].Lag.Records != 6 || d.Partitions[1].Member != *member {
			t.Errorf("the description is %v", d)
		}

		c.firstBeat(func(*beatRequest) {})
		if m := c.describeConsumerGroup().Members[1]; len(m.Assignment.TopicPartitions) != 0 || m.TargetAssignment.TopicPartitions[0].Topic != "orders" {
			t.Errorf("the second member is %+v", m)
		}
		if why, err := b.admin.Groups().WhyKafka(t.Context(), "orders", "g"); err != nil || why.Cause != diagnosis.Rebalancing {
			t.Errorf("the diagnosis is %+v, %v", why, err)
		}
	})
}

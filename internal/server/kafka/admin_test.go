package kafka_test

import (
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestRepeatedTopicIsNeitherCreatedNorDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startBroker(t).dial()
		req := creation("twice", 1)
		req.Topics = append(req.Topics, creation("once", 1).Topics[0], creation("twice", 2).Topics[0])
		created := roundTrip[*kmsg.CreateTopicsResponse](c, req).Topics
		if len(created) != 2 || created[0].ErrorCode != kerr.InvalidRequest.Code || created[1].ErrorCode != 0 {
			t.Errorf("created %+v", created)
		}
		wantCode(t, "the repeated topic", c.describe("twice", false).ErrorCode, kerr.UnknownTopicOrPartition)

		for _, req := range []*kmsg.DeleteTopicsRequest{
			{Version: 4, TopicNames: []string{"once", "once"}},
			{Version: 6, Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: created[1].TopicID}, {TopicID: created[1].TopicID}}},
		} {
			if deleted := roundTrip[*kmsg.DeleteTopicsResponse](c, req).Topics; len(deleted) != 1 || deleted[0].ErrorCode != kerr.InvalidRequest.Code {
				t.Errorf("deleted %+v", deleted)
			}
		}
		wantCode(t, "the other topic", c.describe("once", false).ErrorCode, nil)
	})
}

func TestAssignmentIsAcceptedOnlyIfItIsFollowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startBroker(t).dial()
		self := roundTrip[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{Version: 1}).Brokers[0].NodeID
		create := func(count, node int32, partitions ...int32) int16 {
			req := creation("t", count)
			topic := &req.Topics[0]
			topic.ReplicationFactor = -1
			for _, p := range partitions {
				topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p, Replicas: []int32{node}})
			}
			return c.create(req).ErrorCode
		}
		wantCode(t, "another node", create(-1, self+1, 0), kerr.InvalidReplicaAssignment)
		wantCode(t, "a gap", create(-1, self, 0, 2), kerr.InvalidReplicaAssignment)
		wantCode(t, "a partition twice", create(-1, self, 0, 0), kerr.InvalidReplicaAssignment)
		wantCode(t, "a count as well", create(1, self, 0), kerr.InvalidRequest)
		wantCode(t, "the only node", create(-1, self, 2, 0, 1), nil)
		if n := len(c.describe("t", false).Partitions); n != 3 {
			t.Errorf("the topic has %d partitions, want 3", n)
		}
	})
}

func TestRebalancingGroupIsDescribedWithoutStrategy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startBroker(t).dial()
		expectCode(t, roundTrip[*kmsg.JoinGroupResponse](c, joinRequest("g", "orders")).ErrorCode, nil)
		if g := c.describeGroup("g"); g.State != "CompletingRebalance" || g.Protocol != "" {
			t.Errorf("the group is %+v", g)
		}
	})
}

func TestOffsetDeleteReportsMissingGroupBeforeMissingTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startBroker(t).dial()
		req := &kmsg.OffsetDeleteRequest{Group: "g", Topics: []kmsg.OffsetDeleteRequestTopic{{
			Topic: "missing", Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}},
		}}}
		expectCode(t, roundTrip[*kmsg.OffsetDeleteResponse](c, req).ErrorCode, kerr.GroupIDNotFound)
		c.joinAlone("g", "orders")
		expectCode(t, roundTrip[*kmsg.OffsetDeleteResponse](c, req).Topics[0].Partitions[0].ErrorCode, kerr.UnknownTopicOrPartition)
	})
}

func TestMemberCommitToMissingGroupHasIllegalGeneration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.groupTopic("orders", 1)
		req := commitRequest("g", "orders", 0, 1)
		req.Generation, req.MemberID = 3, "former"
		expectCode(t, b.dial().commit(req), kerr.IllegalGeneration)
	})
}

func TestMissingTopicWithSlashesIsInvalid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wantCode(t, "metadata", startBroker(t).dial().describe("a/b/c", false).ErrorCode, kerr.InvalidTopicException)
	})
}

func TestUnknownTopicIDIsReportedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		req := &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{TopicID: [16]byte{1}}, {TopicID: [16]byte{1}}}}
		if topics := roundTrip[*kmsg.MetadataResponse](startBroker(t).dial(), req).Topics; len(topics) != 1 {
			t.Errorf("got %+v", topics)
		}
	})
}

func TestDeletionByNameReturnsTopicID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startBroker(t).dial()
		created := c.create(creation("t", 1))
		req := &kmsg.DeleteTopicsRequest{Version: 6, Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: new("t")}}}
		if deleted := roundTrip[*kmsg.DeleteTopicsResponse](c, req).Topics[0]; deleted.ErrorCode != 0 || deleted.TopicID != created.TopicID {
			t.Errorf("deleted %+v, want the ID %x", deleted, created.TopicID)
		}
	})
}

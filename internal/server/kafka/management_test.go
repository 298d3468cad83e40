package kafka_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/server/kafka"
)

func TestRejectedAdministrationNamesQuireCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.partitioned("t", 1)
		c := b.dial()
		expect := func(code int16, message *string, want error) {
			t.Helper()
			if expectCode(t, code, want); message == nil || !strings.Contains(*message, "`quire ") {
				t.Error("the message names no command")
			}
		}
		created := roundTrip[*kmsg.CreateACLsResponse](c, &kmsg.CreateACLsRequest{Creations: make([]kmsg.CreateACLsRequestCreation, 2)}).Results[1]
		expect(created.ErrorCode, created.ErrorMessage, kerr.SecurityDisabled)
		quota := roundTrip[*kmsg.AlterClientQuotasResponse](c, &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
			Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: new("shop")}},
		}}}).Entries[0]
		if expect(quota.ErrorCode, quota.ErrorMessage, kerr.PolicyViolation); *quota.Entity[0].Name != "shop" {
			t.Errorf("the response names %+v", quota.Entity)
		}
		user := roundTrip[*kmsg.AlterUserSCRAMCredentialsResponse](c, &kmsg.AlterUserSCRAMCredentialsRequest{
			Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: "shop"}},
		}).Results[0]
		expect(user.ErrorCode, user.ErrorMessage, kerr.PolicyViolation)
		moved := roundTrip[*kmsg.AlterPartitionAssignmentsResponse](c, &kmsg.AlterPartitionAssignmentsRequest{Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{
			Topic: "t", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{1, 2}}},
		}}}).Topics[0].Partitions[0]
		expect(moved.ErrorCode, moved.ErrorMessage, kerr.InvalidReplicaAssignment)
		elected := roundTrip[*kmsg.ElectLeadersResponse](c, &kmsg.ElectLeadersRequest{Topics: []kmsg.ElectLeadersRequestTopic{{Topic: "t", Partitions: []int32{0, 1}}}})
		expectCode(t, elected.Topics[0].Partitions[0].ErrorCode, kerr.ElectionNotNeeded)
		expectCode(t, elected.Topics[0].Partitions[1].ErrorCode, kerr.UnknownTopicOrPartition)
	})
}

func TestKafkaStateTopicIsInvalidUnlessItHasUserRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t, func(_ *node.Config, cfg *kafka.Config) { cfg.AutoCreatePartitions = 1 })
		c := b.dial()
		for i, name := range []string{"__consumer_offsets", "__transaction_state"} {
			wantCode(t, "missing", c.describe(name, true).ErrorCode, kerr.InvalidTopicException)
			wantCode(t, "creation", c.create(creation(name, 1)).ErrorCode, kerr.InvalidTopicException)
			b.partitioned(name, 2)
			wantCode(t, "empty", c.describe(name, true).ErrorCode, kerr.InvalidTopicException)
			if listed := roundTrip[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{Version: 1}).Topics; len(listed) != i {
				t.Errorf("listed %+v", listed)
			}
			c.wantProduced("a record", name, batchWithKey(nil, 1), nil)
			wantCode(t, "with a record", c.describe(name, true).ErrorCode, nil)
		}
	})
}

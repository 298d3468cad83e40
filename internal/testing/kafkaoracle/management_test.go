//go:build oracle

package kafkaoracle

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// playManagement sends the requests for the parts of a cluster that Quire manages in its own way.
func playManagement(r *run) {
	r.manageAccess(r.prefix + "user")
	r.managePlacement(r.createTopic(2).topic)
	r.managePlacement(r.prefix + "missing")
	r.requestInAnyVersion("with operations", &kmsg.DescribeClusterRequest{IncludeClusterAuthorizedOperations: true})
	for _, topic := range []string{"__consumer_offsets", "__transaction_state"} {
		r.compare("Metadata of Kafka's state topic "+topic, func(s *side) facts { return facts{errorField: errorName(s.metadata(topic).Topics[0].ErrorCode)} })
	}
}

func (r *run) requestInAnyVersion(description string, req kmsg.Request) {
	r.t.Helper()
	req.SetVersion(r.version(kmsg.Key(req.Key()), 0))
	r.request(description, req)
}

func (r *run) manageAccess(user string) {
	const topic, literal, read, allow = kmsg.ACLResourceTypeTopic, kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLOperationRead, kmsg.ACLPermissionTypeAllow
	for _, req := range []kmsg.Request{
		&kmsg.DescribeACLsRequest{ResourceType: topic, ResourcePatternType: literal, Operation: read, PermissionType: allow},
		&kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{{
			ResourceType: topic, ResourceName: "t", ResourcePatternType: literal, Principal: "User:" + user, Host: "*", Operation: read, PermissionType: allow,
		}}},
		&kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{ResourceType: topic, ResourcePatternType: literal, Operation: read, PermissionType: allow}}},
		&kmsg.CreateACLsRequest{},
		&kmsg.DescribeClientQuotasRequest{Components: []kmsg.DescribeClientQuotasRequestComponent{{EntityType: "user", Match: &user}}},
		&kmsg.AlterClientQuotasRequest{ValidateOnly: true, Entries: []kmsg.AlterClientQuotasRequestEntry{{
			Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: &user}},
			Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 1}},
		}}},
		&kmsg.DescribeUserSCRAMCredentialsRequest{Users: []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: user}}},
		&kmsg.DescribeUserSCRAMCredentialsRequest{Users: []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: user}, {Name: user}}},
		&kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{
			Name: user, Mechanism: 1, Iterations: 4096, Salt: r.noise(16), SaltedPassword: r.noise(32),
		}}},
		&kmsg.CreateDelegationTokenRequest{}, &kmsg.RenewDelegationTokenRequest{}, &kmsg.ExpireDelegationTokenRequest{}, &kmsg.DescribeDelegationTokenRequest{},
	} {
		r.requestInAnyVersion(user, req)
	}
}

func (r *run) managePlacement(topic string) {
	partitions := []int32{0, 2}
	for kind := range int8(2) {
		if kind > 0 || len(r.quire.conns) == 1 { // with more nodes, the first replica need not lead
			r.request(fmt.Sprint(topic, ", type ", kind), &kmsg.ElectLeadersRequest{
				Version: r.version(kmsg.ElectLeaders, 1), ElectionType: kind, TimeoutMillis: requestTimeoutMillis,
				Topics: []kmsg.ElectLeadersRequestTopic{{Topic: topic, Partitions: partitions}},
			})
		}
	}
	reassign := func(description string, replicas func(*side) []int32) {
		r.requestEach(topic+", "+description, func(s *side) kmsg.Request {
			return &kmsg.AlterPartitionAssignmentsRequest{TimeoutMillis: requestTimeoutMillis, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{
				Topic: topic, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Partition: 0, Replicas: replicas(s)}, {Partition: 2, Replicas: replicas(s)}},
			}}}
		})
	}
	reassign("canceled", func(*side) []int32 { return nil })
	reassign("an unknown node", func(*side) []int32 { return []int32{77} })
	reassign("assigned replicas", func(s *side) []int32 { return []int32{s.metadata(topic).Brokers[0].NodeID} })
	r.requestInAnyVersion("all topics", &kmsg.ListPartitionReassignmentsRequest{TimeoutMillis: requestTimeoutMillis})
	r.requestInAnyVersion(topic, &kmsg.AlterReplicaLogDirsRequest{Dirs: []kmsg.AlterReplicaLogDirsRequestDir{{
		Dir: "/missing", Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: topic, Partitions: partitions}},
	}}})
}

package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/server/api"
)

// Quire places leaders and replicas itself. The requests that move them change nothing, and succeed only if what they ask for
// already holds. They reveal no more than Metadata does, and need no other permission.

func placementRequests() []request {
	return []request{
		{key: kmsg.ElectLeaders, maxVersion: 2, handle: bind(electLeaders), codes: adminCodes},
		{key: kmsg.AlterPartitionAssignments, handle: bind(reassignPartitions), codes: adminCodes},
		// No reassignment is ever started, so the list is empty.
		{key: kmsg.ListPartitionReassignments, handle: func(*call, kmsg.Request, kmsg.Response) error { return nil }},
		{key: kmsg.AlterReplicaLogDirs, maxVersion: 2, handle: bind(alterLogDirs), codes: adminCodes},
	}
}

// partitionsOf looks up a topic, and returns a function that finds the nodes of its partitions.
func partitionsOf(k *call, topic string) func(int32) (*api.KafkaPartition, error) {
	t, err := k.session.Kafka().Topic(topic)
	return func(i int32) (*api.KafkaPartition, error) {
		switch {
		case err != nil:
			return nil, err
		case i < 0 || int(i) >= len(t.Partitions):
			return nil, newError(kerr.UnknownTopicOrPartition, "the topic has no partition %d", i)
		}
		return &t.Partitions[i], nil
	}
}

// The types of election.
const preferredElection, uncleanElection = 0, 1

// needsElection reports whether Kafka would hold an election, given what Metadata reports. That always names a leader, and Kafka
// prefers the first replica.
func needsElection(p *api.KafkaPartition, kind int8) bool {
	return kind == preferredElection && slices.Index(p.Replicas, p.Leader) != 0
}

func electLeaders(k *call, req *kmsg.ElectLeadersRequest, resp *kmsg.ElectLeadersResponse) (err error) {
	if req.ElectionType != preferredElection && req.ElectionType != uncleanElection {
		return newError(kerr.InvalidRequest, "unknown type of election %d", req.ElectionType)
	}
	topics := req.Topics
	if topics == nil {
		if topics, err = neededElections(k, req.ElectionType); err != nil {
			return err
		}
	}
	for _, t := range topics {
		out, find := kmsg.ElectLeadersResponseTopic{Topic: t.Topic}, partitionsOf(k, t.Topic)
		for _, i := range t.Partitions {
			p, err := find(i)
			if err == nil && needsElection(p, req.ElectionType) {
				err = newError(kerr.PreferredLeaderNotAvailable, "Quire chooses leaders itself: see `quire cluster rebalance`")
			} else if err == nil {
				err = kerr.ElectionNotNeeded
			}
			code, message := k.describeError(err)
			out.Partitions = append(out.Partitions, kmsg.ElectLeadersResponseTopicPartition{Partition: i, ErrorCode: code, ErrorMessage: message})
		}
		resp.Topics = append(resp.Topics, out)
	}
	return nil
}

// neededElections returns the partitions that a request without topics stands for.
func neededElections(k *call, kind int8) (list []kmsg.ElectLeadersRequestTopic, err error) {
	topics, err := k.session.Kafka().Topics(k.ctx)
	if err != nil {
		return nil, err
	}
	for _, t := range topics {
		needed := kmsg.ElectLeadersRequestTopic{Topic: t.Name}
		for i := range t.Partitions {
			if needsElection(&t.Partitions[i], kind) {
				needed.Partitions = append(needed.Partitions, int32(i))
			}
		}
		list = append(list, needed)
	}
	return list, k.reserveResponse(countPartitions(topics) * partitionMetadataBytes)
}

func reassignPartitions(k *call, req *kmsg.AlterPartitionAssignmentsRequest, resp *kmsg.AlterPartitionAssignmentsResponse) error {
	nodes := k.brokers().Nodes
	for _, t := range req.Topics {
		out, find := kmsg.AlterPartitionAssignmentsResponseTopic{Topic: t.Topic}, partitionsOf(k, t.Topic)
		for _, p := range t.Partitions {
			_, err := find(p.Partition)
			switch {
			case err != nil:
			case p.Replicas == nil: // a cancellation
				err = kerr.NoReassignmentInProgress
			case checkReplicas(p.Replicas, nodes) != nil:
				err = newError(kerr.InvalidReplicaAssignment, "Quire places replicas itself: use the setting replicas, `quire cluster rebalance` or `quire cluster drain`")
			}
			code, message := k.describeError(err)
			out.Partitions = append(out.Partitions, kmsg.AlterPartitionAssignmentsResponseTopicPartition{Partition: p.Partition, ErrorCode: code, ErrorMessage: message})
		}
		resp.Topics = append(resp.Topics, out)
	}
	return nil
}

func alterLogDirs(k *call, req *kmsg.AlterReplicaLogDirsRequest, resp *kmsg.AlterReplicaLogDirsResponse) error {
	self := k.brokers().Self
	for _, dir := range req.Dirs {
		for _, t := range dir.Topics {
			out, find := kmsg.AlterReplicaLogDirsResponseTopic{Topic: t.Topic}, partitionsOf(k, t.Topic)
			for _, i := range t.Partitions {
				p, err := find(i)
				if dir.Dir != logDir {
					err = kerr.LogDirNotFound
				} else if err == nil && !slices.Contains(p.Replicas, self) {
					err = kerr.ReplicaNotAvailable
				}
				out.Partitions = append(out.Partitions, kmsg.AlterReplicaLogDirsResponseTopicPartition{Partition: i, ErrorCode: k.errorCode(err)})
			}
			resp.Topics = append(resp.Topics, out)
		}
	}
	return nil
}

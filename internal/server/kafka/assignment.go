package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/server/api"
)

// resolveAssignment replaces a request's manual assignment with its number of partitions.
func resolveAssignment(req *kmsg.CreateTopicsRequestTopic, nodes []api.KafkaNode) error {
	if len(req.ReplicaAssignment) == 0 {
		return nil
	}
	if req.NumPartitions != -1 || req.ReplicationFactor != -1 {
		return newError(kerr.InvalidRequest, "with an assignment, the number of partitions and the replication factor must be -1")
	}
	assigned := make([]bool, len(req.ReplicaAssignment))
	for _, a := range req.ReplicaAssignment {
		if err := checkReplicas(a.Replicas, nodes); err != nil {
			return err
		}
		if a.Partition < 0 || int(a.Partition) >= len(assigned) || assigned[a.Partition] {
			return newError(kerr.InvalidReplicaAssignment, "the partitions must be numbered from 0 to %d, got %d", len(assigned)-1, a.Partition)
		}
		assigned[a.Partition] = true
	}
	req.NumPartitions = int32(len(assigned))
	return nil
}

// checkReplicas checks the manual assignment of one partition. Quire places replicas itself, so it accepts only the assignment that it
// is certain to follow: the only node.
func checkReplicas(replicas []int32, nodes []api.KafkaNode) error {
	if len(nodes) != 1 || !slices.Equal(replicas, []int32{nodes[0].ID}) {
		return newError(kerr.InvalidReplicaAssignment, "Quire places replicas itself: give a number of partitions instead of an assignment")
	}
	return nil
}

package kafka

import (
	"context"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/server/api"
)

func createPartitions(k *call, req *kmsg.CreatePartitionsRequest, resp *kmsg.CreatePartitionsResponse) error {
	ctx := k.ctx
	if req.TimeoutMillis > 0 { // without a timeout, clients expect the work to be done all the same
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(req.TimeoutMillis)*time.Millisecond)
		defer cancel()
	}
	for topic, err := range distinct(req.Topics, func(t *kmsg.CreatePartitionsRequestTopic) string { return t.Topic }) {
		if err == nil {
			err = growTopic(ctx, k, topic, req.ValidateOnly)
		}
		out := kmsg.CreatePartitionsResponseTopic{Topic: topic.Topic}
		out.ErrorCode, out.ErrorMessage = k.describeError(err)
		resp.Topics = append(resp.Topics, out)
	}
	return nil
}

func growTopic(ctx context.Context, k *call, req *kmsg.CreatePartitionsRequestTopic, validateOnly bool) error {
	have, err := k.session.Kafka().PrepareGrowth(req.Topic, req.Count)
	if err == nil {
		err = checkGrowth(req, have, k.brokers().Nodes)
	}
	if err != nil || validateOnly {
		return err
	}
	_, err = k.session.Kafka().UpdateTopic(ctx, req.Topic, func(s api.Settings) (map[string]string, error) {
		return map[string]string{"partitions": strconv.Itoa(max(int(req.Count), int(s.Partitions)))}, nil
	})
	return err
}

// checkGrowth validates a request for a topic that has the given number of partitions. MirrorMaker 2 takes INVALID_PARTITIONS to mean
// that the partitions exist, so no other error may have that code.
func checkGrowth(req *kmsg.CreatePartitionsRequestTopic, have int32, nodes []api.KafkaNode) error {
	switch {
	case req.Count <= have:
		return newError(kerr.InvalidPartitions, "topic %s already has %d partitions: the new number must be higher, got %d", req.Topic, have, req.Count)
	case req.Count > api.MaxPartitions:
		return newError(kerr.PolicyViolation, "a topic can have at most %d partitions, got %d", api.MaxPartitions, req.Count)
	case req.Assignment != nil && len(req.Assignment) != int(req.Count-have):
		return newError(kerr.InvalidReplicaAssignment, "the request adds %d partitions, but assigns %d", req.Count-have, len(req.Assignment))
	}
	for _, a := range req.Assignment {
		if err := checkReplicas(a.Replicas, nodes); err != nil {
			return err
		}
	}
	return nil
}

package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// stateTopics has the errors for the topics in which Kafka keeps its own state. A tool would take an empty one for a cluster without
// groups, and would wait for ever for an unknown one.
var stateTopics = map[string]error{
	"__consumer_offsets":  newError(kerr.InvalidTopicException, "Quire has no topic __consumer_offsets: use OffsetFetch or `quire readers`"),
	"__transaction_state": newError(kerr.InvalidTopicException, "Quire has no topic __transaction_state: use ListTransactions"),
}

// checkStateTopic returns an error for one of the stateTopics. Earlier releases created them like any other, so one that has ever had
// a record is a user's, and stays available.
func checkStateTopic(k *call, name string) error {
	reserved := stateTopics[name]
	if reserved == nil {
		return nil
	}
	t, err := k.session.Kafka().Topic(name)
	if err != nil && status.CodeOf(err) != status.TopicNotFound {
		return err
	}
	ends := make([]api.KafkaOffsetQuery, len(t.Partitions))
	for i := range ends {
		ends[i] = api.KafkaOffsetQuery{Topic: name, Partition: int32(i), Time: api.KafkaLatest}
	}
	mayHaveRecords := func(end api.KafkaOffset) bool { return end.Err != nil || end.Offset > 0 }
	if slices.ContainsFunc(k.session.Kafka().ListOffsets(k.ctx, ends), mayHaveRecords) {
		return nil
	}
	return reserved
}

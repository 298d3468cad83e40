package api

import (
	"context"
	"errors"
	"fmt"

	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/kafkagroup"
)

// KafkaNoEpoch stands for an unknown leader epoch. In a request, so does 0.
const KafkaNoEpoch = -1

var (
	// ErrKafkaEpochFenced makes a client refresh its metadata, and then check its position with EpochEnds.
	ErrKafkaEpochFenced = errors.New("the partition has been restored since the client's leader epoch")
	// ErrKafkaEpochUnknown rejects a leader epoch above the partition's.
	ErrKafkaEpochUnknown = errors.New("the client's leader epoch comes from another restore or a deleted topic: restart the client if this persists")
)

// checkEpoch returns an error if a client has named a current leader epoch that is not the partition's.
func checkEpoch(p topics.Partition, epoch int32) error {
	if epoch < catalog.FirstKafkaEpoch || epoch == p.Epoch() {
		return nil
	}
	p.Topic().Refresh()
	switch current := p.Epoch(); {
	case epoch < current:
		return ErrKafkaEpochFenced
	case epoch > current:
		return ErrKafkaEpochUnknown
	}
	return nil
}

// findInEpoch is find followed by checkEpoch.
func (f partitionFinder) findInEpoch(topic string, partition, epoch int32) (topics.Partition, error) {
	p, err := f.find(topic, partition)
	if err != nil {
		return p, err
	}
	return p, checkEpoch(p, epoch)
}

// KafkaEpochQuery asks where the leader epoch Epoch ends in a partition. CurrentEpoch is the one in the client's metadata.
type KafkaEpochQuery struct {
	Topic                          string
	Partition, CurrentEpoch, Epoch int32
}

// EpochEnds returns one result for each query. A consumer whose position is beyond the result has read records that a restore lost.
func (k Kafka) EpochEnds(ctx context.Context, queries []KafkaEpochQuery) []KafkaOffset {
	// Consumers also ask after each failover. An end that the leader has not confirmed would look like a loss to them.
	latest := make([]KafkaOffsetQuery, len(queries))
	for i, q := range queries {
		latest[i] = KafkaOffsetQuery{Topic: q.Topic, Partition: q.Partition, CurrentEpoch: q.CurrentEpoch, Time: KafkaLatest}
	}
	results, parts := k.syncPartitions(ctx, latest)
	for i, q := range queries {
		if res := &results[i]; res.Err == nil && q.Epoch >= 0 {
			epoch := q.Epoch
			if epoch < catalog.FirstKafkaEpoch {
				epoch = parts[i].Epoch()
			}
			res.Offset, res.Epoch = parts[i].EpochEnd(epoch)
		}
	}
	return results
}

// checkCommitEpoch rejects the commit of an offset that a restore has lost, with which the group would skip the new records before it.
// A member gets the error that makes it join again and continue at the group's offsets.
func checkCommitEpoch(t *topics.Topic, o *KafkaCommittedOffset, member bool) error {
	if o.Epoch < catalog.FirstKafkaEpoch {
		return nil
	}
	p, err := t.KnownPartition(o.Partition)
	if err != nil || o.Epoch >= p.Epoch() { // a tool may have copied a higher epoch from Apache Kafka
		return err
	}
	end, _ := p.EpochEnd(o.Epoch)
	if o.Offset <= end {
		return nil
	}
	const offsetOutOfRange kafkagroup.Code = 1
	code := offsetOutOfRange
	if member {
		code = kafkagroup.IllegalGeneration
	}
	return KafkaRejection{Code: code, Reason: fmt.Sprintf(
		"offset %d in partition %d of topic %q was read before a restore, which has other records from offset %d on: continue there",
		o.Offset, o.Partition, t.Name(), end)}
}

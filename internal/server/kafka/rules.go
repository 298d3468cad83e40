package kafka

import (
	"cmp"
	"fmt"
	"math"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/quirelog/quire/internal/format/kafkabatch"
	"github.com/quirelog/quire/internal/format/kafkaconfig"
	"github.com/quirelog/quire/internal/format/kafkarecords"
	"github.com/quirelog/quire/internal/server/api"
)

// topicRules is what a topic's configs require of the batches of Kafka producers.
type topicRules struct {
	maxBatchBytes, maxValueBytes int
	// durability, if not nil, rejects every batch with acks=all.
	durability error
	records    kafkabatch.Rules
}

// topicCodecs has the values of compression.type, except for the default, which keeps each producer's codec.
var topicCodecs = map[string]kafkarecords.Codec{
	"uncompressed": kafkarecords.None, "gzip": kafkarecords.Gzip, "snappy": kafkarecords.Snappy, "lz4": kafkarecords.LZ4, "zstd": kafkarecords.Zstd,
}

// rulesOf returns the rules at the given time. It runs for each topic of each request, so it reads the stored configs in place.
func rulesOf(s *api.Settings, nowMillis int64) topicRules {
	r := topicRules{maxValueBytes: int(s.MaxValueBytes), records: kafkabatch.Rules{RequireKeys: s.Compact}}
	r.maxBatchBytes, _ = batchLimit(s)
	before, after, either := int64(math.MaxInt64), int64(math.MaxInt64), int64(math.MaxInt64)
	for rest := s.KafkaConfigs; rest != ""; {
		switch name, value := rest.Pop(); name {
		case kafkaconfig.MinInSyncReplicas:
			r.durability = checkInSyncReplicas(storedNumber(value), s.Replicas)
		case kafkaconfig.CleanupPolicy:
			r.records.RequireKeys = s.Compact || hasPolicy(value, "compact")
		case kafkaconfig.CompressionType:
			r.records.Codec, r.records.Recompress = topicCodecs[value]
		case kafkaconfig.TimestampType:
			r.records.BrokerTime = value == kafkaconfig.LogAppendTime
		case kafkaconfig.TimestampBefore:
			before = storedNumber(value)
		case kafkaconfig.TimestampAfter:
			after = storedNumber(value)
		case kafkaconfig.TimestampDifference:
			either = storedNumber(value)
		}
	}
	// The deprecated limit applies on each side that has none of its own.
	if before == math.MaxInt64 {
		before = either
	}
	if after == math.MaxInt64 {
		after = either
	}
	r.records.LimitTimes = min(before, after) < math.MaxInt64
	r.records.MinMillis, r.records.MaxMillis = nowMillis-before, nowMillis+min(after, math.MaxInt64-nowMillis)
	return r
}

// checkBatch returns an error if a batch of the given size, as it was sent, must be rejected without being read.
func (r *topicRules) checkBatch(size int, acksAll bool) error {
	switch {
	case r.durability != nil && acksAll:
		return &kafkaError{kerr.NotEnoughReplicas, r.durability}
	case size > r.maxBatchBytes:
		return newError(kerr.MessageTooLarge, "the batch has %d bytes, and the topic has %s=%d", size, kafkaconfig.MaxMessageBytes, r.maxBatchBytes)
	}
	return nil
}

// checkInSyncReplicas returns an error if a write that a majority has stored does not satisfy min.insync.replicas. As in
// Kafka, the config never asks for more replicas than the topic has.
func checkInSyncReplicas(least int64, setting uint8) error {
	replicas := int64(cmp.Or(setting, defaultReplicas))
	if majority := replicas/2 + 1; min(least, replicas) > majority {
		return fmt.Errorf("%s must be at most %d, got %d: Quire acknowledges a write once %[2]d of the topic's %[4]d replicas have it",
			kafkaconfig.MinInSyncReplicas, majority, least, replicas)
	}
	return nil
}

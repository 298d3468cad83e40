package client

import (
	"maps"
	"strconv"
	"time"
)

// TopicSettings builds topic settings from typed values, for [TopicConfig] and [Admin.AlterTopic]. Each method
// returns a copy with one setting changed. Settings that are not mentioned keep their default or current values.
// The broker checks the limits.
type TopicSettings map[string]string

// AckMode selects which replicas must have a write before it is acknowledged.
type AckMode string

// The acknowledgement modes.
const (
	// AckQuorum waits for a majority of the replicas. It is the default.
	AckQuorum AckMode = "quorum"
	// AckPrimary waits only for the leader, so acknowledged writes can be lost with its disk.
	AckPrimary AckMode = "primary"
)

// SpreadMode selects whether [TopicSettings.SpreadMin] is a requirement or a preference.
type SpreadMode string

// The spread modes. The default is SpreadHard.
const (
	SpreadHard SpreadMode = "hard"
	SpreadSoft SpreadMode = "soft"
)

// FullPolicy selects what a cache does when the key memory of its brokers is full.
type FullPolicy string

// The policies for a full cache.
const (
	// FullReject rejects new keys. It is the default.
	FullReject FullPolicy = "reject"
	// FullEvict deletes the least recently written keys to make room.
	FullEvict FullPolicy = "evict"
)

func (s TopicSettings) with(name, value string) TopicSettings {
	changed := make(TopicSettings, len(s)+1)
	maps.Copy(changed, s)
	changed[name] = value
	return changed
}

// Ack sets which replicas must have a write before it is acknowledged.
func (s TopicSettings) Ack(mode AckMode) TopicSettings { return s.with("ack", string(mode)) }

// FsyncAlways syncs each write to disk before it is acknowledged. This is the default.
func (s TopicSettings) FsyncAlways() TopicSettings { return s.with("fsync", "always") }

// FsyncEvery syncs to disk at the given interval, so a crash can lose acknowledged writes.
func (s TopicSettings) FsyncEvery(d time.Duration) TopicSettings { return s.with("fsync", d.String()) }

// FsyncNever leaves syncing to the operating system, so a crash can lose acknowledged writes.
func (s TopicSettings) FsyncNever() TopicSettings { return s.with("fsync", "never") }

// Replicas sets the replication factor.
func (s TopicSettings) Replicas(n int) TopicSettings { return s.with("replicas", strconv.Itoa(n)) }

// ReplicasAuto derives the replication factor from the size of the cluster. This is the default.
func (s TopicSettings) ReplicasAuto() TopicSettings { return s.with("replicas", "auto") }

// Spread sets the node attribute that defines zones, across which replicas are spread.
func (s TopicSettings) Spread(attribute string) TopicSettings { return s.with("spread", attribute) }

// SpreadMin sets the minimum number of zones that the replicas span. Zero means no minimum.
func (s TopicSettings) SpreadMin(n int) TopicSettings { return s.with("spread-min", strconv.Itoa(n)) }

// SpreadMode sets whether the minimum number of zones is a requirement or a preference.
func (s TopicSettings) SpreadMode(mode SpreadMode) TopicSettings {
	return s.with("spread-mode", string(mode))
}

// SegmentBytes sets the size at which a segment is sealed.
func (s TopicSettings) SegmentBytes(n int64) TopicSettings {
	return s.with("segment-bytes", strconv.FormatInt(n, 10))
}

// SegmentAge sets the age at which a segment is sealed.
func (s TopicSettings) SegmentAge(d time.Duration) TopicSettings {
	return s.with("segment-age", d.String())
}

// RetentionBytes sets the size beyond which the oldest segments are deleted. Zero means no limit.
func (s TopicSettings) RetentionBytes(n int64) TopicSettings {
	return s.with("retention-bytes", strconv.FormatInt(n, 10))
}

// RetentionAge sets the age beyond which segments are deleted. Zero means no limit.
func (s TopicSettings) RetentionAge(d time.Duration) TopicSettings {
	return s.with("retention-age", d.String())
}

// RetentionHoldBytes sets the topic size up to which retention and compaction wait for groups and queues.
func (s TopicSettings) RetentionHoldBytes(n int64) TopicSettings {
	return s.with("retention-hold-bytes", strconv.FormatInt(n, 10))
}

// CompactAfter sets how long a cache or counter keeps each change before compaction may remove it.
func (s TopicSettings) CompactAfter(d time.Duration) TopicSettings {
	return s.with("compact-after", d.String())
}

// WhenFull sets whether a cache rejects new keys or evicts old ones when key memory is full.
func (s TopicSettings) WhenFull(policy FullPolicy) TopicSettings {
	return s.with("when-full", string(policy))
}

// LocalBytes sets the size beyond which a log's oldest sealed segments are kept only in the brokers' bucket. Zero
// means no limit.
func (s TopicSettings) LocalBytes(n int64) TopicSettings {
	return s.with("local-bytes", strconv.FormatInt(n, 10))
}

// LocalAge sets the age beyond which a log's sealed segments are kept only in the brokers' bucket. Zero means no limit.
func (s TopicSettings) LocalAge(d time.Duration) TopicSettings {
	return s.with("local-age", d.String())
}

// MaxValueBytes limits the size of a record's value.
func (s TopicSettings) MaxValueBytes(n int64) TopicSettings {
	return s.with("max-value-bytes", strconv.FormatInt(n, 10))
}

// MaxRanges limits the number of active ranges.
func (s TopicSettings) MaxRanges(n int) TopicSettings { return s.with("max-ranges", strconv.Itoa(n)) }

// Partitions gives a log a fixed number of ranges, which Kafka clients see as partitions. The number can only grow.
func (s TopicSettings) Partitions(n int) TopicSettings { return s.with("partitions", strconv.Itoa(n)) }

// Partitioner sets how a topic with partitions maps keys to them: "hash", "murmur2" like Kafka's Java client, or "crc32" like
// librdkafka. Kafka producers choose for themselves, so use the one that they use.
func (s TopicSettings) Partitioner(name string) TopicSettings { return s.with("partitioner", name) }

// KafkaConfigs sets the configs that Kafka clients see on a topic with partitions, in the form that [Topic] reports. It is
// meant for copying a topic's settings; Kafka's admin clients change single configs.
func (s TopicSettings) KafkaConfigs(configs string) TopicSettings {
	return s.with("kafka-configs", configs)
}

// Compact makes a topic with partitions remove each record once a later one in its partition has the same key. Every record
// must then have a key.
func (s TopicSettings) Compact(on bool) TopicSettings {
	return s.with("compact", strconv.FormatBool(on))
}

// CompactPercent sets the share of new bytes, from 1 to 100, at which a partition is compacted.
func (s TopicSettings) CompactPercent(n int) TopicSettings {
	return s.with("compact-percent", strconv.Itoa(n))
}

// CompactWithin sets the age of a new record at which its partition is compacted.
func (s TopicSettings) CompactWithin(d time.Duration) TopicSettings {
	return s.with("compact-within", d.String())
}

// TombstoneAge sets how long a delete stays readable after the compaction of its partition has removed its key's values.
func (s TopicSettings) TombstoneAge(d time.Duration) TopicSettings {
	return s.with("tombstone-age", d.String())
}

// SplitRate sets the write rate, in bytes per second, at which a range is split. Zero means never.
func (s TopicSettings) SplitRate(n int64) TopicSettings {
	return s.with("split-rate", strconv.FormatInt(n, 10))
}

// SplitBytes sets the size at which a range is split. Zero means never.
func (s TopicSettings) SplitBytes(n int64) TopicSettings {
	return s.with("split-bytes", strconv.FormatInt(n, 10))
}

// DuplicateWindow sets how long records are deduplicated by message ID. Zero disables that.
func (s TopicSettings) DuplicateWindow(d time.Duration) TopicSettings {
	return s.with("duplicate-window", d.String())
}

// KeyIndex enables reads by key and [Client.AppendIf] on a log. It can be set only when the topic is created.
func (s TopicSettings) KeyIndex(on bool) TopicSettings {
	return s.with("key-index", strconv.FormatBool(on))
}

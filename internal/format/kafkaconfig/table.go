package kafkaconfig

import "math"

// The names of the configs that have an effect in Quire.
const (
	CleanupPolicy       = "cleanup.policy"
	CompressionType     = "compression.type"
	DeleteRetention     = "delete.retention.ms"
	MaxCompactionLag    = "max.compaction.lag.ms"
	MaxMessageBytes     = "max.message.bytes"
	MinCompactionLag    = "min.compaction.lag.ms"
	MinDirtyRatio       = "min.cleanable.dirty.ratio"
	MinInSyncReplicas   = "min.insync.replicas"
	RetentionBytes      = "retention.bytes"
	RetentionMillis     = "retention.ms"
	SegmentBytes        = "segment.bytes"
	SegmentMillis       = "segment.ms"
	TimestampAfter      = "message.timestamp.after.max.ms"
	TimestampBefore     = "message.timestamp.before.max.ms"
	TimestampDifference = "message.timestamp.difference.max.ms"
	TimestampType       = "message.timestamp.type"

	remoteStorage = "remote.storage.enable"
)

// LogAppendTime is the value of TimestampType with which the broker assigns the times of records.
const LogAppendTime = "LogAppendTime"

// DefaultMaxMessageBytes is the default of max.message.bytes.
const DefaultMaxMessageBytes = 1<<20 + 12

// StoredDefault is stored as the max.message.bytes of a topic that has Kafka's default limit on batches. A topic without that
// config was created natively or by an earlier release, and limits only its values.
const StoredDefault = "default"

const (
	unlimited = math.MaxInt64
	dayMillis = 24 * 60 * 60 * 1000
)

var parseReplicas = matching(List, `\*|(\d+:\d+)?(,(\d+:\d+)?)*`, "* or a list of PARTITION:BROKER")

// Table lists all configs in the order of their names. It must not be modified.
var Table = []Config{
	{CleanupPolicy, List, "delete", "log.cleanup.policy", matching(List, `|(compact|delete)(,(compact|delete))*`, "delete, compact or both")},
	integer("compression.gzip.level", Int, -1, 1, 9, "compression.gzip.level"),
	integer("compression.lz4.level", Int, 9, 1, 17, "compression.lz4.level"),
	{CompressionType, String, "producer", "compression.type", oneOf("producer", "uncompressed", "gzip", "snappy", "lz4", "zstd")},
	integer("compression.zstd.level", Int, 3, -131_072, 22, "compression.zstd.level"),
	int64Config(DeleteRetention, dayMillis, 0, "log.cleaner.delete.retention.ms"),
	int64Config("file.delete.delay.ms", 60_000, 0, "log.segment.delete.delay.ms"),
	int64Config("flush.messages", unlimited, 1, "log.flush.interval.messages"),
	int64Config("flush.ms", unlimited, 0, ""),
	{"follower.replication.throttled.replicas", List, "", "", parseReplicas},
	int32Config("index.interval.bytes", 4096, 0, "log.index.interval.bytes"),
	{"leader.replication.throttled.replicas", List, "", "", parseReplicas},
	int64Config("local.retention.bytes", -2, -2, "log.local.retention.bytes"),
	int64Config("local.retention.ms", -2, -2, "log.local.retention.ms"),
	int64Config(MaxCompactionLag, unlimited, 1, "log.cleaner.max.compaction.lag.ms"),
	int32Config(MaxMessageBytes, DefaultMaxMessageBytes, 0, "message.max.bytes"),
	boolean("message.downconversion.enable", true, "log.message.downconversion.enable"),
	{
		"message.format.version", String, "3.0-IV1", "log.message.format.version",
		matching(String, `(0\.\d+\.\d|[1-3]\.\d)(\.\d+|-IV\d)?`, "a version of Kafka up to 3.9, such as 3.0-IV1"),
	},
	int64Config(TimestampAfter, unlimited, 0, "log.message.timestamp.after.max.ms"),
	int64Config(TimestampBefore, unlimited, 0, "log.message.timestamp.before.max.ms"),
	int64Config(TimestampDifference, unlimited, 0, "log.message.timestamp.difference.max.ms"),
	{TimestampType, String, "CreateTime", "log.message.timestamp.type", oneOf("CreateTime", LogAppendTime)},
	{MinDirtyRatio, Double, "0.5", "log.cleaner.min.cleanable.ratio", parseRatio},
	int64Config(MinCompactionLag, 0, 0, "log.cleaner.min.compaction.lag.ms"),
	int32Config(MinInSyncReplicas, 1, 1, "min.insync.replicas"),
	boolean("preallocate", false, "log.preallocate"),
	boolean("remote.log.copy.disable", false, ""),
	boolean("remote.log.delete.on.disable", false, ""),
	boolean(remoteStorage, false, ""),
	int64Config(RetentionBytes, -1, math.MinInt64, "log.retention.bytes"),
	int64Config(RetentionMillis, 7*dayMillis, -1, ""),
	int32Config(SegmentBytes, 1<<30, 14, "log.segment.bytes"),
	int32Config("segment.index.bytes", 10<<20, 4, "log.index.size.max.bytes"),
	int64Config("segment.jitter.ms", 0, 0, ""),
	int64Config(SegmentMillis, 7*dayMillis, 1, ""),
	boolean("unclean.leader.election.enable", false, "unclean.leader.election.enable"),
}

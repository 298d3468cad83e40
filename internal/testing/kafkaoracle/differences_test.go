package kafkaoracle

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

// difference is an intended difference from Kafka.
type difference struct {
	// behaviour and reason are the cells of its row in the manual.
	behaviour, reason string
	// patterns match the text "OPERATION @ PATH: KAFKA'S VALUE => QUIRE'S VALUE". Each must occur under every seed.
	patterns []*regexp.Regexp
}

func differs(behaviour, reason string, patterns ...string) difference {
	d := difference{behaviour: behaviour, reason: reason}
	for _, p := range patterns {
		d.patterns = append(d.patterns, regexp.MustCompile(p+"$"))
	}
	return d
}

var differences = []difference{
	differs("Leader epochs are at least 1, mark restores instead of failovers, and are not stored with committed offsets",
		"a failover never truncates records that a consumer has read", `LeaderEpoch: -?\d+ => (-1|[1-9]\d*)`),
	differs("There are no fetch sessions", "any node serves any fetch", `^Fetch .*SessionID: -?\d+ => 0`),
	differs("A record or batch beyond [Quire's limits](limits.md#kafka-requests) is rejected", "queues and native readers hold whole records in memory",
		`above the limit of (a key|the number of headers|all headers) @ .*: NONE => INVALID_RECORD`,
		`above the limit of (any value|a batch (as it is sent|when it is decompressed)|the records of a batch) @ .*: NONE => MESSAGE_TOO_LARGE`,
		`not UTF-8 @ .*: NONE => INVALID_RECORD`, `at time \d{19} @ .*: NONE => INVALID_TIMESTAMP`),
	differs("A batch above 16,384 records or 8 MiB is fetched in pieces", "it is stored in pieces",
		`^Fetch .*(above the limit of the \w+ of a piece|at the limit of a batch [a-z ]+) @ batch \d+: .*`),
	differs("A malformed batch may get another error. One whose offsets are merely misnumbered is stored with consecutive ones",
		"the error must not make a client retry, and a producer cannot skip offsets",
		`(format version \d|unknown codec|bytes of no codec|control batch) @ .*: [A-Z_]{5,} => (INVALID_RECORD|UNSUPPORTED_FOR_MESSAGE_FORMAT|TRANSACTIONAL_ID_AUTHORIZATION_FAILED)`,
		`(first offset not 0|gaps in its offsets) @ .*: [A-Z_]+ => NONE`, `none, gaps in its offsets @ record \d: .*`),
	differs("Retries of a producer's last 64 batches are recognized, not 5, and their response has a time only with `LogAppendTime`", "a batch may be stored in several pieces",
		`again after (6|64) batches @ .*: OUT_OF_ORDER_SEQUENCE_NUMBER => NONE`, `^Produce .*LogAppendTime: \d+ => -1`),
	differs("A replication factor up to 3 is accepted with fewer nodes", "it means `replicas=auto`",
		`replication factor 3 @ .*: INVALID_REPLICATION_FACTOR => NONE`),
	differs("A topic has at most 4,096 partitions", "each is a fixed range of the topic's keys",
		`^CreateTopics .*4097 partitions.*: NONE => INVALID_PARTITIONS`, `^CreatePartitions .*4097 partitions.*: NONE => POLICY_VIOLATION`),
	differs("Compaction also reaches the last records of an idle partition", "a deleted value must not wait for another write",
		`compacted while idle @ record [01]: .* => absent`),
	differs("Compaction keeps records without a key", "native writers may append them, and nothing supersedes them",
		`after a record without a key @ record 0: absent => .*key null.*`),
	differs("Removed offsets may be fetched as a transaction's abort marker", "every client skips a marker, whereas some stall at an empty batch",
		`, compacted.* @ markers: absent => present`),
	differs("Topic names may differ only in `.` and `_`, and must not start with `_quire`", "Quire's metrics do not collide, and its own topics have that prefix",
		`only in a dot @ .*: INVALID_TOPIC_EXCEPTION => NONE`, `^CreateTopics v\d: "_quire.*: NONE => INVALID_TOPIC_EXCEPTION`),
	differs("A manual assignment of replicas is rejected, unless the cluster has one node", "Quire places and moves replicas itself",
		`assigned replicas @ .*: NONE => INVALID_REPLICA_ASSIGNMENT`),
	differs("A `min.insync.replicas` above a majority is rejected", "Quire would not follow it",
		`SET \[min.insync.replicas=5\].*: NONE => INVALID_CONFIG`),
	differs("Quotas and SCRAM credentials cannot be changed", "they belong to Quire's identities and tenants",
		`^AlterClientQuotas .*: NONE => POLICY_VIOLATION`, `^AlterUserSCRAMCredentials .*: NONE => POLICY_VIOLATION`),
	differs("`__consumer_offsets` and `__transaction_state` are invalid topics", "Quire keeps that state elsewhere, and an empty topic would mislead tools",
		`state topic .*: [A-Z_]+ => INVALID_TOPIC_EXCEPTION`),
	differs("A batch that is compressed for `compression.type` has another size", "Quire uses other compression libraries",
		`with compression.type=gzip @ batch \d: attributes 1, .* => attributes 1, .*`),
	differs("An empty transactional ID counts as none, and zstd is accepted in every version of Produce", "released versions accept both",
		`an empty transactional ID @ .*: INVALID_REQUEST => NONE`, `too old a version for its codec @ .*: UNSUPPORTED_COMPRESSION_TYPE => NONE`),
	differs("A group's name must have 1 to 255 bytes", "the same rule applies to all groups and queues",
		`^OffsetCommit .*: NONE => INVALID_GROUP_ID`),
	differs("A session timeout may be between 1 s and 1 hour, not 6 s and 30 minutes", "Kafka's range is a broker setting, which Quire lacks",
		`session timeout of (3 s|45 min) @ ErrorCode: INVALID_SESSION_TIMEOUT => UNKNOWN_MEMBER_ID`),
	differs("A transaction's markers take no offset", "brokers hide aborted records themselves", `after markers @ end: 1 => 0`),
	differs("A transaction's timeout may exceed 15 minutes", "Flink's default is an hour, and Kafka's limit is a broker setting",
		`a timeout of 3600000 ms @ ErrorCode: INVALID_TRANSACTION_TIMEOUT => NONE`),
	differs("The retry of a batch is recognized after its transaction has committed", "it stores nothing",
		`a retry after the commit @ ErrorCode: INVALID_TXN_STATE => NONE`),
	differs("DescribeTransactions omits groups, and the start of an earlier producer's transaction", "groups are not partitions, and a new producer starts afresh",
		`^DescribeTransactions.* @ partitions of __consumer_offsets: \[0\] => absent`, `^DescribeTransactions.* @ has a start while Empty: true => false`),
	differs("A classic member cannot join a group whose members have `group.protocol=consumer`", "a group changes its protocol only while it is empty",
		`with the consumer protocol @ ErrorCode: NONE => INCONSISTENT_GROUP_PROTOCOL`),
	differs("A ConsumerGroupHeartbeat for an unknown group gets `UNKNOWN_MEMBER_ID`", "its member then joins again, as it must after a restore",
		`the member of an unknown group @ ErrorCode: GROUP_ID_NOT_FOUND => UNKNOWN_MEMBER_ID`),
	differs("A ConsumerGroupHeartbeat may omit its partitions with the previous epoch, and its instance ID when it leaves",
		"nodes repeat the requests that they forward, and franz-go leaves that way",
		`the previous epoch, without its partitions @ ErrorCode: FENCED_MEMBER_EPOCH => NONE`,
		`epoch -2 without an instance @ ErrorCode: INVALID_REQUEST => UNKNOWN_MEMBER_ID`),
	differs("A commit may carry an earlier member epoch, if the member has owned its partitions ever since", "a heartbeat can overtake it (KIP-1251)",
		`^OffsetCommit.*the previous epoch @ \S*ErrorCode: STALE_MEMBER_EPOCH => NONE`),
	differs("A group's generations and epochs continue when it changes its protocol", "both protocols share one counter",
		`after a change of protocol @ \S*Epoch: [12] => [34]`, `^JoinGroup: .* @ classic again.Generation: 1 => 5`),
	differs("With `group.protocol=consumer`, a group is `Stable` while a static member is away, and accepts a TxnOffsetCommit without a member",
		"classic groups do the same",
		`while a static member is away @ \S*State: Reconciling => Stable`, `^TxnOffsetCommit .*, no member @ .*: UNKNOWN_MEMBER_ID => NONE`),
}

// findDifference returns the pattern that allows a field to differ, or nil.
func findDifference(operation, path, kafka, quire string) *regexp.Regexp {
	text := fmt.Sprintf("%s @ %s: %s => %s", operation, path, kafka, quire)
	for _, d := range differences {
		for _, p := range d.patterns {
			if p.MatchString(text) {
				return p
			}
		}
	}
	return nil
}

func TestManualListsIntendedDifferences(t *testing.T) {
	const page = "../../../docs/reference/kafka-compatibility.md"
	table := "| in Quire | reason |\n|---|---|\n"
	for _, d := range differences {
		table += fmt.Sprintf("| %s | %s |\n", d.behaviour, d.reason)
	}
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(text), table+"\n") {
		t.Errorf("%s must have this table:\n%s", page, table)
	}
}

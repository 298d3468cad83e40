package api_test

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/authz"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// operation is one request as each protocol expresses it, and the rules that must apply to all of them.
type operation struct {
	name string
	// topicType is the type of the topic that the operation gets. The topic has the name TOPIC in route, and holds one
	// record or key unless empty is set.
	topicType api.TopicType
	empty     bool
	needs     api.Permission
	// charges is the kind of quota that a successful request uses: "write", "read" or none.
	charges string
	// audit is the action that is logged if the request is authorized.
	audit string

	// frame, message and payload are the native request. The test sets the message's field "topic" or "name".
	frame   wire.Type
	message wire.Message
	payload []byte
	// route and body are the HTTP request, and redis is the Redis command. They are empty if there is none.
	route, body string
	redis       string
	// redisSizeDiffers is set if the Redis command stores or returns other data than the native request.
	redisSizeDiffers bool
	// topic, if not empty, is the only topic on which the Redis command works. Otherwise KEY in the command stands for
	// the key "k" of the operation's topic.
	topic string
}

func operations() []operation {
	type plan = quirev1.PlanRequest
	const (
		topic = " /v1/topics/TOPIC"
		queue = topic + "/queues/q"
		group = topic + "/groups/g"
	)
	key, cache := []byte("k"), api.CacheTopic
	return []operation{
		{name: "append", needs: api.MayWrite, charges: "write", frame: wire.TypeProduceRequest, message: &quirev1.ProduceRequest{}, payload: oneRecord(), route: "POST" + topic + "/records", body: "value", redis: "XADD KEY * f v", redisSizeDiffers: true},
		{name: "fetch", needs: api.MayRead, charges: "read", frame: wire.TypeFetchRequest, message: &quirev1.FetchRequest{}, route: "GET" + topic + "/records", redis: "XRANGE KEY - +", redisSizeDiffers: true},
		{name: "put", topicType: cache, needs: api.MayWrite, charges: "write", frame: wire.TypeWriteKeyRequest, message: &quirev1.WriteKeyRequest{Key: key}, payload: []byte("value"), route: "PUT" + topic + "/keys/k", body: "value", redis: "SET KEY value"},
		{name: "delete key", topicType: cache, needs: api.MayWrite, charges: "write", frame: wire.TypeWriteKeyRequest, message: &quirev1.WriteKeyRequest{Key: key, Change: quirev1.WriteKeyRequest_CHANGE_DELETE}, route: "DELETE" + topic + "/keys/k", redis: "DEL KEY"},
		{name: "touch", topicType: cache, needs: api.MayWrite, charges: "write", frame: wire.TypeWriteKeyRequest, message: &quirev1.WriteKeyRequest{Key: key, Change: quirev1.WriteKeyRequest_CHANGE_TOUCH, TtlUs: 3_600_000_000}, route: "POST" + topic + "/keys/k/touch?ttl=1h", redis: "EXPIRE KEY 3600"},
		{name: "add", topicType: api.CounterTopic, empty: true, needs: api.MayWrite, charges: "write", frame: wire.TypeWriteKeyRequest, message: &quirev1.WriteKeyRequest{Key: key, Change: quirev1.WriteKeyRequest_CHANGE_ADD, Delta: 1}, route: "POST" + topic + "/keys/k/add"},
		{name: "get", topicType: cache, needs: api.MayRead, charges: "read", frame: wire.TypeReadKeyRequest, message: &quirev1.ReadKeyRequest{Key: key}, route: "GET" + topic + "/keys/k", redis: "GET KEY"},
		{name: "scan", topic: api.RedisStringTopic, topicType: cache, needs: api.MayRead, charges: "read", frame: wire.TypeScanKeysRequest, message: &quirev1.ScanKeysRequest{}, route: "GET" + topic + "/keys", redis: "SCAN 0 TYPE string", redisSizeDiffers: true},

		{name: "claim", needs: api.MayShare, charges: "read", frame: wire.TypeClaimRequest, message: &quirev1.ClaimRequest{Queue: "q", Max: 1}, route: "POST" + queue + "/claim", redis: "XREADGROUP GROUP r c STREAMS KEY >", redisSizeDiffers: true},
		{name: "settle", needs: api.MayShare, frame: wire.TypeSettleRequest, message: &quirev1.SettleRequest{Queue: "q", Verdict: quirev1.SettleRequest_VERDICT_ACK, Receipts: []string{"x"}}, route: "POST" + queue + "/settle", body: `{"ack":["x"]}`, redis: "XACK KEY r 1-1"},
		{name: "commit jobs", needs: api.MayShare, frame: wire.TypeCommitRequest, message: &quirev1.CommitRequest{Queue: "q", Receipts: []string{"x"}}, route: "POST" + queue + "/commit", body: `{"ack":["x"]}`},
		{name: "commit effects", needs: api.MayWrite, charges: "write", frame: wire.TypeCommitRequest, message: &quirev1.CommitRequest{MessageId: []byte("id")}, payload: wire.AppendEffect(nil, &quirev1.Effect{Kind: quirev1.Effect_KIND_APPEND, Value: []byte("value")}), route: "POST /v1/commit", body: `{"effects":[{"append":"TOPIC","value":"value"}]}`},
		{name: "describe queue", needs: api.MayRead, frame: wire.TypeDescribeQueueRequest, message: &quirev1.DescribeQueueRequest{Queue: "q"}, route: "GET" + queue},
		{name: "queue history", needs: api.MayRead, frame: wire.TypeReaderHistoryRequest, message: &quirev1.ReaderHistoryRequest{Queue: "q"}, route: "GET" + queue + "/history"},
		{name: "list queues", needs: api.MayRead, frame: wire.TypeListReadersRequest, message: &quirev1.ListReadersRequest{Queues: true}, route: "GET" + topic + "/queues"},
		{name: "list dead letters", needs: api.MayRead, frame: wire.TypeListDeadLettersRequest, message: &quirev1.ListDeadLettersRequest{Queue: "q"}, route: "GET" + queue + "/dead"},
		{name: "redrive", needs: api.MayShare, audit: "redrive dead letters", frame: wire.TypeSettleDeadLettersRequest, message: &quirev1.SettleDeadLettersRequest{Queue: "q", Redrive: true}, route: "POST" + queue + "/dead/redrive"},
		{name: "discard", needs: api.MayShare, audit: "discard dead letters", frame: wire.TypeSettleDeadLettersRequest, message: &quirev1.SettleDeadLettersRequest{Queue: "q"}, route: "POST" + queue + "/dead/discard"},
		{name: "join group", empty: true, needs: api.MayShare, frame: wire.TypeSyncGroupRequest, message: &quirev1.SyncGroupRequest{Group: "g", Member: 1, Join: true, SessionMs: 30_000}, route: "POST" + group + "/next", redis: "XGROUP CREATE KEY g 0 MKSTREAM"},
		{name: "describe group", needs: api.MayRead, frame: wire.TypeDescribeGroupRequest, message: &quirev1.DescribeGroupRequest{Group: "g"}, route: "GET" + group},
		{name: "group history", needs: api.MayRead, frame: wire.TypeReaderHistoryRequest, message: &quirev1.ReaderHistoryRequest{Group: "g"}, route: "GET" + group + "/history"},
		{name: "list groups", needs: api.MayRead, frame: wire.TypeListReadersRequest, message: &quirev1.ListReadersRequest{}, route: "GET" + topic + "/groups"},

		{name: "describe topic", needs: api.MayDescribe, frame: wire.TypeDescribeTopicRequest, message: &quirev1.DescribeTopicRequest{}, route: "GET" + topic},
		{name: "create topic", topicType: cache, needs: api.MayManage, audit: "create topic", frame: wire.TypeCreateTopicRequest, message: &quirev1.CreateTopicRequest{}, route: "PUT" + topic},
		{name: "alter topic", needs: api.MayManage, audit: "alter topic", frame: wire.TypeAlterTopicRequest, message: &quirev1.AlterTopicRequest{Settings: &quirev1.TopicSettings{Values: map[string]string{"retention-age": "1d"}}}, route: "PATCH" + topic, body: `{"settings":{"retention_age":"1d"}}`},
		{name: "delete topic", needs: api.MayManage, audit: "delete topic", frame: wire.TypeDeleteTopicRequest, message: &quirev1.DeleteTopicRequest{}, route: "DELETE" + topic + "?confirm=TOPIC"},
		{name: "split", needs: api.MayManage, audit: "split topic", frame: wire.TypeSplitTopicRequest, message: &quirev1.SplitTopicRequest{}, route: "POST" + topic + "/split"},
		{name: "merge", needs: api.MayManage, audit: "merge topic", frame: wire.TypeMergeTopicRequest, message: &quirev1.MergeTopicRequest{}, route: "POST" + topic + "/merge"},
		{name: "reassign", needs: api.MayManage, audit: "reassign topic", frame: wire.TypeRestripeTopicRequest, message: &quirev1.RestripeTopicRequest{}, route: "POST" + topic + "/reassign"},
		{name: "compact", topicType: cache, needs: api.MayManage, audit: "compact topic", frame: wire.TypeCompactTopicRequest, message: &quirev1.CompactTopicRequest{}, route: "POST" + topic + "/compact"},
		{name: "read backward", needs: api.MayRead, charges: "read", frame: wire.TypeReadBackwardRequest, message: &quirev1.ReadBackwardRequest{MaxRecords: 5}, route: "GET" + topic + "/records?last=5"},
		{name: "get record", needs: api.MayRead, frame: wire.TypeGetRecordRequest, message: &quirev1.GetRecordRequest{Id: "iAQAAAAAAAAAAAA"}, route: "GET" + topic + "/records/iAQAAAAAAAAAAAA"},
		{name: "histogram", needs: api.MayRead, frame: wire.TypeHistogramRequest, message: &quirev1.HistogramRequest{}, route: "GET" + topic + "/histogram"},
		{name: "preview trim", needs: api.MayManage, frame: wire.TypeTrimTopicRequest, message: &quirev1.TrimTopicRequest{DryRun: true}, route: "POST" + topic + "/trim?dry-run", body: `{"before":"start"}`},
		{name: "trim", needs: api.MayManage, audit: "trim topic", frame: wire.TypeTrimTopicRequest, message: &quirev1.TrimTopicRequest{}, route: "POST" + topic + "/trim", body: `{"before":"start"}`},
		{name: "erase keys", needs: api.MayManage, audit: "erase keys", frame: wire.TypeEraseKeysRequest, message: &quirev1.EraseKeysRequest{}, route: "POST" + topic + "/erasures", body: `{}`},
		{name: "count keys", needs: api.MayManage, frame: wire.TypeCountKeysRequest, message: &quirev1.CountKeysRequest{Keys: [][]byte{{'k'}}}, route: "POST" + topic + "/erasure-preview", body: `{"keys":["k"]}`},
		{name: "list erasures", needs: api.MayManage, frame: wire.TypeKeyErasuresRequest, message: &quirev1.KeyErasuresRequest{}, route: "GET" + topic + "/erasures"},
		{name: "get erasure", needs: api.MayManage, frame: wire.TypeKeyErasuresRequest, message: &quirev1.KeyErasuresRequest{Number: 1}, route: "GET" + topic + "/erasures/1"},
		{name: "alter queue", needs: api.MayManage, audit: "alter queue", frame: wire.TypeAlterQueueRequest, message: &quirev1.AlterQueueRequest{Queue: "q"}, route: "PATCH" + queue},
		{name: "pause queue", needs: api.MayManage, audit: "pause queue", frame: wire.TypePauseRequest, message: &quirev1.PauseRequest{Queue: "q"}, route: "POST" + queue + "/pause"},
		{name: "resume queue", needs: api.MayManage, audit: "resume queue", frame: wire.TypePauseRequest, message: &quirev1.PauseRequest{Queue: "q", Resume: true}, route: "POST" + queue + "/resume"},
		{name: "pause group", needs: api.MayManage, audit: "pause group", frame: wire.TypePauseRequest, message: &quirev1.PauseRequest{Group: "g"}, route: "POST" + group + "/pause"},
		{name: "resume group", needs: api.MayManage, audit: "resume group", frame: wire.TypePauseRequest, message: &quirev1.PauseRequest{Group: "g", Resume: true}, route: "POST" + group + "/resume"},
		{name: "purge queue", needs: api.MayManage, audit: "purge queue", frame: wire.TypeResetQueueRequest, message: &quirev1.ResetQueueRequest{Queue: "q", Purge: true}, route: "POST" + queue + "/purge"},
		{name: "reset queue", needs: api.MayManage, audit: "reset queue", frame: wire.TypeResetQueueRequest, message: &quirev1.ResetQueueRequest{Queue: "q"}, route: "POST" + queue + "/reset", body: `{"to":"start"}`},
		{name: "preview reset", needs: api.MayManage, frame: wire.TypePreviewResetRequest, message: &quirev1.PreviewResetRequest{Group: "g"}, route: "POST" + group + "/reset?dry-run", body: `{"to":"start"}`},
		{name: "peek", needs: api.MayRead, frame: wire.TypePeekQueueRequest, message: &quirev1.PeekQueueRequest{Queue: "q"}, route: "GET" + queue + "/records?state=leased"},
		{name: "end claims", needs: api.MayShare, frame: wire.TypeEndClaimsRequest, message: &quirev1.EndClaimsRequest{Queue: "q", Worker: "w"}, route: "POST" + queue + "/claims/end", body: `{"worker":"w"}`},
		{name: "cancel job", needs: api.MayShare, audit: "cancel job", frame: wire.TypeJobRequest, message: &quirev1.JobRequest{Queue: "q", Id: "iAQAAAAAAAAAAAA", Action: quirev1.JobRequest_ACTION_CANCEL}, route: "POST" + queue + "/jobs/iAQAAAAAAAAAAAA/cancel"},
		{name: "run job", needs: api.MayShare, audit: "run job", frame: wire.TypeJobRequest, message: &quirev1.JobRequest{Queue: "q", Id: "iAQAAAAAAAAAAAA", Action: quirev1.JobRequest_ACTION_RUN}, route: "POST" + queue + "/jobs/iAQAAAAAAAAAAAA/run"},
		{name: "show job", needs: api.MayRead, frame: wire.TypeJobRequest, message: &quirev1.JobRequest{Queue: "q", Id: "iAQAAAAAAAAAAAA"}, route: "GET" + queue + "/jobs/iAQAAAAAAAAAAAA"},
		{name: "count dead letters", needs: api.MayRead, frame: wire.TypeCountDeadReasonsRequest, message: &quirev1.CountDeadReasonsRequest{Queue: "q"}, route: "GET" + queue + "/dead/reasons"},
		{name: "redrive by reason", needs: api.MayShare, audit: "redrive dead letters", frame: wire.TypeSettleDeadByReasonRequest, message: &quirev1.SettleDeadByReasonRequest{Queue: "q", Reason: "r", Redrive: true}, route: "POST" + queue + "/dead/redrive", body: `{"reason":"r"}`},
		{name: "discard all", needs: api.MayShare, audit: "discard dead letters", frame: wire.TypeSettleDeadByReasonRequest, message: &quirev1.SettleDeadByReasonRequest{Queue: "q", All: true}, route: "POST" + queue + "/dead/discard", body: `{"all":true}`},
		{name: "list lag of topic", needs: api.MayRead, frame: wire.TypeListReaderLagRequest, message: &quirev1.ListReaderLagRequest{}, route: "GET /v1/readers?topic=TOPIC"},
		{name: "delete queue", needs: api.MayManage, audit: "delete group or queue", frame: wire.TypeDeleteReaderRequest, message: &quirev1.DeleteReaderRequest{Queue: "q"}, route: "DELETE" + queue},
		{name: "reset group", needs: api.MayManage, audit: "reset group", frame: wire.TypeResetGroupRequest, message: &quirev1.ResetGroupRequest{Group: "g", Start: &quirev1.Start{At: &quirev1.Start_End{End: true}}}, route: "POST" + group + "/reset", body: `{"to":"end"}`, redis: "XGROUP SETID KEY r $"},
		{name: "delete group", needs: api.MayManage, audit: "delete group or queue", frame: wire.TypeDeleteReaderRequest, message: &quirev1.DeleteReaderRequest{Group: "g"}, route: "DELETE" + group, redis: "XGROUP DESTROY KEY g"},
		{name: "list Kafka transactions", needs: api.MayDescribe, frame: wire.TypeKafkaTransactionsRequest, message: &quirev1.KafkaTransactionsRequest{}, route: "GET /v1/kafka-transactions?topic=TOPIC"},
		{name: "abort Kafka transaction", needs: api.MayManage, audit: "abort kafka transaction", frame: wire.TypeAbortKafkaTransactionRequest, message: &quirev1.AbortKafkaTransactionRequest{Reference: "1-1"}, route: "POST /v1/kafka-transactions/1-1/abort"},

		{name: "cluster status", needs: api.MayMonitor, frame: wire.TypeClusterStatusRequest, message: &quirev1.ClusterStatusRequest{}, route: "GET /v1/cluster"},
		{name: "list clients", needs: api.MayMonitor, frame: wire.TypeListClientsRequest, message: &quirev1.ListClientsRequest{}, route: "GET /v1/cluster/clients"},
		{name: "close client", needs: api.MayAdminister, audit: "close client", frame: wire.TypeCloseClientRequest, message: &quirev1.CloseClientRequest{Id: "1"}, route: "DELETE /v1/cluster/clients/1"},
		{name: "export access", needs: api.MayManageAccess, frame: wire.TypeAccessFileRequest, message: &quirev1.AccessFileRequest{}, route: "GET /v1/access/file"},
		{name: "apply access", needs: api.MayManageAccess, audit: "apply access file", frame: wire.TypeAccessFileRequest, message: &quirev1.AccessFileRequest{Apply: true}, payload: []byte("roles: {}"), route: "PUT /v1/access/file", body: "roles: {}"},
		{name: "remove node", needs: api.MayAdminister, audit: "remove node", frame: wire.TypeRemoveNodeRequest, message: &quirev1.RemoveNodeRequest{}, route: "DELETE /v1/cluster/nodes/TOPIC"},
		{name: "force remove node", needs: api.MayAdminister, audit: "remove node and lose", frame: wire.TypeRemoveNodeRequest, message: &quirev1.RemoveNodeRequest{AcceptLoss: true}},
		{name: "drain", needs: api.MayAdminister, audit: "drain node", frame: wire.TypePlanRequest, message: &plan{Plan: quirev1.PlanRequest_PLAN_DRAIN, Node: "n"}, route: "POST /v1/cluster/nodes/n/drain"},
		{name: "undrain", needs: api.MayAdminister, audit: "undrain node", frame: wire.TypePlanRequest, message: &plan{Plan: quirev1.PlanRequest_PLAN_DRAIN, Node: "n", Cancel: true}, route: "POST /v1/cluster/nodes/n/undrain"},
		{name: "rebalance", needs: api.MayAdminister, audit: "rebalance", frame: wire.TypePlanRequest, message: &plan{Plan: quirev1.PlanRequest_PLAN_REBALANCE}, route: "POST /v1/cluster/rebalance"},
		{name: "grow vnodes", needs: api.MayAdminister, audit: "grow vnodes", frame: wire.TypePlanRequest, message: &plan{Plan: quirev1.PlanRequest_PLAN_GROW_VNODES, Number: 99999}, route: "POST /v1/cluster/vnodes/grow?to=99999"},
		{name: "split vnode", needs: api.MayAdminister, audit: "split vnode", frame: wire.TypePlanRequest, message: &plan{Plan: quirev1.PlanRequest_PLAN_SPLIT_VNODE, Number: 7}, route: "POST /v1/cluster/vnodes/7/split"},
		{name: "back up catalog", needs: api.MayBackUp, audit: "back up", frame: wire.TypeBackupCatalogRequest, message: &quirev1.BackupCatalogRequest{}},
		{name: "back up records", needs: api.MayBackUp, frame: wire.TypeBackupRecordsRequest, message: &quirev1.BackupRecordsRequest{}},
		{name: "check bucket", needs: api.MayAdminister, frame: wire.TypeCheckBucketRequest, message: &quirev1.CheckBucketRequest{}},
		{name: "delete orphans", needs: api.MayAdminister, audit: "delete orphaned objects", frame: wire.TypeCheckBucketRequest, message: &quirev1.CheckBucketRequest{DeleteOrphans: true}},
		{name: "adopt bucket", needs: api.MayAdminister, audit: "adopt objects", frame: wire.TypeAdoptBucketRequest, message: &quirev1.AdoptBucketRequest{}},
		{name: "erase", needs: api.MayAdminister, audit: "erase deleted data", frame: wire.TypeEraseRequest, message: &quirev1.EraseRequest{WaitMs: 1}, route: "POST /v1/cluster/erase?wait=1ms"},
		{name: "describe read-only", needs: api.MayMonitor, frame: wire.TypeReadOnlyRequest, message: &quirev1.ReadOnlyRequest{}, route: "GET /v1/cluster/read-only"},
		{name: "turn read-only on", needs: api.MayAdminister, audit: "turn read-only on", frame: wire.TypeReadOnlyRequest, message: &quirev1.ReadOnlyRequest{ReadOnly: new(true)}, route: "POST /v1/cluster/read-only/on"},
		{name: "turn read-only off", needs: api.MayAdminister, audit: "turn read-only off", frame: wire.TypeReadOnlyRequest, message: &quirev1.ReadOnlyRequest{ReadOnly: new(false)}, route: "POST /v1/cluster/read-only/off"},
		{name: "force read-only off", needs: api.MayAdminister, audit: "force read-only off", frame: wire.TypeReadOnlyRequest, message: &quirev1.ReadOnlyRequest{ReadOnly: new(false), Force: true}, route: "POST /v1/cluster/read-only/force-off"},
	}
}

// identity is a kind of client. It has either one rule for the operation's topic, or one role.
type identity struct {
	right, role string
	has         []api.Permission
}

var identities = []identity{
	{right: "read", has: []api.Permission{api.MayDescribe, api.MayRead}},
	{right: "write", has: []api.Permission{api.MayDescribe, api.MayWrite}},
	{right: "share", has: []api.Permission{api.MayDescribe, api.MayRead, api.MayShare}},
	{right: "manage", has: []api.Permission{api.MayDescribe, api.MayManage}},
	{role: "monitor", has: []api.Permission{api.MayMonitor}},
	{role: "backup", has: []api.Permission{api.MayBackUp}},
	{role: "admin"},
}

// outcome is everything about a request that must not depend on its protocol.
type outcome struct {
	Refusal                     status.Code // empty if the request was authorized
	Records, Written, BytesRead int
	Audit                       []authz.Event
}

// servers send an operation and return its error code. They report false if their protocol does not have it.
var servers = []struct {
	name string
	send func(b *testBroker, login, topic string, op *operation) (status.Code, bool)
}{
	{"native", (*testBroker).sendNative},
	{"http", (*testBroker).sendHTTP},
	{"redis", (*testBroker).sendRedis},
	{"kafka", (*testBroker).sendKafka},
}

func TestOperationsFollowSameRulesOnEveryServer(t *testing.T) {
	first := map[string]outcome{}
	for _, server := range servers {
		synctest.Test(t, func(t *testing.T) {
			b := startBroker(t)
			b.partitioned = server.name == "kafka"
			for i, op := range operations() {
				if b.partitioned && kafkaOperations[op.name] == nil {
					continue
				}
				topic := cmp.Or(op.topic, topicName(i))
				b.createTopic(topic, &op)
				for _, who := range identities {
					name := fmt.Sprintf("%s by %s%s", op.name, who.right, who.role)
					code, ok := server.send(b, b.createIdentity(who, topic), topic, &op)
					if !ok {
						continue
					}
					got := b.outcome(code)
					if op.frame == wire.TypeReadOnlyRequest { // the next case creates an identity
						_, err := b.site.ReadOnly(t.Context(), &quirev1.ReadOnlyRequest{ReadOnly: new(false)})
						check(t, err)
					}
					if server.name == "redis" && who.right == "write" && op.name == "join group" {
						continue // released versions let writers create the groups of Redis streams
					}
					if b.partitioned {
						got = allowKafkaDifferences(&op, got, first[name])
					}
					if problem := checkRules(&op, who, got); problem != "" {
						t.Errorf("%s: %s %s: got %+v (%s)", server.name, name, problem, got, code)
					}
					if server.name == "redis" {
						got = allowRedisDifferences(&op, got, first[name])
					}
					if want, seen := first[name]; !seen {
						first[name] = got
					} else if !reflect.DeepEqual(got, want) {
						t.Errorf("%s: %s: got %+v, but %s got %+v", server.name, name, got, servers[0].name, want)
					}
					virtual.Sleep(200 * time.Millisecond) // stay below the rate limit of the audit log
				}
			}
		})
	}
}

// Every client must be able to find out that its broker is partitioned, without filling the audit log.
func TestLivenessNeedsNoPermission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		op := operation{frame: wire.TypeClusterStatusRequest, message: &quirev1.ClusterStatusRequest{LivenessOnly: true}}
		login := b.createIdentity(identity{right: "read"}, "orders")
		b.sendNative(login, "", &op)
		b.outcome("") // discard the audit events of the setup
		if code, _ := b.sendNative(login, "", &op); code != "" || len(b.outcome(code).Audit) > 0 {
			t.Errorf("the request was audited or failed with the code %q", code)
		}
	})
}

func topicName(operation int) string { return fmt.Sprint("topic-", operation) }

// allowRedisDifferences returns got without the differences from the native outcome that follow from the protocol.
func allowRedisDifferences(op *operation, got, native outcome) outcome {
	if got.Refusal == status.NotPermitted && native.Refusal == status.TopicNotFound { // a Redis client names no topic
		got.Refusal = native.Refusal
	}
	if op.redisSizeDiffers && (got.Written > 0) == (native.Written > 0) && (got.BytesRead > 0) == (native.BytesRead > 0) {
		got.Written, got.BytesRead = native.Written, native.BytesRead
	}
	return got
}

func checkRules(op *operation, who identity, got outcome) (problem string) {
	if who.role != "admin" && !slices.Contains(who.has, op.needs) {
		switch {
		case got.Refusal == "":
			return "must be refused"
		case got.Records+got.Written+got.BytesRead != 0:
			return "must not be charged"
		case len(got.Audit) != 1 || got.Audit[0].Code == "ok":
			return "must be audited as one refusal"
		}
		return ""
	}
	// An administrator has no quota, and may find that the previous identity has deleted or consumed the data.
	if who.role != "admin" && (got.Refusal != "" || (op.charges == "write") != (got.Records == 1 && got.Written > 0) || (op.charges == "read") != (got.BytesRead > 0)) {
		return "must be allowed and charged to " + cmp.Or(op.charges, "no") + " quota"
	}
	if got.Refusal == status.NotPermitted || op.audit == "" && len(got.Audit) != 0 || op.audit != "" && (len(got.Audit) != 1 || got.Audit[0].Action != op.audit) {
		return "must be allowed and audited as " + cmp.Or(op.audit, "nothing")
	}
	return ""
}

func TestEveryAdministrativeOperationHasConformanceCase(t *testing.T) {
	for _, row := range api.Operations {
		covers := func(op operation) bool {
			method, _, _ := strings.Cut(row.Route, " ")
			return op.frame == row.Frame && op.audit == row.Audit && op.needs == row.Permission && strings.HasPrefix(op.route, method)
		}
		// A listing is never refused. It omits the topics that the client cannot see.
		if row != api.ListTopics && !slices.ContainsFunc(operations(), covers) {
			t.Errorf("no case for %v with audit action %q and route %q", row.Frame, row.Audit, row.Route)
		}
	}
}

package wire

import (
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Frame types: client requests and broker responses. Error can be the response to any request. Credit and
// Cancel refer to a request in flight and have no response of their own.
const (
	TypeHelloRequest              Type = 1
	TypeHelloResponse             Type = 2
	TypeError                     Type = 3
	TypeCreateTopicRequest        Type = 10
	TypeCreateTopicResponse       Type = 11
	TypeListTopicsRequest         Type = 12
	TypeListTopicsResponse        Type = 13
	TypeDescribeTopicRequest      Type = 14
	TypeDescribeTopicResponse     Type = 15
	TypeAlterTopicRequest         Type = 16
	TypeAlterTopicResponse        Type = 17
	TypeDeleteTopicRequest        Type = 18
	TypeDeleteTopicResponse       Type = 19
	TypeProduceRequest            Type = 20
	TypeProduceResponse           Type = 21
	TypeFetchRequest              Type = 22
	TypeDelivery                  Type = 23
	TypeSubscribeRequest          Type = 24
	TypeCredit                    Type = 25
	TypeCancel                    Type = 26
	TypeSplitTopicRequest         Type = 28
	TypeSplitTopicResponse        Type = 29
	TypeMergeTopicRequest         Type = 30
	TypeMergeTopicResponse        Type = 31
	TypeCloseProducerRequest      Type = 32
	TypeCloseProducerResponse     Type = 33
	TypeOpenProducerRequest       Type = 34
	TypeOpenProducerResponse      Type = 35
	TypeRestripeTopicRequest      Type = 36
	TypeRestripeTopicResponse     Type = 37
	TypePingRequest               Type = 38
	TypePingResponse              Type = 39
	TypeRoute                     Type = 40
	TypeBrokers                   Type = 41
	TypeClusterStatusRequest      Type = 42
	TypeClusterStatusResponse     Type = 43
	TypeCompactTopicRequest       Type = 44
	TypeCompactTopicResponse      Type = 45
	TypeRemoveNodeRequest         Type = 46
	TypeRemoveNodeResponse        Type = 47
	TypeBackupCatalogRequest      Type = 48
	TypeBackupCatalogResponse     Type = 49
	TypeWriteKeyRequest           Type = 50
	TypeWriteKeyResponse          Type = 51
	TypeReadKeyRequest            Type = 52
	TypeReadKeyResponse           Type = 53
	TypeScanKeysRequest           Type = 54
	TypeScanKeysResponse          Type = 55
	TypeBackupRecordsRequest      Type = 56
	TypeBackupRecordsResponse     Type = 57
	TypePlanRequest               Type = 58
	TypePlanResponse              Type = 59
	TypeClaimRequest              Type = 60
	TypeClaimResponse             Type = 61
	TypeSettleRequest             Type = 62
	TypeSettleResponse            Type = 63
	TypeDescribeQueueRequest      Type = 64
	TypeDescribeQueueResponse     Type = 65
	TypeAlterQueueRequest         Type = 66
	TypeAlterQueueResponse        Type = 67
	TypeListDeadLettersRequest    Type = 68
	TypeListDeadLettersResponse   Type = 69
	TypeSettleDeadLettersRequest  Type = 70
	TypeSettleDeadLettersResponse Type = 71
	TypeSyncGroupRequest          Type = 72
	TypeSyncGroupResponse         Type = 73
	TypeListReadersRequest        Type = 74
	TypeListReadersResponse       Type = 75
	TypeDescribeGroupRequest      Type = 76
	TypeDescribeGroupResponse     Type = 77
	TypeResetGroupRequest         Type = 78
	TypeResetGroupResponse        Type = 79
	TypeDeleteReaderRequest       Type = 80
	TypeDeleteReaderResponse      Type = 81
	TypeAccessRequest             Type = 82
	TypeAccessResponse            Type = 83

	TypePauseRequest               Type = 84
	TypePauseResponse              Type = 85
	TypeResetQueueRequest          Type = 86
	TypeResetQueueResponse         Type = 87
	TypePreviewResetRequest        Type = 88
	TypePreviewResetResponse       Type = 89
	TypeListReaderLagRequest       Type = 90
	TypeListReaderLagResponse      Type = 91
	TypePeekQueueRequest           Type = 92
	TypePeekQueueResponse          Type = 93
	TypeCountDeadReasonsRequest    Type = 94
	TypeCountDeadReasonsResponse   Type = 95
	TypeSettleDeadByReasonRequest  Type = 96
	TypeSettleDeadByReasonResponse Type = 97
)

// Frame types of admin.proto.
const (
	TypeListClientsRequest  Type = 120
	TypeListClientsResponse Type = 121
	TypeCloseClientRequest  Type = 122
	TypeCloseClientResponse Type = 123
	TypeAccessFileRequest   Type = 124
	TypeAccessFileResponse  Type = 125
	TypeWhoamiRequest       Type = 126
	TypeWhoamiResponse      Type = 127
)

// Frame types that browse and trim the records of a topic.
const (
	TypeReadBackwardRequest  Type = 104
	TypeReadBackwardResponse Type = 105
	TypeGetRecordRequest     Type = 106
	TypeGetRecordResponse    Type = 107
	TypeHistogramRequest     Type = 108
	TypeHistogramResponse    Type = 109
	TypeTrimTopicRequest     Type = 110
	TypeTrimTopicResponse    Type = 111
)

// Frame types of transactions.proto.
const (
	TypeCommitRequest  Type = 130
	TypeCommitResponse Type = 131
)

// Frame types of bucket.proto.
const (
	TypeCheckBucketRequest  Type = 140
	TypeCheckBucketResponse Type = 141
	TypeAdoptBucketRequest  Type = 142
	TypeAdoptBucketResponse Type = 143
)

// Frame types of erase.proto.
const (
	TypeEraseRequest        Type = 150
	TypeEraseResponse       Type = 151
	TypeEraseKeysRequest    Type = 152
	TypeEraseKeysResponse   Type = 153
	TypeKeyErasuresRequest  Type = 154
	TypeKeyErasuresResponse Type = 155
	TypeCountKeysRequest    Type = 156
	TypeCountKeysResponse   Type = 157
)

// Frame types of progress.proto.
const (
	TypeReaderHistoryRequest    Type = 160
	TypeReaderHistoryResponse   Type = 161
	TypeResetKafkaGroupRequest  Type = 162
	TypeResetKafkaGroupResponse Type = 163
)

// Frame types that end the claims of a worker.
const (
	TypeEndClaimsRequest  Type = 170
	TypeEndClaimsResponse Type = 171
)

// Frame types of site.proto.
const (
	TypeReadOnlyRequest  Type = 144
	TypeReadOnlyResponse Type = 145
)

// Frame types of kafkatxns.proto.
const (
	TypeKafkaTransactionsRequest      Type = 164
	TypeKafkaTransactionsResponse     Type = 165
	TypeAbortKafkaTransactionRequest  Type = 166
	TypeAbortKafkaTransactionResponse Type = 167
)

// Frame types of jobs.proto.
const (
	TypeJobRequest  Type = 98
	TypeJobResponse Type = 99
)

// requests has one row for each frame that a client may send after the handshake. It must not be modified.
var requests = index(
	// Connections.
	row[quirev1.PingRequest, quirev1.PingResponse](TypePingRequest, Traits{Class: Direct}),
	control[quirev1.Credit](TypeCredit),
	control[quirev1.Cancel](TypeCancel),

	// Records.
	row[quirev1.ProduceRequest, quirev1.ProduceResponse](TypeProduceRequest, Traits{Class: Direct, Payload: true, Mutates: true}).refinedBy(refineProduce),
	row[quirev1.OpenProducerRequest, quirev1.OpenProducerResponse](TypeOpenProducerRequest, Traits{
		Retry: RetryAlways,
	}), // a second producer session is harmless
	row[quirev1.CloseProducerRequest, quirev1.CloseProducerResponse](TypeCloseProducerRequest, Traits{}),
	row[quirev1.FetchRequest, quirev1.Delivery](TypeFetchRequest, Traits{Class: Direct, Retry: RetryAlways, Cancels: true}).refinedBy(refineFetch),
	row[quirev1.SubscribeRequest, quirev1.Delivery](TypeSubscribeRequest, Traits{Class: Direct}).refinedBy(refineSubscribe),
	row[quirev1.ReadBackwardRequest, quirev1.ReadBackwardResponse](TypeReadBackwardRequest, Traits{
		Class: Interruptible, Feature: feature.Browsing, Retry: RetryAlways, Paged: true,
	}).refinedBy(refineReadBackward),
	row[quirev1.GetRecordRequest, quirev1.GetRecordResponse](TypeGetRecordRequest, Traits{
		Class: Interruptible, Feature: feature.Browsing, Retry: RetryAlways, Paged: true,
	}),
	row[quirev1.HistogramRequest, quirev1.HistogramResponse](TypeHistogramRequest, Traits{
		Class: Interruptible, Feature: feature.Browsing, Retry: RetryAlways,
	}),
	row[quirev1.TrimTopicRequest, quirev1.TrimTopicResponse](TypeTrimTopicRequest, Traits{
		Class: Interruptible, Feature: feature.Trimming, Retry: RetryAlways, Mutates: true,
	}),
	row[quirev1.EraseKeysRequest, quirev1.EraseKeysResponse](TypeEraseKeysRequest, Traits{
		Class: Interruptible, Feature: feature.EraseKeys, FeatureName: "erasing keys", Retry: RetryAlways, Mutates: true,
	}), // a client that retries sends a ticket
	row[quirev1.KeyErasuresRequest, quirev1.KeyErasuresResponse](TypeKeyErasuresRequest, Traits{
		Class: Interruptible, Feature: feature.EraseKeys, FeatureName: "erasing keys", Retry: RetryAlways,
	}),
	row[quirev1.CountKeysRequest, quirev1.CountKeysResponse](TypeCountKeysRequest, Traits{
		Class: Interruptible, Feature: feature.EraseKeys, FeatureName: "erasing keys", Retry: RetryAlways,
	}),

	// Keys.
	row[quirev1.WriteKeyRequest, quirev1.WriteKeyResponse](TypeWriteKeyRequest, Traits{Class: Direct, Payload: true, Mutates: true}).refinedBy(refineWriteKey),
	row[quirev1.ReadKeyRequest, quirev1.ReadKeyResponse](TypeReadKeyRequest, Traits{Class: Direct, Retry: RetryAlways}),
	row[quirev1.ScanKeysRequest, quirev1.ScanKeysResponse](TypeScanKeysRequest, Traits{Retry: RetryAlways, Paged: true}),

	// Topics.
	row[quirev1.CreateTopicRequest, quirev1.CreateTopicResponse](TypeCreateTopicRequest, Traits{Mutates: true}),
	row[quirev1.ListTopicsRequest, quirev1.ListTopicsResponse](TypeListTopicsRequest, Traits{Retry: RetryAlways}),
	row[quirev1.DescribeTopicRequest, quirev1.DescribeTopicResponse](TypeDescribeTopicRequest, Traits{Retry: RetryAlways}),
	row[quirev1.AlterTopicRequest, quirev1.AlterTopicResponse](TypeAlterTopicRequest, Traits{Retry: RetryAlways, Mutates: true}),
	row[quirev1.DeleteTopicRequest, quirev1.DeleteTopicResponse](TypeDeleteTopicRequest, Traits{Mutates: true}),
	row[quirev1.SplitTopicRequest, quirev1.SplitTopicResponse](TypeSplitTopicRequest, Traits{Mutates: true}),
	row[quirev1.MergeTopicRequest, quirev1.MergeTopicResponse](TypeMergeTopicRequest, Traits{Mutates: true}),
	row[quirev1.RestripeTopicRequest, quirev1.RestripeTopicResponse](TypeRestripeTopicRequest, Traits{
		Retry: RetryAlways, Mutates: true,
	}), // extra segments are harmless
	row[quirev1.CompactTopicRequest, quirev1.CompactTopicResponse](TypeCompactTopicRequest, Traits{Retry: RetryAlways}),

	// Queues.
	row[quirev1.ClaimRequest, quirev1.ClaimResponse](TypeClaimRequest, Traits{
		Class: Interruptible, Retry: RetryAlways, Cancels: true, Creates: true, Shards: AnyShard,
	}).refinedBy(refineClaim),
	row[quirev1.EndClaimsRequest, quirev1.EndClaimsResponse](TypeEndClaimsRequest, Traits{
		Class: Interruptible, Feature: feature.EndClaims, FeatureName: "ending claims", Retry: RetryAlways,
	}),
	row[quirev1.SettleRequest, quirev1.SettleResponse](TypeSettleRequest, Traits{
		Class: Interruptible, Retry: RetryBounded, Mutates: true, Shards: AnyShard,
	}).refinedBy(refineSettle),
	row[quirev1.DescribeQueueRequest, quirev1.DescribeQueueResponse](TypeDescribeQueueRequest, Traits{Class: Interruptible, Retry: RetryAlways}),
	row[quirev1.AlterQueueRequest, quirev1.AlterQueueResponse](TypeAlterQueueRequest, Traits{
		Class: Direct, Payload: true, Retry: RetryAlways, Mutates: true, Creates: true,
	}).refinedBy(refineAlterQueue),
	row[quirev1.ResetQueueRequest, quirev1.ResetQueueResponse](TypeResetQueueRequest, Traits{
		Class: Interruptible, Feature: feature.ReaderControl, Retry: RetryAlways, Mutates: true, Creates: true, Shards: AllShards,
	}).refinedBy(refineResetQueue),
	row[quirev1.PeekQueueRequest, quirev1.PeekQueueResponse](TypePeekQueueRequest, Traits{
		Class: Interruptible, Feature: feature.ReaderControl, Retry: RetryAlways, Paged: true,
	}).refinedBy(refinePeek),
	row[quirev1.ListDeadLettersRequest, quirev1.ListDeadLettersResponse](TypeListDeadLettersRequest, Traits{
		Class: Interruptible, Retry: RetryAlways, Paged: true,
	}).refinedBy(refineListDeadLetters),
	row[quirev1.SettleDeadLettersRequest, quirev1.SettleDeadLettersResponse](TypeSettleDeadLettersRequest, Traits{
		Class: Interruptible, Retry: RetryBounded, Mutates: true,
	}),
	row[quirev1.CountDeadReasonsRequest, quirev1.CountDeadReasonsResponse](TypeCountDeadReasonsRequest, Traits{
		Class: Interruptible, Feature: feature.ReaderControl, Retry: RetryAlways,
	}).refinedBy(refineCountReasons),
	row[quirev1.SettleDeadByReasonRequest, quirev1.SettleDeadByReasonResponse](TypeSettleDeadByReasonRequest, Traits{
		Class: Interruptible, Feature: feature.ReaderControl, Retry: RetryBounded, Mutates: true,
	}),
	row[quirev1.JobRequest, quirev1.JobResponse](TypeJobRequest, Traits{
		Class: Interruptible, Feature: feature.JobControl, FeatureName: "controlling single jobs", Retry: RetryAlways, Mutates: true,
	}),

	// Groups.
	row[quirev1.SyncGroupRequest, quirev1.SyncGroupResponse](TypeSyncGroupRequest, Traits{
		Class: Interruptible, Retry: RetryAlways, Cancels: true,
	}).refinedBy(refineSyncGroup),
	row[quirev1.DescribeGroupRequest, quirev1.DescribeGroupResponse](TypeDescribeGroupRequest, Traits{
		Class: Interruptible, Retry: RetryAlways,
	}).refinedBy(func(m *quirev1.DescribeGroupRequest, t Traits) Traits {
		if m.Kafka {
			t.Feature, t.FeatureName = feature.Partitions, "Kafka groups"
		}
		return t
	}),
	row[quirev1.ResetGroupRequest, quirev1.ResetGroupResponse](TypeResetGroupRequest, Traits{
		Class: Interruptible, Retry: RetryAlways, Mutates: true, Creates: true,
	}),
	row[quirev1.ResetKafkaGroupRequest, quirev1.ResetKafkaGroupResponse](TypeResetKafkaGroupRequest, Traits{
		Class: Interruptible, Feature: feature.KafkaReset, FeatureName: "resetting a Kafka group", Retry: RetryAlways, Mutates: true,
	}),

	// Groups and queues.
	row[quirev1.ReaderHistoryRequest, quirev1.ReaderHistoryResponse](TypeReaderHistoryRequest, Traits{
		Class: Interruptible, Feature: feature.ReaderHistory, FeatureName: "the history of groups and queues", Retry: RetryAlways,
	}),
	row[quirev1.ListReadersRequest, quirev1.ListReadersResponse](TypeListReadersRequest, Traits{Class: Interruptible, Retry: RetryAlways}),
	row[quirev1.ListReaderLagRequest, quirev1.ListReaderLagResponse](TypeListReaderLagRequest, Traits{
		Class: Interruptible, Feature: feature.ReaderControl, Retry: RetryAlways,
	}),
	row[quirev1.PauseRequest, quirev1.PauseResponse](TypePauseRequest, Traits{
		Class: Interruptible, Feature: feature.ReaderControl, Retry: RetryAlways, Mutates: true, Shards: AllShards,
	}),
	row[quirev1.PreviewResetRequest, quirev1.PreviewResetResponse](TypePreviewResetRequest, Traits{
		Class: Interruptible, Feature: feature.ReaderControl, Retry: RetryAlways,
	}),
	row[quirev1.DeleteReaderRequest, quirev1.DeleteReaderResponse](TypeDeleteReaderRequest, Traits{
		Class: Interruptible, Retry: RetryAlways, Mutates: true,
	}),
	row[quirev1.CommitRequest, quirev1.CommitResponse](TypeCommitRequest, Traits{
		Class: Direct, Payload: true, Feature: feature.Transactions, FeatureName: "transactions", Retry: RetryTransaction, Mutates: true,
	}).refinedBy(refineCommit),

	// The transactions of Kafka producers.
	row[quirev1.KafkaTransactionsRequest, quirev1.KafkaTransactionsResponse](TypeKafkaTransactionsRequest, Traits{
		Class: Interruptible, Feature: feature.KafkaTxns, FeatureName: "Kafka transactions", Retry: RetryAlways,
	}),
	row[quirev1.AbortKafkaTransactionRequest, quirev1.AbortKafkaTransactionResponse](TypeAbortKafkaTransactionRequest, Traits{
		Class: Interruptible, Feature: feature.KafkaTxns, FeatureName: "Kafka transactions", Mutates: true,
	}), // a retry could not tell its own abort from a commit

	// The cluster.
	row[quirev1.ClusterStatusRequest, quirev1.ClusterStatusResponse](TypeClusterStatusRequest, Traits{Retry: RetryAlways}).refinedBy(refineClusterStatus),
	row[quirev1.RemoveNodeRequest, quirev1.RemoveNodeResponse](TypeRemoveNodeRequest, Traits{
		Feature: feature.ClusterPlans, Retry: RetryAlways, Mutates: true,
	}),
	row[quirev1.PlanRequest, quirev1.PlanResponse](TypePlanRequest, Traits{Feature: feature.ClusterPlans, Retry: RetryAlways, Mutates: true}).refinedBy(refinePlan),
	row[quirev1.ListClientsRequest, quirev1.ListClientsResponse](TypeListClientsRequest, Traits{Feature: feature.Inspection, Retry: RetryAlways}),
	row[quirev1.CloseClientRequest, quirev1.CloseClientResponse](TypeCloseClientRequest, Traits{Feature: feature.Inspection}),
	row[quirev1.EraseRequest, quirev1.EraseResponse](TypeEraseRequest, Traits{
		Class: Interruptible, Feature: feature.Erasure, Retry: RetryAlways, LongPoll: true, Cancels: true,
	}),

	// Access.
	row[quirev1.AccessRequest, quirev1.AccessResponse](TypeAccessRequest, Traits{Feature: feature.AccessControl}).refinedBy(refineAccess),
	row[quirev1.AccessFileRequest, quirev1.AccessFileResponse](TypeAccessFileRequest, Traits{
		Class: Direct, Payload: true, Feature: feature.Inspection, Retry: RetryAlways,
	}).refinedBy(refineAccessFile),
	row[quirev1.WhoamiRequest, quirev1.WhoamiResponse](TypeWhoamiRequest, Traits{Feature: feature.Inspection, Retry: RetryAlways}),

	// Backups and the bucket.
	row[quirev1.BackupCatalogRequest, quirev1.BackupCatalogResponse](TypeBackupCatalogRequest, Traits{
		Feature: feature.Backups, Retry: RetryAlways,
	}).refinedBy(refineBackupCatalog),
	row[quirev1.BackupRecordsRequest, quirev1.BackupRecordsResponse](TypeBackupRecordsRequest, Traits{Feature: feature.Backups, Retry: RetryAlways}),
	row[quirev1.ReadOnlyRequest, quirev1.ReadOnlyResponse](TypeReadOnlyRequest, Traits{
		Class: Interruptible, Feature: feature.ReadOnly, FeatureName: "a read-only cluster", Retry: RetryAlways, Mutates: true,
	}),
	row[quirev1.CheckBucketRequest, quirev1.CheckBucketResponse](TypeCheckBucketRequest, Traits{Class: Interruptible, Feature: feature.Tiering}),
	row[quirev1.AdoptBucketRequest, quirev1.AdoptBucketResponse](TypeAdoptBucketRequest, Traits{Class: Interruptible, Feature: feature.Tiering}),
)

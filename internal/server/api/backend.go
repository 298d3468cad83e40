package api

import (
	"context"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kafkatxns"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/redisstreams"
	"github.com/quirelog/quire/internal/broker/roster"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/eventloop"
)

// Backend is the broker behind a Service, with one small interface for each subject. It trusts its caller: topic names must
// already be qualified with their tenant, and it checks no permissions and charges no quotas. NodeBackend returns that of a real
// broker. A test replaces or omits fields.
type Backend struct {
	State       StateBackend
	Roster      RosterBackend
	Routes      RouteBackend
	Kafka       KafkaBackend
	KafkaGroups KafkaGroupBackend
	KafkaTxns   *kafkatxns.Service
	Reader      ReadBackend
	Writer      WriteBackend
	Producers   ProducerBackend
	Keys        KeyBackend
	Coordinator CoordinatorBackend
	Tenants     TenantBackend
	Topics      TopicBackend
	Health      HealthBackend
	Nodes       NodesBackend
	Vnodes      VnodesBackend
	// Backups returns the backend for one session, which keeps state between the requests of a backup.
	Backups      func() BackupBackend
	Bucket       BucketBackend
	Site         SiteBackend
	RedisStreams redisstreams.Broker
}

// StateBackend reports whether the broker can serve requests, and what the cluster supports.
type StateBackend interface {
	Ready() error
	CheckInService() error
	Degraded() bool
	Level() feature.Level
	Now() ident.Timestamp
	WriteLoops() *eventloop.Loops
}

// RosterBackend lists the brokers that clients can use.
type RosterBackend interface {
	Brokers() (Brokers, <-chan struct{})
}

// RouteBackend knows which nodes serve which requests. Its methods do not block. It is nil on a single-node broker.
type RouteBackend interface {
	Self() ident.StoreID
	// Locate returns the nodes for a subject, or none if all nodes serve it equally well. ok is false if they are not known.
	Locate(s wire.Subject) (spans []RouteSpan, ok bool)
}

// KafkaBackend describes the nodes as Kafka clients see them.
type KafkaBackend interface {
	KafkaCluster(KafkaListener) *roster.KafkaCluster
}

// ReadBackend finds and reads topics.
type ReadBackend interface {
	// Topic returns the current metadata of a topic, which is immutable.
	Topic(name string) (*catalog.Topic, error)
	Lookup(name string) (*topics.Topic, error)
	// PartitionedName returns the name of a topic, and reports whether it exists and has partitions.
	PartitionedName(id ident.TopicID) (catalog.Name, bool)
	// AuditTopic returns the one internal topic that clients can read, creating it if necessary.
	AuditTopic(ctx context.Context) (*topics.Topic, error)
	Fetch(ctx context.Context, req FetchRequest) (Delivery, error)
	Subscribe(ctx context.Context, req SubscribeRequest) (Subscription, error)
}

// WriteBackend appends to topics.
type WriteBackend interface {
	Produce(req topics.ProduceRequest, done func(AppendResult, error))
	BatchWrites(f func())
}

// ProducerBackend opens and closes the sessions of idempotent producers.
type ProducerBackend interface {
	OpenProducer(topic, name string) (id batch.ProducerID, session uint64, err error)
	CloseProducer(topic string, id batch.ProducerID, session uint64) error
	InDoubt(id batch.ProducerID) bool
}

// KeyBackend reads and writes the keys of caches and counters.
type KeyBackend interface {
	WriteKey(w KeyWrite, done func(KeyResult, error))
	WriteKeys(batches ...*kv.WriteBatch)
	ReadKeys(b *kv.ReadBatch) (finished bool)
	CombineReads(f func())
	TryReadKey(q KeyRead) (KeyValue, bool)
	StartReadKey(q KeyRead, done func(KeyValue, error))
	ReadKey(ctx context.Context, q KeyRead) (KeyValue, error)
	ScanKeys(ctx context.Context, q KeyScan) (KeyPage, error)
	TryVersion(topic string, key []byte) (version string, ok bool)
}

// CoordinatorBackend serves groups, queues and transactions.
type CoordinatorBackend interface {
	Handle(ctx context.Context, t wire.Type, request wire.Message) (wire.Message, error)
	Begin(request wire.Message) *wire.PendingResponse
	ListReaderLag(ctx context.Context, m *quirev1.ListReaderLagRequest, visible func(topic string) bool) (*quirev1.ListReaderLagResponse, error)
}

// TenantBackend creates and lists the topics of tenants.
type TenantBackend interface {
	CreateTopic(ctx context.Context, name string, typ TopicType, settings map[string]string) (TopicInfo, error)
	CreateRestoredTopic(ctx context.Context, name string, typ TopicType, settings map[string]string, starts catalog.PartitionStarts) (TopicInfo, error)
	ListTopics(ctx context.Context, internal bool, after string, limit int) (list []TopicInfo, more bool, err error)
	ListTopicsOf(ctx context.Context, tenant string, from catalog.Name, limit int, shown func(catalog.Name) bool) ([]TopicInfo, bool, error)
}

// TopicBackend changes existing topics.
type TopicBackend interface {
	AlterTopic(ctx context.Context, name string, changes map[string]string) (TopicInfo, error)
	UpdateTopic(ctx context.Context, name string, changes func(Settings) (map[string]string, error)) (TopicInfo, error)
	DeleteTopic(ctx context.Context, name string) error
	SplitTopic(ctx context.Context, name string, key []byte) error
	MergeTopic(ctx context.Context, name string) error
	RestripeTopic(ctx context.Context, name string) error
	CompactTopic(ctx context.Context, name string) error
}

// HealthBackend reports on the cluster and its topics.
type HealthBackend interface {
	ClusterStatus(ctx context.Context) (ClusterStatus, error)
	DescribeTopic(ctx context.Context, name string) (TopicDescription, error)
	SyncCatalog(ctx context.Context)
	HadKafkaTxns(id ident.TopicID) bool
	UnfinishedKafkaTxns(ctx context.Context, fallback *catalog.Topic) ([]*quirev1.KafkaTransaction, error)
	MeasureKafkaTxns(ctx context.Context, list []*quirev1.KafkaTransaction)
	Shortages() (disk, keyMemory bool)
	Liveness(ctx context.Context) *quirev1.ClusterStatusResponse
}

// NodesBackend changes which nodes hold data.
type NodesBackend interface {
	RemoveNode(ctx context.Context, name string) error
	ForceRemoveNode(ctx context.Context, name string) error
	DrainNode(ctx context.Context, name string, drain bool) error
	Rebalance(ctx context.Context, begin bool) error
}

// VnodesBackend splits the shards of the catalog.
type VnodesBackend interface {
	GrowVnodes(ctx context.Context, to int) error
	SplitVnode(ctx context.Context, number int) error
}

// BackupBackend serves backups.
type BackupBackend interface {
	BackupCatalog(ctx context.Context, q *quirev1.BackupCatalogRequest) (*quirev1.BackupCatalogResponse, error)
	BackupRecords(ctx context.Context, q *quirev1.BackupRecordsRequest) (*quirev1.BackupRecordsResponse, error)
}

// BucketBackend maintains the cluster's bucket.
type BucketBackend interface {
	CheckBucket(ctx context.Context, q *quirev1.CheckBucketRequest) (*quirev1.CheckBucketResponse, error)
	AdoptBucket(ctx context.Context, q *quirev1.AdoptBucketRequest) (*quirev1.AdoptBucketResponse, error)
}

package api

import (
	"context"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/redisstreams"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/internal/server/authz"
)

// Backend is the broker behind a Service. It trusts its caller: topic names must already be qualified with
// their tenant, and it checks no permissions and charges no quotas. NodeBackend is the implementation; tests of
// the servers substitute their own.
type Backend interface {
	logBackend
	keyBackend
	coordinatorBackend
	adminBackend
	bucketBackend
	redisstreams.Broker
	WriteLoops() *eventloop.Loops
	Ready() error
	CheckInService() error
	RequireFeature(f feature.Feature, what string) error
	Brokers() (Brokers, <-chan struct{})
}

type logBackend interface {
	// Topic returns the current metadata of a topic, which is immutable.
	Topic(name string) (*catalog.Topic, error)
	Produce(req topics.ProduceRequest, done func(AppendResult, error))
	OpenProducer(topic, name string) (id batch.ProducerID, session uint64, err error)
	CloseProducer(topic string, id batch.ProducerID, session uint64) error
	Fetch(ctx context.Context, req FetchRequest) (Delivery, error)
	Subscribe(ctx context.Context, req SubscribeRequest) (Subscription, error)
	// AuditTopic returns the one internal topic that clients can read, creating it if necessary.
	AuditTopic(ctx context.Context) (*topics.Topic, error)
}

type keyBackend interface {
	WriteKey(w KeyWrite, done func(KeyResult, error))
	WriteKeys(batches ...*kv.WriteBatch)
	ReadKeys(b *kv.ReadBatch) (finished bool)
	CombineReads(f func())
	TryReadKey(q KeyRead) (KeyValue, bool)
	StartReadKey(q KeyRead, done func(KeyValue, error))
	ReadKey(ctx context.Context, q KeyRead) (KeyValue, error)
	ScanKeys(ctx context.Context, q KeyScan) (KeyPage, error)
}

type coordinatorBackend interface {
	Handle(ctx context.Context, t wire.Type, request wire.Message) (wire.Message, error)
	Begin(request wire.Message) *wire.PendingResponse
	ListReaderLag(ctx context.Context, m *quirev1.ListReaderLagRequest, visible func(topic string) bool) (*quirev1.ListReaderLagResponse, error)
}

type adminBackend interface {
	CreateTopic(ctx context.Context, name string, typ TopicType, settings map[string]string) (TopicInfo, error)
	CreateRestoredTopic(ctx context.Context, name string, typ TopicType, settings map[string]string) (TopicInfo, error)
	ListTopics(ctx context.Context, internal bool, after string, limit int) (list []TopicInfo, more bool, err error)
	ListTopicsOf(ctx context.Context, tenant string, from catalog.Name, limit int, shown func(catalog.Name) bool) ([]TopicInfo, bool, error)
	DescribeTopic(ctx context.Context, name string) (TopicDescription, error)
	AlterTopic(ctx context.Context, name string, changes map[string]string) (TopicInfo, error)
	DeleteTopic(ctx context.Context, name string) error
	SplitTopic(ctx context.Context, name string, key []byte) error
	MergeTopic(ctx context.Context, name string) error
	RestripeTopic(ctx context.Context, name string) error
	CompactTopic(ctx context.Context, name string) error

	ClusterStatus(ctx context.Context) (ClusterStatus, error)
	Shortages() (disk, keyMemory bool)
	Liveness(ctx context.Context) *quirev1.ClusterStatusResponse
	RemoveNode(ctx context.Context, name string) error
	ForceRemoveNode(ctx context.Context, name string) error
	DrainNode(ctx context.Context, name string, drain bool) error
	Rebalance(ctx context.Context, begin bool) error
	GrowVnodes(ctx context.Context, to int) error
	SplitVnode(ctx context.Context, number int) error

	BackupCatalog(ctx context.Context, q *quirev1.BackupCatalogRequest) (*quirev1.BackupCatalogResponse, error)
	BackupRecords(ctx context.Context, q *quirev1.BackupRecordsRequest) (*quirev1.BackupRecordsResponse, error)
}

// NodeBackend returns the Backend of a node.
func NodeBackend(b *node.Broker) Backend {
	return &nodeBackend{b, nodeParts{b.Topics, b.Topics.Sessions(), b.Keys}, b.Coordinator}
}

// nodeParts adds the methods of the topic manager and the key-value store to nodeBackend. Wrapping them in a
// struct embeds them one level deeper than node.Broker, whose methods therefore win when names collide.
type nodeParts struct {
	*topics.Manager
	*topics.Sessions
	*kv.Store
}

type nodeBackend struct {
	*node.Broker
	nodeParts
	coordinatorBackend
}

func (n *nodeBackend) Topic(name string) (*catalog.Topic, error) {
	t, err := n.Topics.Lookup(name)
	if err != nil {
		return nil, err
	}
	return t.Info(), nil
}

func (n *nodeBackend) Subscribe(ctx context.Context, req SubscribeRequest) (Subscription, error) {
	return asSubscription(n.Broker.Subscribe(ctx, req))
}

func (n *nodeBackend) AuditTopic(ctx context.Context) (*topics.Topic, error) {
	return authz.OpenAuditTopic(ctx, n.Broker)
}

// asSubscription avoids a non-nil interface that holds a nil pointer.
func asSubscription(s *logreader.Subscription, err error) (Subscription, error) {
	if err != nil {
		return nil, err
	}
	return s, nil
}

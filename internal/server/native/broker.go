package native

import (
	"context"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
)

// Broker is the interface that the server needs from a broker. An error that is not a *status.Error is reported
// to the client as an internal error.
type Broker interface {
	Topics
	Coordinator
	// Produce submits a batch without blocking, and takes ownership of it. done is called exactly once, from
	// any goroutine, and must return quickly.
	Produce(req topics.ProduceRequest, done func(leader.Result, error))
	// WriteKey submits a key write without blocking, like Produce.
	WriteKey(w leader.KeyWrite, done func(kv.KeyResult, error))
	// Lead calls f once, which must call Produce or WriteKey. It may then run the group commit on the calling
	// goroutine, and block until the write is on disk.
	Lead(f func())
	// BatchWrites is like Lead on a single node. In a cluster it only calls f.
	BatchWrites(f func())
	// TryReadKey serves a read if it can do so without blocking, and otherwise returns false.
	TryReadKey(q kv.KeyRead) (kv.KeyValue, bool)
	ReadKey(ctx context.Context, q kv.KeyRead) (kv.KeyValue, error)
	// Fetch waits up to req.Wait for the first record. The delivery's bytes are shared and must not be
	// modified.
	Fetch(ctx context.Context, req logreader.FetchRequest) (logreader.Delivery, error)
	// Subscribe starts a subscription, which the caller must close.
	Subscribe(ctx context.Context, req logreader.SubscribeRequest) (Subscription, error)
	// Brokers returns the client addresses of the cluster's brokers, and a channel that is closed when they
	// change. The channel is nil if they never change.
	Brokers() (node.Brokers, <-chan struct{})
}

// Coordinator is the part of Broker that serves groups and queues. The response to a request of type t has type
// t+1.
type Coordinator interface {
	Handle(ctx context.Context, t wire.Type, request wire.Message) (wire.Message, error)
	// Begin starts a request without blocking. It returns nil if the request must take the blocking path
	// instead.
	Begin(request wire.Message) *wire.PendingResponse
}

// Topics is the part of Broker that serves scans, producer sessions, and topic and cluster administration.
type Topics interface {
	CreateTopic(
		ctx context.Context, name string, typ catalog.TopicType, settings map[string]string,
	) (topics.TopicInfo, error)
	ListTopics(
		ctx context.Context, internal bool, after string, limit int,
	) (topics []topics.TopicInfo, more bool, err error)
	DescribeTopic(ctx context.Context, name string) (topics.TopicDescription, error)
	AlterTopic(ctx context.Context, name string, changes map[string]string) (topics.TopicInfo, error)
	DeleteTopic(ctx context.Context, name string) error
	SplitTopic(ctx context.Context, name string, key []byte) error
	MergeTopic(ctx context.Context, name string) error
	RestripeTopic(ctx context.Context, name string) error
	CompactTopic(ctx context.Context, name string) error
	ScanKeys(ctx context.Context, q kv.KeyScan) (kv.KeyPage, error)
	OpenProducer(topic, name string) (id batch.ProducerID, session uint64, err error)
	// CloseProducer discards a producer's deduplication state. It does not block.
	CloseProducer(topic string, id batch.ProducerID, session uint64) error
	ClusterStatus(ctx context.Context) (node.ClusterStatus, error)
	RemoveNode(ctx context.Context, name string) error
	ForceRemoveNode(ctx context.Context, name string) error
	DrainNode(ctx context.Context, name string, drain bool) error
	Rebalance(ctx context.Context, begin bool) error
	GrowVnodes(ctx context.Context, to int) error
	SplitVnode(ctx context.Context, number int) error
	// Access manages identities, roles, tenants and quotas.
	Access(ctx context.Context, q *quirev1.AccessRequest) (*quirev1.AccessResponse, error)
	Backups
}

// Subscription is a stream of deliveries with credit-based flow control.
type Subscription interface {
	// Grant adds credit and never blocks.
	Grant(records, bytes uint64)
	// Next blocks until there are both records and credit. It must not be called concurrently.
	Next(ctx context.Context) (logreader.Delivery, error)
	Close()
}

package native

import (
	"context"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/keys"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/node"
	"github.com/quirelog/quire/internal/stream"
	"github.com/quirelog/quire/internal/topics"
	"github.com/quirelog/quire/internal/wire"
	"github.com/quirelog/quire/internal/wire/quirev1"
)

// Broker is what this front asks of a broker. Errors with a code are
// *status.Error; others are told as internal.
type Broker interface {
	Topics
	Coordinator
	// Produce never blocks. The batch of req belongs to the broker. done is
	// called exactly once, from any goroutine, and is quick.
	Produce(req topics.ProduceRequest, done func(leader.Result, error))
	// WriteKey never blocks, as Produce does.
	WriteKey(w leader.KeyWrite, done func(keys.KeyResult, error))
	// Lead calls f once, which calls Produce or WriteKey, and may hold the caller until the
	// disk has what that wrote.
	Lead(f func())
	// LeadAlone is Lead on a single node. In a cluster it only calls f.
	LeadAlone(f func())
	// ReadKeyNow answers what needs no wait, and says false otherwise.
	ReadKeyNow(q keys.KeyRead) (keys.KeyValue, bool)
	ReadKey(ctx context.Context, q keys.KeyRead) (keys.KeyValue, error)
	// Fetch waits up to req.Wait for a first record. The bytes of the delivery
	// are shared and are not changed.
	Fetch(ctx context.Context, req stream.FetchRequest) (stream.Delivery, error)
	// Subscribe is closed by the front.
	Subscribe(ctx context.Context, req stream.SubscribeRequest) (Subscription, error)
	// Brokers says where clients reach the brokers of the cluster. The channel is
	// closed when that has changed; nil is never.
	Brokers() (node.Brokers, <-chan struct{})
}

// Coordinator is the part of Broker that is about groups and queues. A request is answered by the message
// of the next type.
type Coordinator interface {
	Ask(ctx context.Context, t wire.Type, request wire.Message) (wire.Message, error)
	// Begin waits for nothing. Nil says that the request is for Ask.
	Begin(request wire.Message) *wire.Begun
}

// Topics is the part of Broker that is about topics.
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
	ScanKeys(ctx context.Context, q keys.KeyScan) (keys.KeyPage, error)
	OpenProducer(topic, name string) (id batch.ProducerID, session uint64, err error)
	// CloseProducer waits for nothing.
	CloseProducer(topic string, id batch.ProducerID, session uint64) error
	ClusterStatus(ctx context.Context) (node.ClusterStatus, error)
	RemoveNode(ctx context.Context, name string) error
	RemoveNodeAndLose(ctx context.Context, name string) error
	DrainNode(ctx context.Context, name string, drain bool) error
	Rebalance(ctx context.Context, begin bool) error
	GrowVnodes(ctx context.Context, to int) error
	SplitVnode(ctx context.Context, number int) error
	// Access is about who may do what.
	Access(ctx context.Context, q *quirev1.AccessRequest) (*quirev1.AccessResponse, error)
	Backups
}

// Subscription is a topic that is pushed.
type Subscription interface {
	// Grant adds credit and never blocks.
	Grant(records, bytes uint64)
	// Next waits for records and credit. It is called by one goroutine.
	Next(ctx context.Context) (stream.Delivery, error)
	Close()
}

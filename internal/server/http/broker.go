package httpfront

import (
	"context"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
)

// Broker is the subset of [node.Broker] that the server uses. Errors with a code are of type *status.Error.
type Broker interface {
	// Ready returns nil if the broker is serving, and otherwise the reason why it is not.
	Ready() error
	// RequireFeatureLevel returns an error if the cluster has not reached a feature level. what names the
	// feature in the error.
	RequireFeatureLevel(level int, what string) error
	records
	administration
}

// records is the part of Broker that reads and writes records and keys.
type records interface {
	// Lookup returns the named topic. A handler may need its type and settings before reading the body.
	Lookup(name string) (*topics.Topic, error)
	// Produce appends a batch without blocking, and takes ownership of it. done is called exactly once, from
	// any goroutine, and must return quickly.
	Produce(req topics.ProduceRequest, done func(leader.Result, error))
	// Fetch reads records, waiting up to req.Wait for the first. The returned bytes are shared and must not be
	// modified.
	Fetch(ctx context.Context, req logreader.FetchRequest) (logreader.Delivery, error)
	// Subscribe starts a subscription, which the caller must close.
	Subscribe(ctx context.Context, req logreader.SubscribeRequest) (*logreader.Subscription, error)
	// WriteKey writes one key without blocking, and calls done as Produce does.
	WriteKey(w leader.KeyWrite, done func(kv.KeyResult, error))
	ReadKey(ctx context.Context, q kv.KeyRead) (kv.KeyValue, error)
	ScanKeys(ctx context.Context, q kv.KeyScan) (kv.KeyPage, error)
}

// administration is the part of Broker that manages topics and nodes.
type administration interface {
	CreateTopic(ctx context.Context, name string, typ catalog.TopicType, settings map[string]string) (topics.TopicInfo, error)
	ListTopics(ctx context.Context, internal bool, after string, limit int) (list []topics.TopicInfo, more bool, err error)
	DescribeTopic(ctx context.Context, name string) (topics.TopicDescription, error)
	AlterTopic(ctx context.Context, name string, changes map[string]string) (topics.TopicInfo, error)
	DeleteTopic(ctx context.Context, name string) error
	SplitTopic(ctx context.Context, name string, key []byte) error
	MergeTopic(ctx context.Context, name string) error
	RestripeTopic(ctx context.Context, name string) error
	CompactTopic(ctx context.Context, name string) error
	ClusterStatus(ctx context.Context) (node.ClusterStatus, error)
	RemoveNode(ctx context.Context, name string) error
	DrainNode(ctx context.Context, name string, drain bool) error
	Rebalance(ctx context.Context, begin bool) error
	GrowVnodes(ctx context.Context, to int) error
	SplitVnode(ctx context.Context, number int) error
}

// Coordinator serves requests for consumer groups and queues. It answers a request of wire type t with the
// matching response message.
type Coordinator interface {
	Handle(ctx context.Context, t wire.Type, request wire.Message) (wire.Message, error)
}

package httpfront

import (
	"context"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/keys"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/node"
	"github.com/quirelog/quire/internal/stream"
	"github.com/quirelog/quire/internal/topics"
	"github.com/quirelog/quire/internal/wire"
)

// Broker is what this server asks of a broker, a [node.Broker]. Errors with a code are *status.Error.
type Broker interface {
	// Ready is nil when the broker serves, and else says why it does not.
	Ready() error
	// Needs refuses what nodes of an older version do not know.
	Needs(level int, what string) error
	records
	administration
}

// records are those of topics, and the keys that are made of them.
type records interface {
	// Lookup finds a topic, whose type and settings a request may need before its body is read.
	Lookup(name string) (*topics.Topic, error)
	// Produce never blocks. The batch of req belongs to the broker. done is called exactly once, from any
	// goroutine, and is quick.
	Produce(req topics.ProduceRequest, done func(leader.Result, error))
	// Fetch waits up to req.Wait for a first record. The bytes of the delivery are shared and are not changed.
	Fetch(ctx context.Context, req stream.FetchRequest) (stream.Delivery, error)
	// Subscribe is closed by this server.
	Subscribe(ctx context.Context, req stream.SubscribeRequest) (*stream.Subscription, error)
	// WriteKey never blocks, as Produce does.
	WriteKey(w leader.KeyWrite, done func(keys.KeyResult, error))
	ReadKey(ctx context.Context, q keys.KeyRead) (keys.KeyValue, error)
	ScanKeys(ctx context.Context, q keys.KeyScan) (keys.KeyPage, error)
}

// administration is about topics and nodes.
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

// Coordinator answers what is about groups and queues, each request by the message of the next type.
type Coordinator interface {
	Ask(ctx context.Context, t wire.Type, request wire.Message) (wire.Message, error)
}

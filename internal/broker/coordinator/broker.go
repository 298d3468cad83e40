package coordinator

import (
	"context"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// Broker is the subset of [node.Broker] that a coordinator uses. Tests implement it to simulate a cluster.
type Broker interface {
	Log() *slog.Logger
	Registry() prometheus.Registerer
	Now() ident.Timestamp
	Level() feature.Level
	health
	peers
	nodes
	sources
	cursorResolver
	records
	remover
	transactor
}

// health tells whether the broker should fail requests early, so that clients try another one.
type health interface {
	Degraded() bool
	CancelIfDegraded(context.Context) (context.Context, context.CancelFunc)
	CheckInService() error
}

// peers provides access to other brokers and to the shared state stores.
type peers interface {
	SetCoordinator(node.CoordinatorHooks)
	Forward(ctx context.Context, to ident.StoreID, part rq.Part, t wire.Type, request wire.Message) (wire.Message, error)
	StateStore(ctx context.Context, name string) (*statestore.Store, error)
	HasStateStore(name string) bool
	KnowsStateStore(name string) bool
}

// nodes provides the cluster information needed to shard a busy queue, and to spread groups, queues and shards over
// the brokers.
type nodes interface {
	BusyQueueRate() int
	NodeCount() int
	NodeName() string
	PlanMove(stores []string, which int) func(context.Context)
	ProtectStateStores(ctx context.Context, topics []ident.TopicID)
}

// sources looks up and manages the topics that groups and queues read.
type sources interface {
	TopicID(name string) (ident.TopicID, error)
	TopicName(id ident.TopicID) (name string, ok bool)
	QueueTopic(name string) (ident.TopicID, error)
	KeyedTopic(name string) (keyed, compacted bool, err error)
	Ranges(topic string) (int, error)
	KeyRangeOf(topic string, id ident.RangeID) (keyspace.KeyRange, bool)
	MergeTopic(ctx context.Context, topic string) error
	Deletions() uint64
	Deleted(topic ident.TopicID) bool
}

// cursorResolver resolves cursors and measures their lag.
type cursorResolver interface {
	Resolve(ctx context.Context, topic string, s logreader.Start) (cursors.Cursor, error)
	Normalize(topic string, c cursors.Cursor) (cursors.Cursor, error)
	Lag(ctx context.Context, topic string, c cursors.Cursor) (logreader.Lag, error)
	Behind(ctx context.Context, topic ident.TopicID, readers []cursors.Cursor) (name string, records []uint64, err error)
}

// records reads and appends a topic's records.
type records interface {
	Fetch(ctx context.Context, req logreader.FetchRequest) (logreader.Delivery, error)
	RecordsAt(ctx context.Context, topic string, places []keyindex.Place, f func(i int, h *batch.Header, v *batch.View)) error
	// TrimFilter returns nil, or a function that reports whether an operator has removed a record.
	TrimFilter(topic string) func(keyindex.Place) bool
	Produce(req topics.ProduceRequest, done func(leader.Result, error))
}

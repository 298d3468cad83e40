package coordinator

import (
	"context"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/ledger"
	"github.com/quirelog/quire/internal/lineage"
	"github.com/quirelog/quire/internal/node"
	"github.com/quirelog/quire/internal/reading/keytable"
	rq "github.com/quirelog/quire/internal/reading/queue"
	"github.com/quirelog/quire/internal/stream"
	"github.com/quirelog/quire/internal/topics"
	"github.com/quirelog/quire/internal/wire"
)

// Broker is the subset of [node.Broker] that a coordinator uses. Tests implement it to simulate a cluster.
type Broker interface {
	Log() *slog.Logger
	Registry() prometheus.Registerer
	Now() ident.Timestamp
	Level() int
	peers
	nodes
	sources
	cursors
	records
}

// peers provides access to other brokers and to the shared state stores.
type peers interface {
	SetCoordinator(node.CoordinatorHooks)
	Forward(ctx context.Context, to ident.StoreID, part rq.Part, t wire.Type, request wire.Message) (wire.Message, error)
	Ledger(ctx context.Context, name string) (*ledger.Ledger, error)
	HasLedger(name string) bool
}

// nodes provides the cluster information needed to shard a busy queue and place its parts.
type nodes interface {
	BusyQueueRate() int
	NodeCount() int
	NodeName() string
	PlanMove(ledgers []string, which int) func(context.Context)
}

// sources looks up and manages the topics that groups and queues read.
type sources interface {
	TopicID(name string) (ident.TopicID, error)
	QueueTopic(name string) (ident.TopicID, error)
	Ranges(topic string) (int, error)
	MergeTopic(ctx context.Context, topic string) error
	Deletions() uint64
	Deleted(topic ident.TopicID) bool
}

// cursors resolves cursors and measures their lag.
type cursors interface {
	Resolve(ctx context.Context, topic string, s stream.Start) (lineage.Cursor, error)
	Normalize(topic string, c lineage.Cursor) (lineage.Cursor, error)
	Lag(ctx context.Context, topic string, c lineage.Cursor) (stream.Lag, error)
	Behind(ctx context.Context, topic ident.TopicID, readers []lineage.Cursor) (name string, records []uint64, err error)
}

// records reads and appends a topic's records.
type records interface {
	Fetch(ctx context.Context, req stream.FetchRequest) (stream.Delivery, error)
	RecordsAt(ctx context.Context, topic string, places []keytable.Place, f func(i int, h *batch.Header, v *batch.View)) error
	Produce(req topics.ProduceRequest, done func(leader.Result, error))
}

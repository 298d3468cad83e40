package coordinator

import (
	"context"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/backlog"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/coordinator/groups"
	"github.com/quirelog/quire/internal/broker/coordinator/kafkagroups"
	"github.com/quirelog/quire/internal/broker/coordinator/queues"
	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/broker/coordinator/txn"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/planner"
)

// Broker is what a coordinator needs from its broker: the union of the interfaces of its parts. Tests implement it to
// simulate a cluster.
type Broker interface {
	Log() *slog.Logger
	Registry() prometheus.Registerer
	directory.Broker
	session.Broker
	txn.Broker
	backlog.Broker
	groups.Broker
	queues.Broker
	kafkagroups.Broker
	health
	placer
	// CountAppended counts the records of a topic in consecutive intervals of append time.
	CountAppended(ctx context.Context, topic string, from, length ident.Timestamp, intervals int) ([]uint64, error)
	// Deletions returns how many topics have been deleted.
	Deletions() uint64
	// EndRemoteClaims calls EndLocalClaims on the other brokers, as far as they can be reached.
	EndRemoteClaims(context.Context, *quirev1.EndClaimsRequest)
}

// health tells whether the broker should fail requests early, so that clients try another one.
type health interface {
	Degraded() bool
	CancelIfDegraded(context.Context) (context.Context, context.CancelFunc)
	CheckInService() error
}

// placer moves the state stores between brokers, and sets their replication.
type placer interface {
	// PlanStoreMoves returns the moves that planner.PlaceStateStores wants for the stores that this broker leads.
	PlanStoreMoves() []planner.StoreMove
	TransferStore(context.Context, planner.StoreMove)
	PartitionedTopics() []ident.TopicID
	ProtectStateStores(ctx context.Context, topics []ident.TopicID)
}

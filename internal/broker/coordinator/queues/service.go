package queues

import (
	"context"
	"sync"
	"time"
	"weak"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/backlog"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/broker/coordinator/txn"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// Broker is the part of a broker that queues need.
type Broker interface {
	Cluster
	Stores
	Topics
	Log
}

// Cluster describes the cluster, for feature levels and for sharding.
type Cluster interface {
	Now() ident.Timestamp
	Level() feature.Level
	BusyQueueRate() int
	NodeCount() int
	NodeName() string
}

// Stores opens the stores of dead letters and of delayed records.
type Stores interface {
	StateStore(ctx context.Context, name string) (*statestore.Store, error)
	HasStateStore(name string) bool
	KnowsStateStore(name string) bool
	SyncCatalog(ctx context.Context) error
}

// Topics looks up a queue's topic in the catalog.
type Topics interface {
	TopicName(id ident.TopicID) (name string, ok bool)
	KeyedTopic(name string) (keyed, compacted bool, err error)
	// TopicInfo returns nil if the local catalog does not have the topic.
	TopicInfo(id ident.TopicID) *catalog.Topic
	Removals(topic string) logreader.Removals
	// TrimFilter returns nil, or a function that reports whether an operator has removed a record.
	TrimFilter(topic string) func(keyindex.Place) bool
}

// Log reads and appends a topic's records.
type Log interface {
	Resolve(ctx context.Context, topic string, s logreader.Start) (cursors.Cursor, error)
	Lag(ctx context.Context, topic string, c cursors.Cursor) (logreader.Lag, error)
	Fetch(ctx context.Context, req logreader.FetchRequest) (logreader.Delivery, error)
	RecordsAt(ctx context.Context, topic string, places []keyindex.Place, f func(i int, h *batch.Header, v *batch.View)) error
	AppendTime(ctx context.Context, topic string, p keyindex.Place) (ident.Timestamp, error)
	SourceOf(topic string, p keyindex.Place) logreader.Source
	RecordByID(ctx context.Context, topic, id string, f func(*batch.Header, *batch.View)) error
	Produce(req topics.ProduceRequest, done func(leader.Result, error))
}

// Config configures a Service. See coordinator.Config for the limits.
type Config struct {
	ReadAheadBytes     int64
	MaxLine, MaxStored int
	MaxSortedLetters   int
	RestAfter, BusyFor time.Duration
	// Retry sends a request to its coordinator after Begin has failed to serve it here.
	Retry func(ctx context.Context, t wire.Type, m wire.Message) (wire.Message, error)
}

// Service creates the sessions of queues, routes requests to their shards, and reads their stored states. It is safe for
// concurrent use.
type Service struct {
	env      *coord.Env
	b        Broker
	dir      *directory.Directory
	sessions *session.Table
	relays   *txn.Relays
	backlog  *backlog.Meter
	cfg      Config
	ahead    prefetchBudget
	pages    pageCache
	workers  workerClaims
	searches letterSearches
	// largeMerges is a semaphore with maxLargeMerges slots.
	largeMerges requestLock
	*metrics

	mu     sync.Mutex
	routes map[string]*Route
	// removing counts the deletions in progress, by the key of the queue.
	removing map[string]int
	// lastErased is the last result of erasedKeysOf.
	lastErased weak.Pointer[erasedKeys]
}

// NewService returns a Service, which the caller must register with sessions.
func NewService(
	env *coord.Env, b Broker, dir *directory.Directory, sessions *session.Table, relays *txn.Relays, meter *backlog.Meter, cfg Config,
) *Service {
	svc := &Service{env: env, b: b, dir: dir, sessions: sessions, relays: relays, backlog: meter, cfg: cfg, routes: map[string]*Route{}}
	svc.removing, svc.workers.waits = map[string]int{}, map[workerKey]map[*ClaimWait]struct{}{}
	svc.ahead.limit, svc.ahead.perQueue = cfg.ReadAheadBytes, cfg.ReadAheadBytes/8
	svc.pages.memory, svc.largeMerges = &svc.ahead, make(requestLock, maxLargeMerges)
	svc.metrics = newMetrics(svc)
	return svc
}

// ReadAheadBytes returns the memory that is counted against Config.ReadAheadBytes.
func (svc *Service) ReadAheadBytes() int64 { return svc.ahead.used.Load() }

// CheckClaim returns an error if m is invalid.
func CheckClaim(m *quirev1.ClaimRequest) error {
	_, err := parseClaim(m)
	return err
}

// CheckSettings returns an error if a value is invalid.
func CheckSettings(values map[string]string) error {
	_, err := applySettings(rq.Settings{}, values)
	return err
}

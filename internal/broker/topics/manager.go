// Package topics runs the topics of one broker. It connects the packages that make the decisions (leader,
// logreader and planner) to the disk, the catalog and the other brokers.
//
// A [Manager] holds one [Topic] per topic in the catalog. A Topic holds an immutable snapshot of its catalog
// entry, and one [Range] per range that accepts appends. Every broker has these objects, whether or not it
// leads or replicates the range.
//
// Manager, Topic and Range route appends and give access to their parts. Each other job has a type that owns its state:
//
//   - Per broker: [Admin], [Sessions], [Effects], [LeaderCensus], proximity, peerServer, cutHolds, and one type for each background loop
//     (scheduler, retryTimer, placer, catalogWatcher and diskGuard, and packages deleter and savedcommits).
//   - Per topic: retention, segmentAges and topicReads.
//   - Per range: highWatermark, leaderWatcher, followerIndex, rangeMemory, rangeMaintenance, rangePlacement,
//     rangeCompaction, rangeErasure, rangeView and rangeResolver.
//
// # Driving a leader
//
// Each Range has a state machine from package leader, which does no I/O and starts no goroutines. Every
// interaction with it has the same three steps:
//
//   - Lock the range. The first lock attaches the state machine to the local replica.
//   - Deliver an event, such as an append, a timer or the result of a background job.
//   - Unlock the range, which carries out whatever the event made necessary.
//
// On unlock, the replica issues its pending disk writes and messages and then calls primary.Release. Release
// starts the work that the state machine requested (recovery, forwarding to a remote leader, retries) and
// publishes the new high watermark. Work that can block runs in a goroutine, which locks the range again to
// report its result. The callbacks of completed appends run after the mutex has been released, and readers are
// woken then too.
//
// # Lock order
//
// The range lock is the mutex of the local replica. It protects the replication state, the leader state machine
// and the non-atomic fields of Range and of those of its parts that have no mutex. Topic.refreshMu and followerIndex.mu are
// acquired before a range lock. Manager.mu, highWatermark.mu, segmentAges.mu, LeaderCensus.mu and the catalog's lock are acquired
// after it.
//
// Code that holds a range lock must therefore not call [Topic.Refresh], and uses refreshLater instead. Splits
// and merges lock their ranges one at a time, never two at once.
//
// # Splits and merges
//
// A split or merge freezes its ranges, commits one catalog command that seals them and opens their children,
// and moves the queued appends to the children. See Topic.splitOrMerge for the steps.
package topics

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/cut"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/metrics"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/broker/topics/deleter"
	"github.com/quirelog/quire/internal/broker/topics/savedcommits"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/replication/replica"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// Config holds the dependencies and limits of a Manager. It has no defaults.
type Config struct {
	// Context is canceled when the broker closes. Go runs f in a goroutine that the broker waits for, or returns false if it is
	// closed.
	Context context.Context
	Go      func(f func()) bool

	Owner   catalog.Owner
	Store   *storage.Store
	Members *membership.Members
	Clock   *membership.Clock
	Log     *slog.Logger
	Metrics *metrics.Metrics
	// RetentionHolds reports which records retention should keep for groups and queues.
	RetentionHolds RetentionHoldFunc
	// Values supplies the current values that key operations read.
	Values ValueStore
	// RangeRetired, if not nil, is called when Range.Retired has become true. It may be called under the range's lock,
	// and must not block.
	RangeRetired func(*Range)
	// Rescue, if not nil, is called before compaction trims a segment.
	Rescue RescueFunc
	// StateTopics names the internal topics with the state of groups, queues and Kafka transactions.
	StateTopics []string
	// Deduplication is the memory for the producers and message IDs of all ranges.
	Deduplication *membudget.Pool

	// MaxTopics and the following limits have the same meaning as the fields of the same names in node.Config.
	MaxTopics           int
	WaitingBytes        int64
	SnapshotBytes       int64
	Reads               logreader.CacheConfig
	KeyIndexBytes       int64
	CompactRate         int64
	MaintenanceInterval time.Duration
	CreatorLeads        bool
}

// RetentionHoldFunc returns the records that the groups and queues of a topic have yet to process: everything
// after any of the returned cursors, and the individual records at the returned locations.
type RetentionHoldFunc func(ctx context.Context, topic ident.TopicID) (behind []cursors.Cursor, open []keyindex.Place, err error)

// Manager owns the topics of a broker, their shared resources and their background loops. It is safe for
// concurrent use.
type Manager struct {
	cfg     Config
	owner   catalog.Owner
	store   *storage.Store
	members *membership.Members
	clock   *membership.Clock
	log     *slog.Logger
	metrics *metrics.Metrics
	control *controlplane.Control
	// cluster is nil on a single-node broker.
	cluster *membership.Cluster
	rpc     *rpc.Endpoint
	// replicas holds this store's replica of each range.
	replicas *replica.Host

	// queueBudget limits the total size of the appends that are queued waiting for an open segment.
	queueBudget *leader.Budget
	// keyMemory is the memory of all key indexes.
	keyMemory *membudget.KeyShare

	mu     sync.RWMutex
	topics map[ident.TopicID]*Topic
	// names maps topic names, as spelled in requests, to topics. It avoids parsing the name for each request.
	names map[string]*Topic

	// cuts takes consistent cuts, and cutHolds holds this broker's appends for them.
	cuts     *cut.Taker
	cutHolds *cutHolds
	// maps caches, for logs with a key index, the per-segment filters that tell which batches may contain a
	// key.
	maps *logreader.Cache

	// used holds the topics with new requests, for the balancer.
	used         topicSet
	writeReports writeReports
	sessions     Sessions
	proximity    proximity
	census       LeaderCensus
	txns         brokerTxns
	// compactionSem allows one compaction job at a time on this broker.
	compactionSem *semaphore.Weighted
	pace          compactionPace

	// These parts each run one background loop.
	scheduler scheduler
	retries   retryTimer
	placer    placer
	changes   catalogWatcher
	// retired wakes the segment deleter.
	retired chan struct{}
	ctx     context.Context
}

// New returns a Manager. Call SetControlPlane and then Serve to start it.
func New(cfg Config) *Manager {
	b := &Manager{
		ctx: cfg.Context,
		cfg: cfg, owner: cfg.Owner, store: cfg.Store, members: cfg.Members, clock: cfg.Clock, log: cfg.Log, metrics: cfg.Metrics,
		queueBudget: leader.NewBudget(cfg.WaitingBytes), maps: logreader.NewCache(cfg.Reads),
		topics: map[ident.TopicID]*Topic{}, names: map[string]*Topic{}, retired: make(chan struct{}, 1),
		keyMemory:     membudget.NewKeyShare(cfg.KeyIndexBytes),
		compactionSem: semaphore.NewWeighted(1),
		pace:          compactionPace{fixed: cfg.CompactRate},
		used:          topicSet{flag: func(t *Topic) *atomic.Bool { return &t.used }},
	}
	b.writeReports.b, b.sessions.b = b, b
	b.scheduler = scheduler{b: b, due: topicSet{flag: func(t *Topic) *atomic.Bool { return &t.needsMaintenance }}}
	b.census = LeaderCensus{b: b, counts: planner.Census{}, rebalance: make(chan struct{}, 1)}
	b.proximity = proximity{b: b, slowUntil: map[ident.StoreID]time.Time{}}
	b.retries = retryTimer{b: b, waiting: newRangeSet()}
	b.placer = placer{b: b, misplaced: newRangeSet()}
	b.changes = catalogWatcher{b: b, topics: map[ident.TopicID]struct{}{}, wake: make(chan struct{}, 1)}
	b.cuts, b.cutHolds = cut.NewTaker(cutCluster{host{b}}), newCutHolds(b)
	b.rpc = rpc.New(rpc.Config{Context: b.ctx, Go: b.Spawn, MapError: peerError})
	peerServer{b}.register()
	b.members.ReportKeyMemory(b.keyMemory.NearlyFull)
	return b
}

// Catalog returns the interface through which the local replicas use the control plane.
func (b *Manager) Catalog() replica.Catalog { return catalogAdapter{b} }

// SetControlPlane sets the control plane. It must be called before any method that uses the catalog.
func (b *Manager) SetControlPlane(c *controlplane.Control) { b.control = c }

// Serve loads the topics from the catalog, starts the background loops, and returns the number of topics.
func (b *Manager) Serve(replicas *replica.Host, cluster *membership.Cluster) int {
	b.replicas, b.cluster = replicas, cluster
	b.control.View(func(s *catalog.Catalog) {
		for _, t := range s.Topics() {
			b.topics[t.ID] = newTopic(b, t)
		}
	})
	topics := len(b.topics) // count the topics before the background loops can change the map
	b.metrics.RegisterGauges(b.store, func() int {
		b.mu.RLock()
		defer b.mu.RUnlock()
		return len(b.topics)
	})
	b.startLoops()
	return topics
}

func (b *Manager) startLoops() {
	segments := deleter.New(deleter.Config{
		Store: b.store, Catalog: b.control, Replicas: b.replicas, Log: b.log, SingleNode: b.cluster == nil, Retired: b.retired,
	})
	loops := []func(){
		b.scheduler.run, b.retries.run, b.placer.run, b.changes.run, diskGuard{b}.run,
		b.members.AfterCatchUp(b.ctx, func() { segments.Run(b.ctx) }), func() { b.releaseLoop(segments) },
	}
	if b.cluster != nil {
		saver := savedcommits.Saver{Store: b.store, Members: b.members, Replicas: b.replicas, Rounds: b.metrics.Rounds, Log: b.log}
		loops = append(loops, func() { saver.Run(b.ctx) })
	}
	for _, loop := range loops {
		b.cfg.Go(loop)
	}
}

// Stream returns the reader of a topic's log, or nil if the topic is deleted or not yet known to this broker.
func (b *Manager) Stream(id ident.TopicID) *logreader.Log {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if t := b.topics[id]; t != nil {
		return t.log
	}
	return nil
}

// Context returns a context that is canceled when the broker is closed.
func (b *Manager) Context() context.Context { return b.ctx }

// Stop rejects queued and future appends. Config.Context must be done, and wait must return once the goroutines of Config.Go
// have. Stop calls it, because it must time out the appends that they are waiting for in the meantime.
func (b *Manager) Stop(wait func()) {
	tasks.RepeatDuring(stopTimeout, func() { b.retries.expireAppends(stopTimeout) }, wait)
	b.eachRange(func(r *Range) { r.close(errClosed) })
}

// Abort is like Stop, but also fails the appends that are being replicated, with an unknown outcome. After Stop, those
// complete only when the store is closed, which a caller that waits for them would prevent.
func (b *Manager) Abort(wait func()) {
	b.Stop(wait)
	b.retries.expireAppends(0)
}

// stopTimeout is how long an append may wait for a leader or a quorum once the broker is stopping.
const stopTimeout = 500 * time.Millisecond

// FailRanges fails all outstanding appends with err, and makes the ranges reject further ones.
func (b *Manager) FailRanges(err error) { b.eachRange(func(r *Range) { r.end(err) }) }

var errClosed = rpc.ErrClosed

// eachRange calls f for each active range that is attached to its local replica.
func (b *Manager) eachRange(f func(*Range)) {
	var list []*Range
	b.mu.RLock()
	for _, t := range b.topics {
		for _, r := range t.state.Load().activeRanges {
			if r.localReplica.Load() != nil {
				list = append(list, r)
			}
		}
	}
	b.mu.RUnlock() // f may lock the range, and range locks come before b.mu
	for _, r := range list {
		f(r)
	}
}

// LedRanges returns the ranges that this process currently serves as leader.
func (b *Manager) LedRanges() (led []*Range) {
	b.eachRange(func(r *Range) {
		part := r.lock()
		defer part.FlushAndUnlock()
		if part.State() == quorum.Serving {
			led = append(led, r)
		}
	})
	return led
}

// OwnedRanges returns the ranges that this store leads or should lead. That includes idle ones whose leadership this
// process has not acquired yet, also from a leader that is down or lost.
func (b *Manager) OwnedRanges() (owned []*Range) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	for _, t := range b.topics {
		for _, r := range t.state.Load().activeRanges {
			if b.members.LeaderOf(r.Catalog()) == b.owner.Store {
				owned = append(owned, r)
			}
		}
	}
	return owned
}

// AllTopics returns all topics known to this broker, in no particular order.
func (b *Manager) AllTopics() []*Topic {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return slices.Collect(maps.Values(b.topics))
}

// Propose submits a command to the catalog and waits for its result. If the command removed segments from the
// catalog, it triggers the deletion of their local files.
func (b *Manager) Propose(ctx context.Context, cmd catalog.Command) (catalog.Result, error) {
	res, err := b.control.Propose(ctx, cmd)
	if len(res.Retired) > 0 {
		b.wakeDeleter()
	}
	if err != nil && status.CodeOf(err) == status.Internal && errors.Is(err, catalog.ErrMalformed) {
		err = fmt.Errorf("catalog: %w", err)
	}
	return res, err
}

// RPC returns the broker's endpoint for requests between nodes.
func (b *Manager) RPC() *rpc.Endpoint { return b.rpc }

// Clock returns the broker's wall clock.
func (b *Manager) Clock() *membership.Clock { return b.clock }

// Elapsed returns the current time of the monotonic clock.
func (b *Manager) Elapsed() quorum.Instant { return b.replicas.Now() }

// Nodes returns the nodes registered in the catalog.
func (b *Manager) Nodes() []*catalog.Node { return b.control.Nodes() }

// SpawnOr is like Spawn, but if the broker is closed, it calls the fallback function instead of f.
func (b *Manager) SpawnOr(f, otherwise func()) {
	if !b.Spawn(f) {
		otherwise()
	}
}

// Spawn runs f in a goroutine that Stop waits for. If the broker is closed, it returns false without running f.
func (b *Manager) Spawn(f func()) bool { return b.cfg.Go(f) }

// wakeDeleter notifies the deleter that the catalog has retired more segments. It does not block.
func (b *Manager) wakeDeleter() {
	select {
	case b.retired <- struct{}{}:
	default:
	}
}

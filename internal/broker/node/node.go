// Package node assembles a broker from its components: the segment store, the control plane with its catalog,
// cluster membership, replication and the topics. It is the only package that wires them together. The protocol
// servers call it, and it imports none of them.
//
// A Broker is safe for concurrent use.
package node

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/balancer"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/metrics"
	"github.com/quirelog/quire/internal/broker/repair"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/broker/tier"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/internal/replication/replica"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/storage/objstore"
)

// Config configures a broker. A zero field selects its default.
type Config struct {
	// Dir is the data directory.
	Dir string
	// FS is the file system that contains Dir. Default: the operating system's.
	FS vfs.FS
	// Clock returns the wall-clock time. Default time.Now.
	Clock func() time.Time
	// Log receives log messages. Default: they are discarded.
	Log *slog.Logger
	// Registry receives the metrics. Default: a private registry.
	Registry *prometheus.Registry
	// Memory is the budget that divides memory among the caches and buffers. A size that is set explicitly
	// elsewhere in this Config takes precedence over the budget. The documented default sizes apply only if the
	// budget gives none.
	Memory membudget.Shares
	// Store configures the segment store.
	Store storage.Config
	// Exposed is set if other hosts can reach the broker without TLS or authentication. It is reported in the
	// cluster status.
	Exposed bool
	// Cluster makes the broker a member of a cluster. If it is nil, the broker runs as a single node.
	Cluster *ClusterConfig
	// MaxTopics is the maximum number of topics. Default 1,000,000.
	MaxTopics int
	// VnodeTopics is the number of topics at which a vnode (catalog shard) is split. Default 25,000.
	VnodeTopics int
	// VnodeSnapshotBytes is the size that the Raft snapshot of a vnode (catalog shard) must stay below. The
	// vnode is split when it reaches a quarter of this size, and a warning is issued at half. Default 256 MiB,
	// the largest snapshot that a node accepts.
	VnodeSnapshotBytes int64
	// CatalogLogBytes is the size at which the catalog's Raft log is replaced by a snapshot, which limits how much a
	// restart must replay. Default 16 MiB.
	CatalogLogBytes int64
	// WaitingBytes limits the total size of the batches, across all topics, that are queued waiting for an open
	// segment. Default 64 MiB.
	WaitingBytes int64
	// SnapshotBytes is the number of log bytes between two snapshots of a range's producer state, which limits
	// how much a new leader must replay. The interval is at least 16 times the size of the snapshot. Default 64
	// MiB.
	SnapshotBytes int64
	// ValueCacheBytes is the size of the in-memory cache for the values of cache topics. Default 64 MiB.
	ValueCacheBytes int64
	// HistoryBytes limits the memory for the per-segment key filters of logs with a key index, which take about
	// two bytes per record. Default 256 MiB.
	HistoryBytes int64
	// KeyIndexBytes is the approximate memory limit of the key indexes, which take about 64 bytes per key plus
	// the key itself. At the limit, new keys are rejected and existing ones are kept. Default 4 GiB.
	KeyIndexBytes int64
	// BalanceInterval is how often the write load of the ranges is sampled. Default 5 s.
	BalanceInterval time.Duration
	// BusyQueueRate is the delivery rate, in records per second, above which a queue is sharded across brokers.
	// Default 20,000.
	BusyQueueRate int
	// MaintenanceInterval is how often retention and segment ages are checked. Default 1 s.
	MaintenanceInterval time.Duration
	// CompactRate fixes the read rate of compaction, in bytes per second. By default the rate starts at 32 MiB/s, which
	// barely affects the latency of writes, and rises with the backlog.
	CompactRate int64
	// ScrubInterval is the pause between two scrubs, which verify all stored data. A negative value disables
	// scrubbing. Default 24 h.
	ScrubInterval time.Duration
	// ScrubRate limits the read rate of a scrub, in bytes per second. Default 64 MiB.
	ScrubRate int64
	// Bucket stores the old segments of tiered topics. All nodes of a cluster must have the same one. Default: none.
	Bucket objstore.Bucket
	// BucketGrace is how long an object stays in the bucket after its records were deleted. Default 24 h.
	BucketGrace time.Duration
}

func (c Config) withDefaults() Config {
	if c.FS == nil {
		c.FS = vfs.Default
	}
	if c.Clock == nil {
		c.Clock = time.Now
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	if c.Registry == nil {
		c.Registry = prometheus.NewRegistry()
	}
	if c.MaxTopics == 0 {
		c.MaxTopics = catalog.MaxTopics
	}
	if c.VnodeTopics == 0 {
		c.VnodeTopics = planner.VnodeTopics
	}
	if c.VnodeSnapshotBytes == 0 {
		c.VnodeSnapshotBytes = multiraft.DefaultMaxSnapshotBytes
	}
	if c.SnapshotBytes == 0 {
		c.SnapshotBytes = 64 << 20
	}
	if c.Bucket != nil {
		c.Memory = c.Memory.WithBucket()
	}
	m := &c.Memory
	m.Waiting = cmp.Or(c.WaitingBytes, m.Waiting, 64<<20)
	m.Values = cmp.Or(c.ValueCacheBytes, m.Values, 64<<20)
	m.KeyIndex = cmp.Or(c.KeyIndexBytes, m.KeyIndex, 4<<30)
	m.Positions = cmp.Or(c.HistoryBytes, m.Positions, 256<<20)
	m.Tail = cmp.Or(c.Store.TailCacheBytes, m.Tail)
	m.WriteQueue = cmp.Or(c.Store.QueueBytes, m.WriteQueue)
	if c.BalanceInterval == 0 {
		c.BalanceInterval = 5 * time.Second
	}
	if c.MaintenanceInterval == 0 {
		c.MaintenanceInterval = time.Second
	}
	if c.ScrubInterval == 0 {
		c.ScrubInterval = 24 * time.Hour
	}
	if c.ScrubRate == 0 {
		c.ScrubRate = 64 << 20
	}
	return c
}

// Broker is the broker of one node. Clients reach it through package api.
type Broker struct {
	// Topics has the operations on topics, and Keys those on the keys of caches and counters.
	Topics *topics.Manager
	Keys   *kv.Store

	cfg      Config
	log      *slog.Logger
	store    *storage.Store
	control  *controlplane.Control
	owner    catalog.Owner
	replicas *replica.Host
	members  *membership.Members
	balancer *balancer.Balancer
	clock    *membership.Clock
	metrics  *metrics.Metrics
	// writeLoops is returned by WriteLoops.
	writeLoops eventloop.Loops

	// cluster is nil on a single-node broker. brokersChanged fires when the list returned by Brokers changes.
	cluster        *membership.Cluster
	brokersChanged logreader.Notifier
	// accessChanged fires when the access control entries may have changed.
	accessChanged logreader.Notifier
	// repairer restores missing and damaged segments. It is nil on a single-node broker.
	repairer *repair.Repairer
	// tier is nil unless the broker has a bucket.
	tier     *tier.Tier
	recovery recoveryReport

	// coordinator is nil until SetCoordinator is called.
	coordinator atomic.Pointer[CoordinatorHooks]
	rpc         *rpc.Endpoint
	clients     atomic.Value // the ClientHandler that SetClientHandler installs
	eraser      atomic.Value // the Eraser that SetEraser installs
	started     time.Time    // when the traffic counters began
	sizes       vnodeSizes
	summaries   struct{ status, metrics replicationSummary }
	memoryUse   memoryUse
	stateUsage  statestore.Meter

	closeOnce sync.Once
	closeErr  error
}

// Open opens the data directory, recovers its contents and starts the broker. Errors are *status.Error with the
// codes data_locked, data_corrupt, data_newer, data_read_only and disk_full, or invalid_argument if the
// directory belongs to a cluster member and Config.Cluster is nil.
func Open(cfg Config) (*Broker, error) {
	cfg = cfg.withDefaults()
	b := &Broker{cfg: cfg, log: cfg.Log, metrics: metrics.New(cfg.Registry, cfg.Log)}
	b.clock = membership.NewClock(cfg.Clock, cfg.Log, cfg.Cluster == nil)
	storeConfig := cfg.Store
	storeConfig.Observer, storeConfig.Log = b.metrics, cfg.Log
	storeConfig.TailCacheBytes, storeConfig.QueueBytes = cfg.Memory.Tail, cfg.Memory.WriteQueue
	store, err := storage.Open(cfg.FS, cfg.Dir, storeConfig)
	if err != nil {
		return nil, err
	}
	b.store, b.started = store, cfg.Clock()
	b.owner = catalog.Owner{Store: store.Identity(), Process: ident.NewIncarnation()}
	b.members = membership.NewMembers(b.owner.Store, cfg.Cluster == nil)
	deduplication := b.newDeduplicationPool()
	b.Topics = topics.New(topics.Config{
		Owner: b.owner, Store: store, Members: b.members, Clock: b.clock, Log: b.log, Metrics: b.metrics, RetentionHolds: b.retentionHolds,
		Deduplication: deduplication, Rescue: b.rescueOpenJobs,
		StateTopics: statestore.StateTopics(), MaxTopics: cfg.MaxTopics, WaitingBytes: cfg.Memory.Waiting, SnapshotBytes: cfg.SnapshotBytes,
		HistoryBytes: cfg.Memory.Positions, KeyIndexBytes: cfg.Memory.KeyIndex, CompactRate: cfg.CompactRate, MaintenanceInterval: cfg.MaintenanceInterval,
	})
	b.rpc = b.Topics.RPC()
	b.registerHandlers()
	b.writeLoops.Commit = b.Topics.CommitInLoop
	b.Topics.ReadCache().LimitShared(cfg.Memory.SharedReads)
	b.tier = b.newTier()
	b.Keys = kv.New(b.Topics, cfg.Memory.Values)
	controlConfig := controlplane.Config{Clock: cfg.Clock, Log: cfg.Log, Changed: b.catalogChanged, Voters: []ident.StoreID{store.Identity()}}
	controlConfig.RollBytes, controlConfig.KeepBytes = cfg.CatalogLogBytes, int(min(cfg.CatalogLogBytes/4, 128<<10))
	if cfg.Cluster != nil {
		if b.cluster, err = b.newCluster(*cfg.Cluster); err != nil {
			return nil, errors.Join(err, store.Close())
		}
		b.cluster.Connect(&controlConfig)
	}
	if b.control, err = controlplane.Open(store, controlConfig); err != nil {
		return nil, errors.Join(err, b.cluster.Close(), store.Close())
	}
	b.Topics.SetControlPlane(b.control)
	if n := len(b.control.Root().Membership().Members); cfg.Cluster == nil && n > 1 {
		b.control.Close()
		return nil, errors.Join(membership.StandaloneError(n), store.Close())
	}
	b.replicas, err = replica.Open(replica.Config{
		Store: store, Self: b.owner, Clock: cfg.Clock, Send: b.cluster.SendReplica, Catalog: b.Topics.Catalog(), SingleNode: cfg.Cluster == nil, Log: cfg.Log,
	})
	if err != nil {
		b.control.Close()
		return nil, errors.Join(err, b.cluster.Close(), store.Close())
	}
	b.cluster.Attach(b.control, b.replicas)
	if b.tier != nil {
		b.tier.Start(b.control)
	}
	served := b.Topics.Serve(b.replicas, b.cluster)
	if b.cluster != nil {
		b.startRepairer()
		b.Topics.Spawn(b.drainLoop)
	}
	b.Topics.Spawn(b.watchStoreFailure)
	b.Topics.Spawn(func() { deduplication.Run(b.Topics.Context()) })
	b.sizes.register(cfg.Registry, cfg.VnodeSnapshotBytes)
	b.Topics.Spawn(b.maintainVnodes)
	b.balancer = balancer.New(balancer.Config{
		Topics: b.Topics, Members: b.members, Self: b.owner.Store, Interval: cfg.BalanceInterval, Log: b.log, Registry: cfg.Registry,
	})
	b.Topics.Spawn(func() { b.balancer.Run(b.Topics.Context()) })
	if b.cluster != nil {
		b.cluster.Run()
	}
	if cfg.ScrubInterval > 0 {
		b.Topics.Spawn(b.scrub)
	}
	b.reportBudget()
	b.registerMetrics()
	b.registerClockMetrics()
	r := store.Recovery()
	b.log.Info("store open", "store", store.Identity(), "segments", r.Segments, "topics", served,
		"replayed_rounds", r.Rounds, "replayed_bytes", r.Replayed, "kept_bytes", r.Kept, "torn_bytes", r.Torn, "took", r.Took)
	return b, nil
}

// registerHandlers registers the methods that other nodes call on the broker as a whole.
func (b *Broker) registerHandlers() {
	rpc.Coordinate.Handle(b.rpc, b.handleCoordinate)
	rpc.MissingSegments.HandleWithPayload(b.rpc, b.handleMissing)
	rpc.EraseStep.HandleWithPayload(b.rpc, b.handleEraseStep)
	rpc.Usage.Handle(b.rpc, b.handleUsage)
	rpc.ListClients.Handle(b.rpc, b.handleListClients)
	rpc.CloseClient.Handle(b.rpc, b.handleCloseClient)
}

// newCluster creates the broker's cluster membership. Open starts it later.
func (b *Broker) newCluster(cfg ClusterConfig) (*membership.Cluster, error) {
	cfg.SendQueueBytes = int(b.cfg.Memory.PeerQueue)
	return membership.New(membership.Broker{
		Owner: b.owner, Store: b.store, Members: b.members, Clock: b.clock, Log: b.log, Registry: b.cfg.Registry,
		Context: b.Topics.Context(), Go: func(f func()) { b.Topics.Spawn(f) }, Propose: b.Topics.Propose, RPC: b.rpc,
		Coalesce: b.Topics.BatchWrites,
		Loops:    &b.writeLoops, WakeReaders: b.Topics.WakeReaders,
	}, cfg, b.brokersChanged.Notify)
}

// ClusterConfig configures a broker's membership in a cluster.
type ClusterConfig = membership.Config

// WriteLoops returns the event loops for connections that carry many small writes. Clients and other brokers share
// them, so that one thread receives a write, syncs it and collects the acknowledgements of its replicas.
func (b *Broker) WriteLoops() *eventloop.Loops { return &b.writeLoops }

// Log returns the broker's logger.
func (b *Broker) Log() *slog.Logger { return b.log }

// Registry returns the broker's metrics registry.
func (b *Broker) Registry() prometheus.Registerer { return b.cfg.Registry }

// Now returns the cluster time.
func (b *Broker) Now() ident.Timestamp { return b.clock.Timestamp() }

// Recovery returns the statistics of the store's recovery at startup.
func (b *Broker) Recovery() storage.Recovery { return b.store.Recovery() }

// Done returns a channel that is closed when the store has failed permanently. Err returns the cause.
func (b *Broker) Done() <-chan struct{} { return b.store.Done() }

// Err returns the error that stopped the store, or nil while it is running.
func (b *Broker) Err() error { return b.store.Err() }

// Joined blocks until the broker has joined its cluster, and returns immediately on a single node. It returns
// an error if the cluster rejects the broker, the store fails, the broker is closed, or ctx is done.
func (b *Broker) Joined(ctx context.Context) error {
	if b.cluster == nil {
		return nil
	}
	return b.cluster.Joined(ctx)
}

// Refused returns a channel that receives an error if the cluster rejects or removes this broker. It is nil on
// a single node.
func (b *Broker) Refused() <-chan error {
	if b.cluster == nil {
		return nil
	}
	return b.cluster.Refused()
}

// Ready returns nil if the broker can serve requests, and the reason otherwise.
func (b *Broker) Ready() error {
	if b.Topics.Context().Err() != nil {
		return membership.ErrClosed
	}
	if err := b.store.Err(); err != nil {
		return err
	}
	if err := b.control.Err(); err != nil || b.cluster == nil {
		return err
	}
	return cmp.Or(b.cluster.Ready(), b.CheckInService())
}

// ClientAddresses returns the client addresses of the other nodes, including those that founded the cluster with this
// one and may not have joined yet. An address may appear twice.
func (b *Broker) ClientAddresses() []string {
	if b.cluster == nil {
		return nil
	}
	brokers, _ := b.Brokers()
	return append(brokers.Others, b.cluster.Cofounders()...)
}

// Close fails queued requests, flushes submitted writes, and releases the data directory. It is idempotent.
func (b *Broker) Close() error {
	b.closeOnce.Do(func() {
		tasks.RepeatDuring(yieldInterval, b.control.Yield, func() {
			b.Topics.Stop()
			b.replicas.Close()
		})
		b.control.Close()
		_ = b.cluster.Close()
		b.closeErr = b.store.Close()
		b.Topics.FailRanges(membership.ErrClosed)
	})
	return b.closeErr
}

// watchStoreFailure fails all ranges if the store fails.
func (b *Broker) watchStoreFailure() {
	select {
	case <-b.Topics.Context().Done():
	case <-b.store.Done():
		b.Topics.FailRanges(b.store.Err())
	}
}

// scrub periodically verifies all stored data and reports corruption. In a cluster, a damaged sealed segment is
// restored from other nodes. On a single node it stays damaged, and reads of it return data_corrupt.
func (b *Broker) scrub() {
	timer := time.NewTimer(b.cfg.ScrubInterval)
	defer timer.Stop()
	for {
		select {
		case <-b.Topics.Context().Done():
			return
		case <-timer.C:
		}
		_ = b.store.Scrub(b.Topics.Context(), b.cfg.ScrubRate, func(err error) {
			b.metrics.Damaged()
			b.log.Error("scrub found corrupt data", "err", err)
		})
		timer.Reset(b.cfg.ScrubInterval)
	}
}

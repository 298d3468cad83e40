package node

import (
	"cmp"
	"context"
	"errors"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/internal/broker/backups"
	"github.com/quirelog/quire/internal/broker/kafkatxns"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/metrics"
	"github.com/quirelog/quire/internal/broker/repair"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/broker/tier"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/replication/replica"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/storage"
)

// Open opens the data directory, recovers its contents and starts the broker. Errors are *status.Error with the
// codes data_locked, data_corrupt, data_newer, data_read_only and disk_full, or invalid_argument if the
// directory belongs to a cluster member and Config.Cluster is nil. It is not_supported if other members still run a release
// below feature.Floor.
func Open(cfg Config) (*Broker, error) {
	cfg = cfg.withDefaults()
	b := &Broker{cfg: cfg, log: cfg.Log, metrics: metrics.New(cfg.Registry, cfg.Log), topicsChanged: make(chan struct{}, 1)}
	b.ctx, b.cancel = context.WithCancel(context.Background())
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
	b.members = membership.NewMembers(b.owner.Store, cfg.Cluster == nil, func(side catalog.Name) (state *catalog.Topic) {
		b.control.View(func(c *catalog.Catalog) { state, _ = statestore.StateStoreOf(c, side) })
		return state
	})
	if cfg.Bucket != nil {
		b.cfg.Bucket = backups.GuardBucket(cfg.Bucket, func(f func(*catalog.State)) { b.control.ViewRoot(f) })
	}
	b.newTopics()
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
		BacklogBytes: cfg.BacklogBytes,
	})
	if err != nil {
		b.control.Close()
		return nil, errors.Join(err, b.cluster.Close(), store.Close())
	}
	b.rewriter = b.newRewriter()
	if err := b.assemble(); err != nil {
		b.replicas.Close()
		b.control.Close()
		return nil, errors.Join(err, b.cluster.Close(), store.Close())
	}
	b.cluster.Attach(b.control, b.replicas)
	if err := b.cluster.CheckFloor(); err != nil {
		b.cancel()
		b.replicas.Close()
		b.control.Close()
		return nil, errors.Join(err, b.cluster.Close(), store.Close())
	}
	promoted := b.Switch.SuspendIfPromoted(b.ctx)
	if b.tier != nil {
		b.tier.Start(b.control, b.Topics)
	}
	served := b.Topics.Serve(b.replicas, b.cluster)
	b.start()
	if promoted {
		b.tasks.Go(b.members.AfterCatchUp(b.ctx, func() { b.Switch.RecordPromotion(b.ctx) }))
	}
	b.reportBudget()
	b.registerMetrics()
	r := store.Recovery()
	b.log.Info("store open", "store", store.Identity(), "segments", r.Segments, "topics", served,
		"replayed_rounds", r.Rounds, "replayed_bytes", r.Replayed, "kept_bytes", r.Kept, "torn_bytes", r.Torn, "took", r.Took)
	return b, nil
}

// newTopics creates the topics, with their keys and their bucket. They cannot be used before the catalog is open.
func (b *Broker) newTopics() {
	cfg := &b.cfg
	b.deduplication = membudget.NewPool(cmp.Or(cfg.Memory.Deduplication, defaultDeduplicationBytes), func() { b.metrics.Limit("deduplication_bytes") })
	values, queues := kv.NewValues(cfg.Memory.Values), new(kv.Queues)
	reads := logreader.CacheConfig{HistoryBytes: cfg.Memory.Positions, SharedBytes: cfg.Memory.SharedReads}
	if b.tier = b.newTier(); b.tier != nil {
		reads.Bucket = b.tier
	}
	b.Topics = topics.New(topics.Config{
		Values: values, RangeRetired: queues.Drop,
		Owner: b.owner, Store: b.store, Members: b.members, Clock: b.clock, Log: b.log, Metrics: b.metrics,
		Context: b.ctx, Go: b.tasks.Go, Deduplication: b.deduplication, CreatorLeads: cfg.CreatorLeads,
		StateTopics: append(statestore.StateTopics(), kafkatxns.Topic),
		MaxTopics:   cfg.MaxTopics, WaitingBytes: cfg.Memory.Waiting, SnapshotBytes: cfg.SnapshotBytes,
		Reads: reads, KeyIndexBytes: cfg.Memory.KeyIndex, CompactRate: cfg.CompactRate, MaintenanceInterval: cfg.MaintenanceInterval,
		// The coordinator is built after the topics, but before they run.
		RetentionHolds: func(ctx context.Context, topic ident.TopicID) ([]cursors.Cursor, []keyindex.Place, error) {
			return b.Coordinator.RetentionHolds(ctx, topic)
		},
		Rescue: func(ctx context.Context, topic ident.TopicID, before keyindex.Place) error {
			return b.Coordinator.RescueOpenJobs(ctx, topic, before)
		},
	})
	b.rpc = b.Topics.RPC()
	b.writeLoops.Commit = b.Topics.CommitInLoop
	b.Keys = kv.New(b.Topics, values, queues)
}

// newCluster creates the broker's cluster membership. Open starts it later.
func (b *Broker) newCluster(cfg ClusterConfig) (*membership.Cluster, error) {
	cfg.SendQueueBytes = int(b.cfg.Memory.PeerQueue)
	return membership.New(membership.Broker{
		Owner: b.owner, Store: b.store, Members: b.members, Clock: b.clock, Log: b.log, Registry: b.cfg.Registry,
		Context: b.ctx, Go: func(f func()) { b.tasks.Go(f) }, Propose: b.Topics.Propose, RPC: b.rpc,
		Coalesce: b.Topics.BatchWrites,
		Loops:    &b.writeLoops, WakeReaders: b.Topics.WakeReaders,
	}, cfg, b.brokersChanged.Notify)
}

// newTier creates the component that uses the bucket, or returns nil if the broker has none.
func (b *Broker) newTier() *tier.Tier {
	if b.cfg.Bucket == nil {
		return nil
	}
	t := tier.New(tier.Config{
		Bucket: b.cfg.Bucket, Grace: cmp.Or(b.cfg.BucketGrace, tier.DefaultGrace), Interval: b.cfg.MaintenanceInterval,
		CacheBytes: b.cfg.Memory.BucketReads, Uploads: b.cfg.Memory.Uploads(),
		Self: b.owner.Store, Members: b.members, Context: b.ctx, Go: b.tasks.Go, Clock: b.clock, Log: b.log, Registry: b.cfg.Registry,
		Pacer: func() func(context.Context) { return repair.Pacer(b.store) },
	})
	b.ReportMemory("bucket_reads", t.CacheBytes)
	return t
}

// catalogChanged is the control plane's callback for each command that changes the catalog.
func (b *Broker) catalogChanged(x controlplane.Change) {
	b.Topics.OnCatalogChange(x)
	select {
	case b.topicsChanged <- struct{}{}:
	default:
	}
	if x.Nodes || x.All {
		b.accessChanged.Notify()
	}
}

// Package node composes a broker: the store, the catalog that control drives, the other nodes and
// the topics. It is the only place where all parts meet, and it imports no front: those call it.
//
// A Broker is safe for concurrent use.
package node

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/balance"
	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/consensus"
	"github.com/quirelog/quire/internal/control"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keys"
	"github.com/quirelog/quire/internal/membership"
	"github.com/quirelog/quire/internal/metrics"
	"github.com/quirelog/quire/internal/reconcile"
	"github.com/quirelog/quire/internal/repair"
	"github.com/quirelog/quire/internal/replica"
	"github.com/quirelog/quire/internal/segment"
	"github.com/quirelog/quire/internal/stream"
	"github.com/quirelog/quire/internal/topics"
)

// Config says how to open a broker. The zero value of a field is its default.
type Config struct {
	// Dir is the data directory.
	Dir string
	// FS is where it lies. Default: the operating system's.
	FS vfs.FS
	// Clock tells the time of day. Default time.Now.
	Clock func() time.Time
	// Log gets the story. Default: dropped.
	Log *slog.Logger
	// Registry gets the metrics. Default: one of its own.
	Registry *prometheus.Registry
	// Store tunes the disk.
	Store segment.Config
	// Exposed says that others reach the broker without TLS and without a login, for whoever looks after it.
	Exposed bool
	// Cluster has the broker work with others; nil is a broker that is alone.
	Cluster *ClusterConfig
	// MaxTopics bounds the topics. Default 1,000,000.
	MaxTopics int
	// VnodeTopics is the number of topics at which a vnode is split. Default 25,000.
	VnodeTopics int
	// VnodeSnapshotBytes is the size that the snapshot of a vnode must stay below. The vnode is split at a quarter of it,
	// and reported at half. Default 256 MiB, the largest snapshot that a node receives.
	VnodeSnapshotBytes int64
	// WaitingBytes bounds the batches that wait for a segment to be opened,
	// over all topics. Default 64 MiB.
	WaitingBytes int64
	// SnapshotBytes is after how many bytes of a segment what a range knows of its
	// producers is written into it again, so that little is read of it after a
	// start. Default 64 MiB, and at least 16 times what is written.
	SnapshotBytes int64
	// ValueCacheBytes bounds the values of caches that are kept in memory. Default 64 MiB.
	ValueCacheBytes int64
	// HistoryBytes bounds what is remembered of where logs with a key index have their
	// keys, at about two bytes a record. Default 256 MiB.
	HistoryBytes int64
	// KeyIndexBytes is about how much memory the indexes of keys may take, which is 56 bytes
	// a key beside the key. Default 4 GiB; what is there already stays.
	KeyIndexBytes int64
	// BalanceInterval is how often it is looked at what is written to the ranges. Default 5 s.
	BalanceInterval time.Duration
	// BusyQueueRate is how many records a queue hands out in a second before several brokers serve it. Default 20,000.
	BusyQueueRate int
	// MaintenanceInterval is how often retention and ages are looked at. Default 1 s.
	MaintenanceInterval time.Duration
	// CompactRate bounds how much is read of the logs of caches and counters to compact them,
	// in bytes a second. Default 32 MiB, at which puts hardly notice.
	CompactRate int64
	// ScrubInterval is how long the broker rests between two readings of all
	// that is stored; negative is never. Default 24 h.
	ScrubInterval time.Duration
	// ScrubRate bounds them, in bytes a second. Default 64 MiB.
	ScrubRate int64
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
		c.VnodeTopics = reconcile.VnodeTopics
	}
	if c.VnodeSnapshotBytes == 0 {
		c.VnodeSnapshotBytes = consensus.DefaultMaxSnapshotBytes
	}
	if c.WaitingBytes == 0 {
		c.WaitingBytes = 64 << 20
	}
	if c.SnapshotBytes == 0 {
		c.SnapshotBytes = 64 << 20
	}
	if c.ValueCacheBytes == 0 {
		c.ValueCacheBytes = 64 << 20
	}
	if c.KeyIndexBytes == 0 {
		c.KeyIndexBytes = 4 << 30
	}
	if c.HistoryBytes == 0 {
		c.HistoryBytes = 256 << 20
	}
	if c.BalanceInterval == 0 {
		c.BalanceInterval = 5 * time.Second
	}
	if c.MaintenanceInterval == 0 {
		c.MaintenanceInterval = time.Second
	}
	if c.CompactRate == 0 {
		c.CompactRate = 32 << 20
	}
	if c.ScrubInterval == 0 {
		c.ScrubInterval = 24 * time.Hour
	}
	if c.ScrubRate == 0 {
		c.ScrubRate = 64 << 20
	}
	return c
}

// Broker is a node's broker. What it does with topics is topics.Base.
type Broker struct {
	*topics.Base
	*keys.Keys
	cfg      Config
	log      *slog.Logger
	store    *segment.Store
	control  *control.Control
	owner    catalog.Owner
	replicas *replica.Host
	members  *membership.Members
	clock    *membership.Clock
	metrics  *metrics.Metrics

	// cluster is this broker's part among others; nil if it is alone. news wake those who tell
	// clients of them.
	cluster *membership.Cluster
	news    stream.News
	// access wakes those who look at who may do what.
	access stream.News
	// repairer makes good what the store lacks; nil as well.
	repairer *repair.Repairer

	// coordinate answers for the groups and queues that this broker coordinates.
	coordinate atomic.Pointer[Coordination]
	asked      asked
	sizes      vnodeSizes

	closeOnce sync.Once
	closeErr  error
}

// Open opens the data directory and recovers. Errors are *status.Error with
// the codes data_locked, data_corrupt, data_newer, data_read_only, disk_full, and
// invalid_argument for the directory of a cluster's member without Config.Cluster.
func Open(cfg Config) (*Broker, error) {
	cfg = cfg.withDefaults()
	b := &Broker{cfg: cfg, log: cfg.Log, metrics: metrics.New(cfg.Registry, cfg.Log), clock: membership.NewClock(cfg.Clock)}
	storeConfig := cfg.Store
	storeConfig.Observer, storeConfig.Log = b.metrics, cfg.Log
	store, err := segment.Open(cfg.FS, cfg.Dir, storeConfig)
	if err != nil {
		return nil, err
	}
	b.store = store
	b.owner = catalog.Owner{Store: store.Identity(), Process: ident.NewIncarnation()}
	b.members = membership.NewMembers(b.owner.Store, cfg.Cluster == nil)
	b.Base = topics.New(topics.Config{
		Owner: b.owner, Store: store, Members: b.members, Clock: b.clock, Log: b.log, Metrics: b.metrics, Needs: b.needs,
		MaxTopics: cfg.MaxTopics, WaitingBytes: cfg.WaitingBytes, SnapshotBytes: cfg.SnapshotBytes,
		HistoryBytes: cfg.HistoryBytes, KeyIndexBytes: cfg.KeyIndexBytes, CompactRate: cfg.CompactRate, MaintenanceInterval: cfg.MaintenanceInterval,
	})
	b.Keys = keys.New(b.Base, cfg.ValueCacheBytes)
	controlConfig := control.Config{Clock: cfg.Clock, Log: cfg.Log, Changed: b.catalogChanged, Voters: []ident.StoreID{store.Identity()}}
	if cfg.Cluster != nil {
		if b.cluster, err = b.join(*cfg.Cluster); err != nil {
			return nil, errors.Join(err, store.Close())
		}
		b.cluster.Connect(&controlConfig)
	}
	if b.control, err = control.Open(store, controlConfig); err != nil {
		return nil, errors.Join(err, b.cluster.Close(), store.Close())
	}
	b.Plane(b.control)
	if n := len(b.control.Root().Membership().Members); cfg.Cluster == nil && n > 1 {
		b.control.Close()
		return nil, errors.Join(membership.Severed(n), store.Close())
	}
	b.replicas, err = replica.Open(replica.Config{
		Store: store, Self: b.owner, Clock: cfg.Clock, Send: b.cluster.SendReplica, Catalog: b.Catalog(), Alone: cfg.Cluster == nil, Log: cfg.Log,
	})
	if err != nil {
		b.control.Close()
		return nil, errors.Join(err, b.cluster.Close(), store.Close())
	}
	b.cluster.Attach(b.control, b.replicas)
	served := b.Serve(b.replicas, b.cluster)
	if b.cluster != nil {
		b.repairs()
		b.Spawn(b.drain)
	}
	b.Spawn(b.endWithTheStore)
	b.sizes.register(cfg.Registry, cfg.VnodeSnapshotBytes)
	b.Spawn(b.maintainVnodes)
	balancer := balance.New(balance.Config{
		Topics: b.Base, Members: b.members, Self: b.owner.Store, Interval: cfg.BalanceInterval, Log: b.log, Registry: cfg.Registry,
	})
	b.Spawn(func() { balancer.Run(b.Context()) })
	if b.cluster != nil {
		b.cluster.Run()
	}
	if cfg.ScrubInterval > 0 {
		b.Spawn(b.scrub)
	}
	r := store.Recovery()
	b.log.Info("store open", "store", store.Identity(), "segments", r.Segments, "topics", served,
		"replayed_rounds", r.Rounds, "replayed_bytes", r.Replayed, "kept_bytes", r.Kept, "torn_bytes", r.Torn, "took", r.Took)
	return b, nil
}

// join makes this broker's part in a cluster.
func (b *Broker) join(cfg ClusterConfig) (*membership.Cluster, error) {
	return membership.New(membership.Broker{
		Owner: b.owner, Store: b.store, Members: b.members, Clock: b.clock, Log: b.log, Registry: b.cfg.Registry,
		Context: b.Context(), Go: func(f func()) { b.Spawn(f) }, Propose: b.Propose, Requests: requests{b},
	}, cfg, b.news.Tell)
}

// ClusterConfig has a broker work with others.
type ClusterConfig = membership.Config

// Log and Registry are those of the configuration.
func (b *Broker) Log() *slog.Logger { return b.log }

// Registry has the metrics.
func (b *Broker) Registry() prometheus.Registerer { return b.cfg.Registry }

// Now is the time of day by the broker's clock.
func (b *Broker) Now() ident.Timestamp { return b.clock.Timestamp() }

// Lead calls f, which writes what the caller waits for, and has the caller do the work of the
// disk, see segment.Store.Lead. A disk that hangs holds it.
func (b *Broker) Lead(f func()) { b.store.Lead(f) }

// Recovery says what opening the store found and did.
func (b *Broker) Recovery() segment.Recovery { return b.store.Recovery() }

// Done is closed when the store has failed for ever; Err says why.
func (b *Broker) Done() <-chan struct{} { return b.store.Done() }

// Err is why the broker stopped; nil while it works.
func (b *Broker) Err() error { return b.store.Err() }

// Joined returns when the broker stands in its cluster, which one that is alone does from
// the beginning; or with why it will not: the cluster refuses it, the store has failed,
// the broker is closed, or ctx has ended.
func (b *Broker) Joined(ctx context.Context) error {
	if b.cluster == nil {
		return nil
	}
	return b.cluster.Joined(ctx)
}

// Refused has why the broker is none of its cluster any more, or never was. It is nil for one that is alone.
func (b *Broker) Refused() <-chan error {
	if b.cluster == nil {
		return nil
	}
	return b.cluster.Refused()
}

// Ready says why the broker does not serve, or nil.
func (b *Broker) Ready() error {
	if b.Context().Err() != nil {
		return membership.ErrClosed
	}
	if err := b.store.Err(); err != nil {
		return err
	}
	if err := b.control.Err(); err != nil || b.cluster == nil {
		return err
	}
	return b.cluster.Ready()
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

// Close ends what waits, writes what was handed in, and releases the data
// directory. It is idempotent.
func (b *Broker) Close() error {
	b.closeOnce.Do(func() {
		b.Stop()
		b.replicas.Close()
		b.control.Close()
		_ = b.cluster.Close()
		b.closeErr = b.store.Close()
		b.End(membership.ErrClosed)
	})
	return b.closeErr
}

// endWithTheStore ends all ranges when the store has failed.
func (b *Broker) endWithTheStore() {
	select {
	case <-b.Context().Done():
	case <-b.store.Done():
		b.End(b.store.Err())
	}
}

// scrub reads all that is stored now and then, and reports what is damaged. A cluster copies a damaged
// sealed segment from other nodes; on a broker that is alone it stays as it is, and reads answer data_corrupt.
func (b *Broker) scrub() {
	timer := time.NewTimer(b.cfg.ScrubInterval)
	defer timer.Stop()
	for {
		select {
		case <-b.Context().Done():
			return
		case <-timer.C:
		}
		_ = b.store.Scrub(b.Context(), b.cfg.ScrubRate, func(err error) {
			b.metrics.Damaged()
			b.log.Error("stored bytes are damaged", "err", err)
		})
		timer.Reset(b.cfg.ScrubInterval)
	}
}

package node

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/internal/broker/access"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/health"
	"github.com/quirelog/quire/internal/broker/kafkatxns"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/rewrite"
	"github.com/quirelog/quire/internal/broker/roster"
	"github.com/quirelog/quire/internal/broker/tenants"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/metadata/planner"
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
	// BacklogBytes limits the appended but uncommitted batches of each range. Only tests change it. Default 32 MiB.
	BacklogBytes int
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
	// CreatorLeads makes this broker the first leader of the topics that it creates, and lets their leaders move only because
	// of load or failures. It is for tests that need a leader on a certain node. By default, all nodes lead about the same
	// number of ranges.
	CreatorLeads bool
	// BusyQueueRate is the delivery rate, in records per second, above which a queue is sharded across brokers.
	// Default 20,000.
	BusyQueueRate int
	// MaintenanceInterval is how often retention and segment ages are checked. Default 1 s.
	MaintenanceInterval time.Duration
	// CompactRate fixes the read rate of compaction, in bytes per second. By default the rate starts at 32 MiB/s, which
	// barely affects the latency of writes, and rises with the backlog.
	CompactRate int64
	// Rewrite limits the compaction of partitions and the erasure of keys. Only tests set it.
	Rewrite rewrite.Limits
	// ScrubInterval is the pause between two scrubs, which verify all stored data. A negative value disables
	// scrubbing. Default 24 h.
	ScrubInterval time.Duration
	// ScrubRate limits the read rate of a scrub, in bytes per second. Default 64 MiB.
	ScrubRate int64
	// Bucket stores the old segments of tiered topics. All nodes of a cluster must have the same one. Default: none.
	Bucket objstore.Bucket
	// BucketGrace is how long an object stays in the bucket after its records were deleted. Default 24 h.
	BucketGrace time.Duration
	// EraseDeadline is the time within which deleted data leaves the disks. Only tests change it. Default 24 h.
	EraseDeadline time.Duration
	// Coordinator configures the coordinator of groups, queues and transactions.
	Coordinator coordinator.Config
	// KafkaTxns limits the transactional IDs of Kafka producers. Only tests set it.
	KafkaTxns kafkatxns.Limits
	// CoordinatorHost lets a test wrap Broker.Host. Open calls it before the broker runs.
	CoordinatorHost func(*Broker) coordinator.Broker
	// NewServers, if not nil, creates the parts of the servers that the broker calls. They depend on the stored identities, so
	// Open calls it once the catalog is open, before the broker runs. If it succeeds, so does Open.
	NewServers func(*access.Catalog, *tenants.Tenants, *membership.Clock) (Servers, error)
}

// Servers is what a broker needs from the layer above it. Each field may be nil.
type Servers struct {
	// Quotas limits the storage of dead letters and delayed records.
	Quotas coordinator.Quotas
	// Clients lists and closes the client connections, and Certificates describes the authorities that they use.
	Clients      roster.Clients
	Certificates health.Servers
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
	c.Coordinator.ReadAheadBytes = cmp.Or(c.Coordinator.ReadAheadBytes, m.ReadAhead)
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

// ClusterConfig configures a broker's membership in a cluster.
type ClusterConfig = membership.Config

func (c *Config) diskUsage() (vfs.DiskUsage, error) { return c.FS.GetDiskUsage(c.Dir) }

// Package node assembles a broker from its components, starts them and stops them. It implements no operation: callers use the
// fields of a [Broker]. No other package of the broker imports it.
//
// [Open] opens the store, the control plane and the replicas, builds every other component, and only then starts the topics, the
// background loops and the connections from other nodes. A component therefore never finds another one missing.
//
// [Broker.Close] stops the coordinator, whose last writes need the topics; then the background goroutines and the topics; and
// finally the replicas, the control plane, the connections to other nodes and the store.
//
// A Broker is safe for concurrent use.
package node

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/access"
	"github.com/quirelog/quire/internal/broker/backups"
	"github.com/quirelog/quire/internal/broker/balancer"
	"github.com/quirelog/quire/internal/broker/clusterops"
	"github.com/quirelog/quire/internal/broker/coordhost"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/erasure"
	"github.com/quirelog/quire/internal/broker/health"
	"github.com/quirelog/quire/internal/broker/kafkatxns"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/kv/delegation"
	"github.com/quirelog/quire/internal/broker/logs"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/metrics"
	"github.com/quirelog/quire/internal/broker/redisstreams"
	"github.com/quirelog/quire/internal/broker/repair"
	"github.com/quirelog/quire/internal/broker/rewrite"
	"github.com/quirelog/quire/internal/broker/roster"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/broker/tenants"
	"github.com/quirelog/quire/internal/broker/tier"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/internal/replication/replica"
	"github.com/quirelog/quire/internal/storage"
)

// Broker is the broker of one node. Clients reach it through package api.
type Broker struct {
	// Topics has the operations on topics, and Keys those on the keys of caches and counters.
	Topics *topics.Manager
	Keys   *kv.Store

	// Logs reads topics by name, and Tenants creates and lists them.
	Logs    *logs.Reader
	Tenants *tenants.Tenants
	// Access stores identities and tenants.
	Access *access.Catalog
	// Delegation carries Redis transactions between this broker and the leaders of their keys.
	Delegation *delegation.Relay
	// Streams is the broker as the store of Redis streams sees it.
	Streams redisstreams.Broker
	// Eraser removes deleted data from the disks.
	Eraser *erasure.Eraser
	// Coordinator serves groups, queues and transactions, and Host is its view of the broker.
	Coordinator *coordinator.Coordinator
	Host        *coordhost.Host
	// KafkaTxns serves the transactions of Kafka producers.
	KafkaTxns *kafkatxns.Service
	// Roster lists the nodes, and Nodes and Vnodes change the cluster.
	Roster *roster.Roster
	Nodes  *clusterops.Nodes
	Vnodes *clusterops.Vnodes
	// Health and Usage report on the cluster.
	Health *health.Reporter
	Usage  *health.UsageMeter
	// Backups serves backups, and Bucket the requests about the bucket. The owner of the broker runs Manifests once it has joined.
	Backups   *backups.Source
	Bucket    *backups.Bucket
	Manifests *backups.Manifests
	// Switch makes the cluster read-only or writable.
	Switch *backups.Switch

	cfg      Config
	takeover *clusterops.Takeover
	handover *clusterops.Handover
	log      *slog.Logger
	store    *storage.Store
	control  *controlplane.Control
	owner    catalog.Owner
	replicas *replica.Host
	members  *membership.Members
	balancer *balancer.Balancer
	clock    *membership.Clock
	metrics  *metrics.Metrics
	// deduplication is the memory for the producers and message IDs of all ranges.
	deduplication *membudget.Pool
	// writeLoops is returned by WriteLoops.
	writeLoops eventloop.Loops

	// cluster is nil on a single-node broker. brokersChanged fires when the list returned by Brokers changes.
	cluster        *membership.Cluster
	brokersChanged tasks.Notifier
	// accessChanged fires when the access control entries may have changed.
	accessChanged tasks.Notifier
	// topicsChanged holds a value if the catalog has changed since it was last received.
	topicsChanged chan struct{}
	// repairer restores missing and damaged segments. It is nil on a single-node broker.
	repairer *repair.Repairer
	rewriter *rewrite.Rewriter
	// tier is nil unless the broker has a bucket.
	tier *tier.Tier

	rpc       *rpc.Endpoint
	started   time.Time // when the traffic counters began
	memoryUse memoryUse

	// ctx is done once the broker is closing. tasks holds the goroutines of all components except the coordinator, the control
	// plane and the store, which stop at other times.
	ctx    context.Context
	cancel context.CancelFunc
	tasks  tasks.Group

	closeOnce sync.Once
	closeErr  error
}

// WriteLoops returns the event loops for connections that carry many small writes. Clients and other brokers share
// them, so that one thread receives a write, syncs it and collects the acknowledgements of its replicas.
func (b *Broker) WriteLoops() *eventloop.Loops { return &b.writeLoops }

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
	if b.ctx.Err() != nil {
		return rpc.ErrClosed
	}
	if err := b.store.Err(); err != nil {
		return err
	}
	if err := b.control.Err(); err != nil || b.cluster == nil {
		return err
	}
	return cmp.Or(b.cluster.Ready(), b.CheckInService())
}

// CheckActive returns an error if a load balancer should send no clients to this cluster: it is read-only, or was promoted and lacks nodes.
func (b *Broker) CheckActive() error {
	if b.Topics.ReadOnly() {
		return catalog.ErrReadOnly
	}
	return b.takeover.Ready()
}

// CheckInService returns an unavailable error with the cause if the cluster has taken this node out of service.
func (b *Broker) CheckInService() error { return b.cluster.CheckInService() }

// Degraded reports whether clients should prefer another node; see membership.Members.Degraded.
func (b *Broker) Degraded() bool { return b.members.Degraded() }

// Level returns the feature level that all nodes support.
func (b *Broker) Level() feature.Level { return b.members.Level() }

// HandOver starts a shutdown. It asks the other nodes to give this one no more ranges to lead, and transfers its groups, queues
// and ranges to them.
func (b *Broker) HandOver(ctx context.Context) {
	b.cluster.AnnounceStop()
	b.Coordinator.Evacuate(ctx)
	b.handover.HandOver(ctx)
}

// HandOverLast is like HandOver, but the broker never coordinates a group or queue again. It must be the last step before
// Close. Whatever the broker has kept or been given since an earlier HandOver, no lease then ends with its process.
func (b *Broker) HandOverLast(ctx context.Context) {
	b.Coordinator.StopLoading()
	b.HandOver(ctx)
}

// Abort stops the background work, and fails the appends that are being replicated with an unknown outcome. It releases the
// requests that would otherwise wait for a quorum until Close, which must still be called.
func (b *Broker) Abort() {
	b.cancel()
	b.Coordinator.Abort()
	b.Topics.Abort(b.tasks.Stop)
}

// yieldInterval is how long a closing broker keeps leading the control plane if it is stuck, as on a hung disk. It no
// longer detects failures, so it would keep the other nodes from taking over its ranges.
const yieldInterval = 300 * time.Millisecond

// Close saves the state of groups and queues, fails queued requests, flushes submitted writes, and releases the data
// directory. It is idempotent.
func (b *Broker) Close() error {
	b.closeOnce.Do(func() {
		b.Coordinator.Close() // it writes to the topics
		tasks.RepeatDuring(yieldInterval, func() { b.control.Yield() }, func() {
			b.cancel()
			b.Topics.Stop(b.tasks.Stop)
			b.replicas.Close()
		})
		b.control.Close()
		_ = b.cluster.Close()
		b.closeErr = b.store.Close()
		b.Topics.FailRanges(rpc.ErrClosed)
	})
	return b.closeErr
}

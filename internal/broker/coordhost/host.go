// Package coordhost is the environment in which the coordinator of groups, queues and transactions runs: it provides the
// broker's topics, state stores and peers in the form that the coordinator asks for. Tests of the coordinator wrap a [Host] to
// simulate faults and clusters.
package coordhost

import (
	"cmp"
	"context"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logs"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/replication/leader"
)

// Config holds the dependencies of a Host.
type Config struct {
	Self     ident.StoreID
	Control  *controlplane.Control
	Topics   *topics.Manager
	Keys     *kv.Store
	Members  *membership.Members
	Clock    *membership.Clock
	Log      *slog.Logger
	Registry prometheus.Registerer
	RPC      *rpc.Endpoint
	// Cluster is nil on a single-node broker.
	Cluster *membership.Cluster
	Logs    *logs.Reader
	// BusyQueueRate has the same meaning as in node.Config.
	BusyQueueRate int
}

// Host implements coordinator.Broker. It is safe for concurrent use.
type Host struct {
	*logs.Reader
	cfg Config
}

// New returns a Host.
func New(cfg Config) *Host { return &Host{cfg.Logs, cfg} }

// Log returns the broker's logger.
func (h *Host) Log() *slog.Logger { return h.cfg.Log }

// Registry returns the broker's metrics registry.
func (h *Host) Registry() prometheus.Registerer { return h.cfg.Registry }

// Now returns the cluster time.
func (h *Host) Now() ident.Timestamp { return h.cfg.Clock.Timestamp() }

// Level returns the cluster's feature level.
func (h *Host) Level() feature.Level { return h.cfg.Members.Level() }

// PinKafkaConsumers locks the nodes that lack feature.KafkaConsumers out of the cluster for good.
func (h *Host) PinKafkaConsumers(ctx context.Context) error {
	return h.cfg.Topics.PinKafkaConsumers(ctx)
}

// Enable pins a feature; see topics.Manager.Enable.
func (h *Host) Enable(ctx context.Context, f feature.Feature, what string) error {
	return h.cfg.Topics.Enable(ctx, f, what)
}

// Timeline returns the number that changes with each restore that may have lost writes.
func (h *Host) Timeline() uint64 { return h.cfg.Control.Timeline() }

// TopicNamed returns the local catalog's entry of a topic, or nil. It does not block.
func (h *Host) TopicNamed(name catalog.Name) (info *catalog.Topic) {
	h.cfg.Control.View(func(c *catalog.Catalog) { info, _ = c.Lookup(name) })
	return info
}

// SyncCatalog blocks until the local catalog includes all changes committed before the call.
func (h *Host) SyncCatalog(ctx context.Context) error { return h.cfg.Control.Barrier(ctx) }

// CheckInService returns an unavailable error with the cause if the cluster has taken this node out of service.
func (h *Host) CheckInService() error { return h.cfg.Cluster.CheckInService() }

// Degraded reports whether clients should prefer another node; see membership.Members.Degraded.
func (h *Host) Degraded() bool { return h.cfg.Members.Degraded() }

// BusyQueueRate returns the delivery rate, in records per second, above which a queue is sharded across
// brokers.
func (h *Host) BusyQueueRate() int { return cmp.Or(h.cfg.BusyQueueRate, 20_000) }

// NodeCount returns the number of nodes that are not leaving the cluster. It is at least 1.
func (h *Host) NodeCount() int { return max(planner.Remaining(h.cfg.Control.Nodes()), 1) }

// NodeName returns this node's name, or "" if it is the only node.
func (h *Host) NodeName() string {
	nodes := h.cfg.Control.Nodes()
	if len(nodes) < 2 {
		return ""
	}
	return membership.NameOf(nodes, h.cfg.Self)
}

// CancelIfDegraded bounds work on a degraded node; see membership.Members.CancelIfDegraded.
func (h *Host) CancelIfDegraded(ctx context.Context) (context.Context, context.CancelFunc) {
	return h.cfg.Members.CancelIfDegraded(ctx)
}

// Produce appends a batch; see topics.Manager.Produce.
func (h *Host) Produce(req topics.ProduceRequest, done func(leader.Result, error)) {
	h.cfg.Topics.Produce(req, done)
}

// MergeTopic merges two ranges of a topic; see topics.Admin.MergeTopic.
func (h *Host) MergeTopic(ctx context.Context, name string) error {
	return h.cfg.Topics.Admin().MergeTopic(ctx, name)
}

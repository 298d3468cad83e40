package node

import (
	"cmp"
	"context"

	"github.com/quirelog/quire/internal/broker/access"
	"github.com/quirelog/quire/internal/broker/backups"
	"github.com/quirelog/quire/internal/broker/balancer"
	"github.com/quirelog/quire/internal/broker/clusterops"
	"github.com/quirelog/quire/internal/broker/coordhost"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/erasure"
	"github.com/quirelog/quire/internal/broker/health"
	"github.com/quirelog/quire/internal/broker/kafkatxns"
	"github.com/quirelog/quire/internal/broker/kv/delegation"
	"github.com/quirelog/quire/internal/broker/logs"
	"github.com/quirelog/quire/internal/broker/redisstreams"
	"github.com/quirelog/quire/internal/broker/roster"
	"github.com/quirelog/quire/internal/broker/tenants"
	"github.com/quirelog/quire/internal/state/kafkatxn"
)

// assemble builds the components that work on top of the catalog and the topics. Each depends only on those before it. None of
// them starts a goroutine, because the topics are not running yet.
func (b *Broker) assemble() (err error) {
	b.assembleData()
	var servers Servers
	if b.cfg.NewServers != nil {
		if servers, err = b.cfg.NewServers(b.Access, b.Tenants, b.clock); err != nil {
			return err
		}
	}
	b.assembleKafkaTxns()
	b.assembleCoordinator(servers)
	b.assembleOperations(servers)
	return nil
}

// assembleData builds the components that read, store and copy data.
func (b *Broker) assembleData() {
	cfg, self := &b.cfg, b.owner.Store
	if b.cluster != nil {
		b.repairer = b.newRepairer()
	}
	b.balancer = balancer.New(balancer.Config{
		Topics: b.Topics, Members: b.members, Self: self, Interval: cfg.BalanceInterval, Log: b.log, Registry: cfg.Registry,
	})
	b.Logs = logs.New(logs.Config{Control: b.control, Topics: b.Topics, Clock: b.clock})
	b.Host = coordhost.New(coordhost.Config{
		Self: self, Control: b.control, Topics: b.Topics, Keys: b.Keys, Members: b.members, Clock: b.clock, Log: b.log,
		Registry: cfg.Registry, RPC: b.rpc, Cluster: b.cluster, Logs: b.Logs, BusyQueueRate: cfg.BusyQueueRate,
	})
	b.Access = access.New(access.Config{Control: b.control, Topics: b.Topics, Clock: b.clock, Changed: &b.accessChanged})
	b.Tenants = tenants.New(tenants.Config{
		Control: b.control, Topics: b.Topics, Access: b.Access, Log: b.log, Logs: b.Logs, StateStores: b.Host,
	})
	b.Delegation = delegation.New(b.Topics)
	b.Streams = &redisstreams.LocalBroker{Topics: b.Topics, Logs: b.Logs, Keys: b.Keys, Control: b.control, Members: b.members, Clock: b.clock}
}

func (b *Broker) assembleKafkaTxns() {
	b.KafkaTxns = kafkatxns.New(kafkatxns.Config{
		Limits: b.cfg.KafkaTxns, Control: b.control, Topics: b.Topics, Keys: b.Keys, Log: b.log, Registry: b.cfg.Registry,
		CheckTenant: b.Tenants.CheckTenant, Protect: b.Host.ProtectLikePartitions, OnLimit: b.metrics.Limit,
		// The coordinator is built next, because its groups resolve their transactions here.
		StepGroup: func(ctx context.Context, group string, t kafkatxn.Txn, s kafkatxn.Step) error {
			return b.Coordinator.StepKafkaGroup(ctx, group, t, s)
		},
	})
	b.Topics.SetTxnResolver(b.KafkaTxns.Resolve)
}

func (b *Broker) assembleCoordinator(servers Servers) {
	var host coordinator.Broker = b.Host
	if b.cfg.CoordinatorHost != nil {
		host = b.cfg.CoordinatorHost(b)
	}
	cfg := b.cfg.Coordinator
	// A node without the Kafka port has no share for Kafka groups, but may have to coordinate some.
	cfg.KafkaGroupBytes, cfg.OnLimit = cmp.Or(cfg.KafkaGroupBytes, b.cfg.Memory.KafkaGroups, b.cfg.Memory.Total/32), b.metrics.Limit
	cfg.HistoryBytes = cmp.Or(cfg.HistoryBytes, b.cfg.Memory.History)
	cfg.ResolveKafkaTxn = b.KafkaTxns.Resolve
	if servers.Quotas != nil {
		cfg.Quotas = servers.Quotas
	}
	b.Coordinator = coordinator.New(host, cfg)
	b.Host.Serve(b.Coordinator.HandleForwarded)
	b.Host.ServeRecalls(b.Coordinator.Recall)
	b.Host.ServeEndClaims(b.Coordinator.EndLocalClaims)
}

// assembleOperations builds the components that serve operators.
func (b *Broker) assembleOperations(servers Servers) {
	cfg, self, name := &b.cfg, b.owner.Store, ""
	var join []string
	if b.cluster != nil {
		name, join = cfg.Cluster.Name, cfg.Cluster.Join
	}
	b.Roster = roster.New(roster.Config{
		Self: self, Control: b.control, Members: b.members, RPC: b.rpc, Name: name, Cluster: b.cluster, Changed: &b.brokersChanged,
		Clients: servers.Clients,
	})

	ops := clusterops.Config{
		Self: self, Control: b.control, Topics: b.Topics, Members: b.members, Store: b.store, Access: b.Access, Log: b.log,
		Cluster: b.cluster, Repairer: b.repairer, Interval: cfg.MaintenanceInterval,
	}
	b.Nodes = clusterops.NewNodes(ops)
	b.Vnodes = clusterops.NewVnodes(ops, clusterops.VnodeLimits{Topics: cfg.VnodeTopics, SnapshotBytes: cfg.VnodeSnapshotBytes}, cfg.Registry)
	b.handover = clusterops.NewHandover(ops)
	b.takeover = clusterops.NewTakeover(ops, join)

	backup := backups.Config{
		Self: self, Control: b.control, Topics: b.Topics, Clock: b.clock, Access: b.Access, Log: b.log,
		WallClock: cfg.Clock, Bucket: cfg.Bucket, Tier: b.tier,
	}
	b.Backups = backups.NewSource(backup, b.Coordinator.AskRelays)
	b.Bucket = backups.NewBucket(backup)
	b.Manifests = backups.NewManifests(backup, b.Backups, cfg.Registry)
	b.Switch = backups.NewSwitch(backup, b.Manifests)
	b.Eraser = erasure.New(erasure.Config{
		Self: self, Control: b.control, Topics: b.Topics, Members: b.members, Clock: b.clock, Store: b.store, RPC: b.rpc, Log: b.log,
		Registry: cfg.Registry, Standalone: b.cluster == nil, Tier: b.tier, Context: b.ctx, Go: b.tasks.Go,
		Sweep: b.Coordinator.SweepDeleted, Streams: b.Streams, Deadline: cfg.EraseDeadline,
		Queues: b.Coordinator, PurgeManifests: b.Manifests.Purge, Stuck: b.rewriter.Stuck,
	})

	b.Usage = health.NewUsageMeter(health.UsageConfig{
		Self: self, Control: b.control, Topics: b.Topics, Members: b.members, Metrics: b.metrics, Balancer: b.balancer, RPC: b.rpc,
		Name: name, Cluster: b.cluster, Tier: b.tier, Started: b.started, Disk: cfg.diskUsage, Recovery: b.Manifests.Status,
		ErasureDelay: b.Eraser.Delay, Servers: servers.Certificates,
	})
	b.Health = health.New(health.Config{
		Self: self, Control: b.control, Topics: b.Topics, Members: b.members, Clock: b.clock, Store: b.store, Log: b.log, Name: name,
		Cluster: b.cluster, Repairer: b.repairer, Vnodes: b.Vnodes, Usage: b.Usage, AskRelays: b.Coordinator.AskRelays, Exposed: cfg.Exposed,
		KafkaTxns: b.KafkaTxns, PartitionedName: b.Logs.PartitionedName,
	})
}

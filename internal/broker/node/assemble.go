package node

import (
	"github.com/quirelog/quire/internal/broker/access"
	"github.com/quirelog/quire/internal/broker/backups"
	"github.com/quirelog/quire/internal/broker/balancer"
	"github.com/quirelog/quire/internal/broker/clusterops"
	"github.com/quirelog/quire/internal/broker/coordhost"
	"github.com/quirelog/quire/internal/broker/health"
	"github.com/quirelog/quire/internal/broker/logs"
	"github.com/quirelog/quire/internal/broker/roster"
	"github.com/quirelog/quire/internal/broker/tenants"
)

// assemble builds the components that work on top of the catalog and the topics. Each depends only on those before it.
func (b *Broker) assemble() {
	cfg, self, name := &b.cfg, b.owner.Store, ""
	if b.cluster != nil {
		name, b.repairer = cfg.Cluster.Name, b.newRepairer()
	}
	b.balancer = balancer.New(balancer.Config{
		Topics: b.Topics, Members: b.members, Self: self, Interval: cfg.BalanceInterval, Log: b.log, Registry: cfg.Registry,
	})
	b.Logs = logs.New(logs.Config{Control: b.control, Topics: b.Topics, Clock: b.clock})
	b.Host = coordhost.New(coordhost.Config{
		Self: self, Control: b.control, Topics: b.Topics, Keys: b.Keys, Members: b.members, Clock: b.clock, Log: b.log,
		Registry: cfg.Registry, RPC: b.rpc, Cluster: b.cluster, Logs: b.Logs, BusyQueueRate: cfg.BusyQueueRate,
	})
	b.Access = access.New(access.Config{Control: b.control, Topics: b.Topics, Members: b.members, Clock: b.clock, Changed: &b.accessChanged})
	b.Tenants = tenants.New(tenants.Config{
		Control: b.control, Topics: b.Topics, Members: b.members, Access: b.Access, Log: b.log, Logs: b.Logs, StateStores: b.Host,
	})
	b.Roster = roster.New(roster.Config{
		Self: self, Control: b.control, Members: b.members, RPC: b.rpc, Name: name, Cluster: b.cluster, Changed: &b.brokersChanged,
	})

	ops := clusterops.Config{
		Self: self, Control: b.control, Topics: b.Topics, Members: b.members, Store: b.store, Access: b.Access, Log: b.log,
		Cluster: b.cluster, Repairer: b.repairer, Interval: cfg.MaintenanceInterval,
	}
	b.Nodes = clusterops.NewNodes(ops)
	b.Vnodes = clusterops.NewVnodes(ops, clusterops.VnodeLimits{Topics: cfg.VnodeTopics, SnapshotBytes: cfg.VnodeSnapshotBytes}, cfg.Registry)
	b.handover = clusterops.NewHandover(ops, b.releaseReaders)

	backup := backups.Config{
		Self: self, Control: b.control, Topics: b.Topics, Members: b.members, Clock: b.clock, Access: b.Access, Log: b.log,
		WallClock: cfg.Clock, Bucket: cfg.Bucket, Tier: b.tier,
	}
	b.Backups = backups.NewSource(backup, b.askRelays)
	b.Bucket = backups.NewBucket(backup)
	b.Manifests = backups.NewManifests(backup, b.Backups, cfg.Registry)

	b.Usage = health.NewUsageMeter(health.UsageConfig{
		Self: self, Control: b.control, Topics: b.Topics, Members: b.members, Metrics: b.metrics, Balancer: b.balancer, RPC: b.rpc,
		Name: name, Cluster: b.cluster, Tier: b.tier, Started: b.started, Disk: cfg.diskUsage, Recovery: b.Manifests.Status,
		ErasureDelay: b.erasureDelay, Servers: installedServers{b},
	})
	b.Health = health.New(health.Config{
		Self: self, Control: b.control, Topics: b.Topics, Members: b.members, Clock: b.clock, Store: b.store, Log: b.log, Name: name,
		Cluster: b.cluster, Repairer: b.repairer, Vnodes: b.Vnodes, Usage: b.Usage, AskRelays: b.askRelays, Exposed: cfg.Exposed,
	})
}

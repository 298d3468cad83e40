package health

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/balancer"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/metrics"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/broker/tier"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
)

// UsageConfig holds the dependencies of a UsageMeter.
type UsageConfig struct {
	Self     ident.StoreID
	Control  *controlplane.Control
	Topics   *topics.Manager
	Members  *membership.Members
	Metrics  *metrics.Metrics
	Balancer *balancer.Balancer
	RPC      *rpc.Endpoint
	// Name is the name of the node, or empty on a single-node broker.
	Name string
	// Cluster is nil on a single-node broker.
	Cluster *membership.Cluster
	// Tier is nil if the broker has no bucket.
	Tier *tier.Tier
	// Started is when the traffic counters began.
	Started time.Time
	// Disk returns the size and the free space of the data directory's disk.
	Disk func() (vfs.DiskUsage, error)
	// Recovery returns this node's view of the recovery manifests, or nil.
	Recovery func() *quirev1.RecoveryStatus
	// ErasureDelay returns why the node may miss the deadline for erasing deleted data, or "".
	ErasureDelay func() string
	// Servers is nil if the broker has no servers that use certificates.
	Servers Servers
}

// UsageMeter collects what each node knows only about itself: its disk space, traffic, key memory, bucket and credentials. It is
// safe for concurrent use.
type UsageMeter struct{ cfg UsageConfig }

// NewUsageMeter returns a UsageMeter that answers the requests of other nodes.
func NewUsageMeter(cfg UsageConfig) *UsageMeter {
	um := &UsageMeter{cfg}
	rpc.Usage.Handle(cfg.RPC, um.handleUsage)
	return um
}

// local returns this node's disk space and traffic counters.
func (um *UsageMeter) local() *quirev1.NodeUsage {
	u := &quirev1.NodeUsage{Node: um.cfg.Name, StartedUs: um.cfg.Started.UnixMicro()}
	u.AppendedRecords, u.AppendedBytes, u.FetchedRecords, u.FetchedBytes = um.cfg.Metrics.Traffic.Totals()
	if disk, err := um.cfg.Disk(); err == nil {
		u.DiskFreeBytes, u.DiskSizeBytes = disk.AvailBytes, disk.TotalBytes
	}
	um.addBucketUsage(u)
	um.addBucketDamage(u)
	um.addBusiestTopics(u)
	um.addKeyMemory(u)
	um.addLimitsReached(u)
	addAbortLimit(u, um.cfg.Topics.LedTxns())
	u.ErasureDelay = um.cfg.ErasureDelay()
	um.addCredentials(u)
	return u
}

func (um *UsageMeter) handleUsage(context.Context, *peerpb.Done) (*quirev1.NodeUsage, error) {
	return um.local(), nil
}

// clusterUsage returns the usage of the nodes that respond before ctx is done, sorted by name. Nothing is cached, so a
// dead node has no figures instead of old ones.
func (um *UsageMeter) clusterUsage(ctx context.Context) []*quirev1.NodeUsage {
	all := []*quirev1.NodeUsage{um.local()}
	if um.cfg.Cluster == nil {
		return all
	}
	var mu sync.Mutex
	var calls sync.WaitGroup
	for _, store := range um.cfg.Cluster.Present(um.cfg.Control.Nodes()) {
		if store == um.cfg.Self {
			continue
		}
		calls.Go(func() {
			if u, err := rpc.Usage.Call(ctx, um.cfg.RPC, store, &peerpb.Done{}); err == nil {
				mu.Lock()
				defer mu.Unlock()
				all = append(all, u)
			}
		})
	}
	calls.Wait()
	slices.SortFunc(all, func(x, y *quirev1.NodeUsage) int { return cmp.Compare(x.Node, y.Node) })
	return all
}

// addBucketUsage adds this node's view of the bucket to its usage.
func (um *UsageMeter) addBucketUsage(u *quirev1.NodeUsage) {
	if um.cfg.Tier == nil {
		return
	}
	u.Recovery = um.cfg.Recovery()
	h := um.cfg.Tier.Health()
	if u.Bucket = h.Location; h.Failure != nil {
		u.BucketError = strings.ToValidUTF8(h.Failure.Error(), "?")
	}
	if len(h.Heirs) > 0 {
		u.BucketHeir = strings.ToValidUTF8(h.Heirs[0], "?")
	}
}

// addBucketDamage adds to this node's usage the damaged object that its reads have recently found, if any.
func (um *UsageMeter) addBucketDamage(u *quirev1.NodeUsage) {
	if um.cfg.Tier == nil {
		return
	}
	if topic, cause := um.cfg.Tier.Damage(); topic != nil {
		u.BucketDamageTopic, u.BucketDamage = topic.Name.Short(), strings.ToValidUTF8(cause, "?")
	}
}

// addBusiestTopics adds the load of the ranges that this node leads to its usage.
func (um *UsageMeter) addBusiestTopics(u *quirev1.NodeUsage) {
	for _, l := range um.cfg.Balancer.Busiest() {
		u.BusiestTopics = append(u.BusiestTopics, &quirev1.TopicLoad{Topic: l.Topic, BytesPerSecond: l.Rate, HotKey: l.HotKey})
	}
}

func (um *UsageMeter) addKeyMemory(u *quirev1.NodeUsage) {
	memory := um.cfg.Topics.KeyMemory()
	u.KeyIndexBytes, u.KeyIndexLimitBytes = uint64(max(memory.Committed(), 0)), uint64(memory.Limit())
	u.KeyIndexTenant = memory.LargestTenant()
}

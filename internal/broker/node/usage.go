package node

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
)

// usage returns this node's disk space and traffic counters.
func (b *Broker) usage() *quirev1.NodeUsage {
	u := &quirev1.NodeUsage{Node: b.name(), StartedUs: b.started.UnixMicro()}
	u.AppendedRecords, u.AppendedBytes, u.FetchedRecords, u.FetchedBytes = b.metrics.Traffic.Totals()
	if disk, err := b.cfg.FS.GetDiskUsage(b.cfg.Dir); err == nil {
		u.DiskFreeBytes, u.DiskSizeBytes = disk.AvailBytes, disk.TotalBytes
	}
	b.addBucketUsage(u)
	b.addBucketDamage(u)
	b.addBusiestTopics(u)
	b.addKeyMemory(u)
	b.addErasureDelay(u)
	b.addCredentials(u)
	return u
}

func (b *Broker) handleUsage(context.Context, *peerpb.Done) (*quirev1.NodeUsage, error) {
	return b.usage(), nil
}

// clusterUsage returns the usage of the nodes that respond before ctx is done, sorted by name. Nothing is cached, so a
// dead node has no figures instead of old ones.
func (b *Broker) clusterUsage(ctx context.Context) []*quirev1.NodeUsage {
	all := []*quirev1.NodeUsage{b.usage()}
	if b.cluster == nil || !b.Level().Has(feature.Inspection) {
		return all
	}
	var mu sync.Mutex
	var calls sync.WaitGroup
	for _, store := range b.cluster.Present(b.Topics.Nodes()) {
		if store == b.owner.Store {
			continue
		}
		calls.Go(func() {
			if u, err := rpc.Usage.Call(ctx, b.rpc, store, &peerpb.Done{}); err == nil {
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

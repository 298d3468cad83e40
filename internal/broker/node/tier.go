package node

import (
	"cmp"
	"context"

	"github.com/quirelog/quire/internal/broker/repair"
	"github.com/quirelog/quire/internal/broker/tier"
)

// newTier creates the component that uses the bucket, or returns nil if the broker has none.
func (b *Broker) newTier() *tier.Tier {
	if b.cfg.Bucket == nil {
		return nil
	}
	t := tier.New(tier.Config{
		Bucket: b.cfg.Bucket, Grace: cmp.Or(b.cfg.BucketGrace, tier.DefaultGrace), Interval: b.cfg.MaintenanceInterval,
		CacheBytes: b.cfg.Memory.BucketReads, Uploads: b.cfg.Memory.Uploads(),
		Self: b.owner.Store, Members: b.members, Topics: b.Topics, Clock: b.clock, Log: b.log, Registry: b.cfg.Registry,
		Pacer: func() func(context.Context) { return repair.Pacer(b.store) },
	})
	b.Topics.ReadCache().SetBucket(t)
	b.ReportMemory("bucket_reads", t.CacheBytes)
	return t
}

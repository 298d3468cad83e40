package queue

import (
	"slices"
	"time"
)

// Share is an amount of each of a queue's Limits: concurrent leases, and deliveries per period.
type Share struct{ Leases, Deliveries uint32 }

// Usage is what one shard is using of the limits.
type Usage struct {
	Share
	// Waiting is true if the shard has more records to deliver.
	Waiting bool
}

// Balancer divides the limits of a sharded queue among its shards. It runs in the first shard, whose state holds the
// shares and propagates them like settings, so a claim never needs another shard.
//
// A share moves in two steps. It is taken from one shard at once, but is given to another only when the first has applied
// the change and no longer uses it. The shards together therefore never exceed a limit, whichever of them fails.
type Balancer struct {
	leases, deliveries divider
}

// Usage returns the shard's input for Balancer.Rebalance.
func (s *State) Usage(now time.Duration) Usage {
	return Usage{s.limiter.used(s, now), s.Delivers() && len(s.ready)+len(s.suspects.waiting) > 0}
}

// Configure changes the settings. In a sharded queue it must be called on the first shard, and new limits stop deliveries
// until they have been divided.
func (s *State) Configure(next Settings) {
	if next.Limits != s.Limits {
		s.limiter.shares = nil
	}
	s.Settings = next
	s.Revise()
}

// Rebalance moves the shares one step towards a fair division, and reports whether they must be propagated. Each shard's
// usage must have been measured after all shards had applied the first shard's current revision.
func (b *Balancer) Rebalance(first *State, usage []Usage) (changed bool) {
	old := first.limiter.shares
	if len(old) != len(usage) {
		old = make([]Share, len(usage))
	}
	leases, deliveries := make([]demand, len(usage)), make([]demand, len(usage))
	for i, u := range usage {
		leases[i], deliveries[i] = demand{old[i].Leases, u.Leases, u.Waiting}, demand{old[i].Deliveries, u.Deliveries, u.Waiting}
	}
	b.leases.step(first.MaxConcurrency, leases)
	b.deliveries.step(first.MaxRate.Count, deliveries)
	next := make([]Share, len(usage))
	for i := range next {
		next[i] = Share{leases[i].share, deliveries[i].share}
	}
	if changed = !slices.Equal(next, old); changed {
		first.limiter.shares = next
		first.Revise()
	}
	return changed
}

// demand is one shard's share and use of one limit.
type demand struct {
	share, used uint32
	waiting     bool
}

// divider divides one limit. turn is the shard that is served first. It rotates, so that no shard starves if the limit is
// less than the number of shards.
type divider struct{ turn int }

// step updates the shares.
func (d *divider) step(limit uint32, shards []demand) {
	free := int64(limit)
	for _, sh := range shards {
		free -= int64(max(sh.share, sh.used))
	}
	targets, reached, waiting := d.targets(limit, shards), true, false
	for k := range shards {
		i := (d.turn + k) % len(shards)
		sh := &shards[i]
		held := int64(max(sh.share, sh.used))
		// free is negative after the limit was lowered. Some of what the shards hold must then not be used again.
		sh.share = uint32(min(int64(targets[i]), max(held+free, int64(sh.share))))
		free -= max(int64(sh.share)-held, 0)
		reached, waiting = reached && sh.share == targets[i], waiting || sh.waiting
	}
	if reached && waiting {
		d.turn = (d.turn + 1) % len(shards)
	}
}

// targets returns a max-min fair division. A shard without waiting records asks for what it uses, and also gets an equal
// part of whatever no shard has asked for.
func (d *divider) targets(limit uint32, shards []demand) []uint32 {
	targets, left := make([]uint32, len(shards)), limit
	fill := func(wanted func(demand) uint32) {
		for before := uint32(0); left > 0 && left != before; {
			before = left
			portion := max(left/uint32(len(shards)), 1)
			for k := range shards {
				i := (d.turn + k) % len(shards)
				n := min(portion, left, max(wanted(shards[i]), targets[i])-targets[i])
				targets[i], left = targets[i]+n, left-n
			}
		}
	}
	fill(func(sh demand) uint32 {
		if sh.waiting {
			return limit
		}
		return sh.used
	})
	fill(func(demand) uint32 { return limit })
	return targets
}

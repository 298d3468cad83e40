package topics

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
)

const (
	// leaderPollWait is how long a leader holds a request for a new high watermark.
	leaderPollWait = time.Second
	// A watcher exits after maxIdlePolls polls in a row without a waiting reader. A reader that has left a quiet topic
	// still counts as waiting, so a watcher also exits after maxWatchTime.
	maxIdlePolls = 3
	maxWatchTime = 30 * time.Second
)

// watchLeaders makes sure that the topic's waiting readers learn of new records in the ranges that this process does
// not serve.
func (t *Topic) watchLeaders() {
	if t.b.cluster == nil {
		return
	}
	for _, r := range t.state.Load().activeRanges {
		if !r.watchingLeader.Load() && r.needsWatcher(r.catalogRange()) && r.watchingLeader.CompareAndSwap(false, true) {
			t.b.SpawnOr(r.watchLeader, func() { r.watchingLeader.Store(false) })
		}
	}
}

// needsWatcher reports whether the range may have records that this process would not learn of by itself.
func (r *Range) needsWatcher(cr *catalog.Range) bool {
	return cr.Open != nil && !cr.Open.OnlyOn(r.b.owner.Store) && !r.t.Gone() && (!r.serving.Load() || !r.remoteLeaderOf(cr).IsZero())
}

// watchLeader follows the range's high watermark for a while. It wakes the readers when it returns, and one that still
// waits starts the next watcher.
func (r *Range) watchLeader() {
	defer r.t.log.Notifier.Notify()
	defer r.watchingLeader.Store(false)
	for idle, began := 0, time.Now(); idle < maxIdlePolls && time.Since(began) < maxWatchTime && r.b.ctx.Err() == nil; idle++ {
		if r.t.log.Notifier.HasWaiters() {
			idle = 0
		}
		cr := r.catalogRange()
		if !r.needsWatcher(cr) {
			return
		}
		if to := r.remoteLeaderOf(cr); to.IsZero() {
			r.takeOverForReaders()
		} else if r.pollLeader(to, cr.Open) != nil {
			tasks.Pause(r.b.ctx, leader.RetryInterval)
		}
	}
}

// takeOverForReaders starts an election if this process should lead the range, and waits briefly for it. The previous
// leader may have acknowledged records that it never announced, and no writer may come to trigger the failover.
func (r *Range) takeOverForReaders() {
	part := r.lock()
	r.DispatchQueued()
	part.FlushAndUnlock()
	tasks.Pause(r.b.ctx, leader.RetryInterval)
}

// pollLeader makes one long-poll request for a new high watermark.
func (r *Range) pollLeader(to ident.StoreID, open *catalog.OpenSegment) error {
	known := r.highWatermark.forSegment(open)
	req := &peerpb.ReachRequest{
		Topic: r.t.id[:], Range: uint64(r.id), WaitMs: uint32(leaderPollWait.Milliseconds()),
		KnownSegment: uint64(known.Open), KnownEnd: uint64(known.End),
	}
	ctx, cancel := context.WithTimeout(r.b.ctx, leaderPollWait+rpc.CallTimeout)
	defer cancel()
	res, err := rpc.HighWatermark.LongPoll(leaderPollWait).Call(ctx, r.b.rpc, to, req)
	if err != nil {
		return err
	}
	return r.applyHighWatermark(ctx, res)
}

// WakeReaders wakes the waiting readers of all topics.
func (b *Manager) WakeReaders() {
	b.mu.RLock()
	defer b.mu.RUnlock()
	for _, t := range b.topics {
		t.log.Notifier.Notify()
	}
}

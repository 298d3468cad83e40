package topics

import (
	"context"
	"sync/atomic"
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

// leaderWatcher long-polls the remote leader of a range, to advance the high watermark while readers wait.
type leaderWatcher struct {
	r *Range
	// running is set while the watcher's goroutine runs.
	running atomic.Bool
}

// WatchLeaders makes sure that the topic's waiting readers learn of new records in the ranges that this process does
// not serve.
func (s topicReads) WatchLeaders() {
	if s.t.b.cluster == nil {
		return
	}
	for _, r := range s.t.state.Load().activeRanges {
		r.watcher.start()
	}
}

// start runs the watcher, unless it is running or not needed.
func (w *leaderWatcher) start() {
	if !w.running.Load() && w.needed(w.r.Catalog()) && w.running.CompareAndSwap(false, true) {
		w.r.b.SpawnOr(w.run, func() { w.running.Store(false) })
	}
}

// needed reports whether the range may have records that this process would not learn of by itself.
func (w *leaderWatcher) needed(cr *catalog.Range) bool {
	r := w.r
	return cr.Open != nil && !cr.Open.OnlyOn(r.b.owner.Store) && !r.t.Gone() && (!r.serving.Load() || !r.remoteLeaderOf(cr).IsZero())
}

// run follows the range's high watermark for a while. It wakes the readers when it returns, and one that still
// waits starts the next watcher.
func (w *leaderWatcher) run() {
	r := w.r
	defer r.t.log.Notifier.Notify()
	defer w.running.Store(false)
	for idle, began := 0, time.Now(); idle < maxIdlePolls && time.Since(began) < maxWatchTime && r.b.ctx.Err() == nil; idle++ {
		if r.t.log.Notifier.HasWaiters() {
			idle = 0
		}
		cr := r.Catalog()
		if !w.needed(cr) {
			return
		}
		if to := r.remoteLeaderOf(cr); to.IsZero() {
			w.takeOverForReaders()
		} else if w.poll(to, cr.Open) != nil {
			tasks.Pause(r.b.ctx, leader.RetryInterval)
		}
	}
}

// takeOverForReaders starts an election if this process should lead the range, and waits briefly for it. The previous
// leader may have acknowledged records that it never announced, and no writer may come to trigger the failover.
func (w *leaderWatcher) takeOverForReaders() {
	part := w.r.lock()
	w.r.leader.DispatchQueued()
	part.FlushAndUnlock()
	tasks.Pause(w.r.b.ctx, leader.RetryInterval)
}

// poll makes one long-poll request for a new high watermark.
func (w *leaderWatcher) poll(to ident.StoreID, open *catalog.OpenSegment) error {
	r := w.r
	known, spans := r.view.limit(leader.Position{Segment: open.ID, End: r.highWatermark.forSegment(open).End}), r.view.spans()
	req := &peerpb.ReachRequest{
		Topic: r.t.id[:], Range: uint64(r.id), WaitMs: uint32(leaderPollWait.Milliseconds()),
		KnownSegment: uint64(known.Segment), KnownEnd: uint64(known.End), KnownSpans: spans.Digest(),
	}
	ctx, cancel := context.WithTimeout(r.b.ctx, leaderPollWait+rpc.CallTimeout)
	defer cancel()
	res, err := rpc.HighWatermark.LongPoll(leaderPollWait).Call(ctx, r.b.rpc, to, req)
	if err != nil {
		return err
	}
	if err = r.highWatermark.apply(ctx, res, spans); err == nil && res.View == nil && r.view.used() {
		return leader.ErrNoLeader // it is recovering, or its catalog is behind
	}
	return err
}

// WakeReaders wakes the waiting readers of all topics.
func (b *Manager) WakeReaders() {
	b.mu.RLock()
	defer b.mu.RUnlock()
	for _, t := range b.topics {
		t.log.Notifier.Notify()
	}
}

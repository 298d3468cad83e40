package topics

import (
	"time"

	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/replication/leader"
)

// retryTimer is the one timer that all ranges share, to retry and time out their appends.
type retryTimer struct {
	b *Manager
	// waiting holds the ranges that are waiting for a leader or for unresponsive replicas.
	waiting *rangeSet
}

// run delivers a timer event to the waiting ranges. The timer runs only when a retry has been scheduled.
func (rt *retryTimer) run() {
	timer := time.NewTimer(leader.RetryInterval)
	defer timer.Stop()
	for {
		select {
		case <-rt.b.ctx.Done():
			return
		case <-rt.waiting.wake:
		}
		timer.Reset(leader.RetryInterval)
		select {
		case <-rt.b.ctx.Done():
			return
		case <-timer.C:
		}
		for _, r := range rt.waiting.drain() {
			part := r.lock()
			r.leader.OnRetryTimer(rt.appendTimeout())
			part.FlushAndUnlock()
		}
	}
}

// appendTimeout returns how long an append may wait for a leader or for its replicas.
func (rt *retryTimer) appendTimeout() time.Duration {
	if rt.b.members.Degraded() {
		return membership.CutOffAfter // fail early, so that the client can try another broker
	}
	return leader.AppendTimeout
}

// expireAppends times out appends in place of the background loops, which have stopped. The remaining goroutines may
// be waiting for an append that will never get a quorum.
func (rt *retryTimer) expireAppends(limit time.Duration) {
	rt.b.eachRange(rt.waiting.add)
	for _, r := range rt.waiting.drain() {
		part := r.lock()
		r.leader.ExpireAppends(limit)
		part.FlushAndUnlock()
	}
}

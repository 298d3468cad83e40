package topics

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/replication/replica"
	"github.com/quirelog/quire/status"
)

// highWatermark is this broker's view of the committed end of a range. It has its own lock so that readers and
// appends do not block each other.
type highWatermark struct {
	mu sync.Mutex
	logreader.HighWatermark
	// written is the total number of committed bytes that this broker has observed.
	written uint64
	// reads holds, by ID, the reads that are waiting for a quorum to confirm that this process is still the
	// leader.
	reads  map[uint64]chan bool
	lastID uint64
}

// updateFromLeader advances the high watermark to the local leader's commit offset, and reports whether it
// moved.
func (x *highWatermark) updateFromLeader(p *replica.Driver) (more bool) {
	open, t, ok := p.Committed()
	if !ok {
		return false
	}
	return x.advance(logreader.HighWatermark{Open: open.ID, End: t.End, Users: open.UserBefore + t.Users, Bytes: t.Bytes})
}

// advance sets the high watermark unless a newer one is known, and reports whether it moved forward.
func (x *highWatermark) advance(now logreader.HighWatermark) (more bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if now.Open < x.Open || now.Open == x.Open && now.End < x.End {
		return false
	}
	more = now.Open > x.Open || now.End > x.End
	if now.Open == x.Open {
		// A high watermark learned from the local replica may understate the segment's size in bytes. Keep the
		// larger size, so that a later report from the leader corrects it.
		now.Bytes = max(now.Bytes, x.Bytes)
	}
	if x.written += now.Bytes; now.Open == x.Open {
		x.written -= x.Bytes
	}
	x.HighWatermark = now
	return more
}

func (x *highWatermark) writtenBytes() uint64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.written
}

// forSegment returns the known high watermark of an open segment, or the segment's start if none is known.
func (x *highWatermark) forSegment(open *catalog.OpenSegment) logreader.HighWatermark {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.Open == open.ID {
		return x.HighWatermark
	}
	return logreader.HighWatermark{Open: open.ID, End: open.Base, Users: open.UserBefore}
}

// completeRead delivers the quorum's response to the read that is waiting for it.
func (x *highWatermark) completeRead(read quorum.Read) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if ch := x.reads[read.ID]; ch != nil {
		ch <- read.OK
		delete(x.reads, read.ID)
	}
}

// registerRead registers a read that needs confirmation by a quorum. It returns the read's ID and the channel
// for the result.
func (x *highWatermark) registerRead() (id uint64, answer <-chan bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.reads == nil {
		x.reads = map[uint64]chan bool{}
	}
	x.lastID++
	ch := make(chan bool, 1)
	x.reads[x.lastID] = ch
	return x.lastID, ch
}

// highWatermarkOf returns the known high watermark of a range's open segment, without contacting other brokers.
func (t *Topic) highWatermarkOf(cr *catalog.Range) logreader.HighWatermark {
	open := cr.Open
	if open.OnlyOn(t.b.owner.Store) {
		if seg, ok := t.b.store.Segment(open.ID); ok {
			info := seg.Info()
			return logreader.HighWatermark{Open: open.ID, End: info.End(), Users: info.Tail.UserBefore, Bytes: info.BatchBytes()}
		}
		return logreader.HighWatermark{Open: open.ID, End: open.Base, Users: open.UserBefore}
	}
	if r := t.state.Load().activeRange(cr.KeyRange.First); r.id == cr.ID {
		return r.highWatermark.forSegment(open)
	}
	return logreader.HighWatermark{Open: open.ID, End: open.Base, Users: open.UserBefore}
}

// LeaderReadTimeout is how long a linearizable read waits for the leaders of its ranges.
const LeaderReadTimeout = 4 * time.Second

// partitionedReadTimeout is the shorter time that a linearizable read waits for the leaders of its ranges while
// this broker cannot reach the control plane. A leader that still has its majority responds well within it, and
// this broker cannot get a new leader elected, so waiting longer would not help.
const partitionedReadTimeout = 500 * time.Millisecond

// syncWatermarks blocks until the high watermarks of all ranges include every append acknowledged before the
// call. A read that follows it is linearizable.
func (t *Topic) syncWatermarks(ctx context.Context) error {
	return t.syncWatermarksIn(ctx, []keyspace.KeyRange{keyspace.Full()})
}

// syncWatermarksIn is like syncWatermarks, but contacts only the leaders of ranges that overlap the key ranges.
func (t *Topic) syncWatermarksIn(ctx context.Context, keyRanges []keyspace.KeyRange) error {
	t.Refresh()
	if t.b.cluster == nil {
		return nil
	}
	limit := LeaderReadTimeout
	if t.b.members.Degraded() {
		limit = partitionedReadTimeout
	}
	ctx, cancel := context.WithTimeoutCause(ctx, limit, leader.ErrNoLeader)
	defer cancel()
	for {
		activeRanges := t.state.Load().activeRanges
		var asked errgroup.Group
		for _, r := range activeRanges {
			if r.replicatedIn(keyRanges) {
				asked.Go(func() error { return r.syncWatermark(ctx) })
			}
		}
		if err := asked.Wait(); err != nil {
			return err
		}
		// If a range was split or merged in the meantime, its children must be synced too.
		if t.Refresh(); slices.Equal(activeRanges, t.state.Load().activeRanges) {
			return nil
		}
	}
}

// leasedIn reports whether the local high watermarks for the given key ranges are current without contacting
// other brokers. That is so if this broker holds the lease or the only replica of every range that overlaps
// them.
func (t *Topic) leasedIn(keyRanges []keyspace.KeyRange) bool {
	if t.b.cluster == nil {
		return true
	}
	t.Refresh()
	state := t.state.Load()
	for _, r := range state.activeRanges {
		if r.replicatedIn(keyRanges) && !r.leased() {
			return false
		}
	}
	return t.state.Load() == state
}

// replicatedIn reports whether the range overlaps one of the key ranges and has an open segment on another store.
func (r *Range) replicatedIn(keyRanges []keyspace.KeyRange) bool {
	overlaps := slices.ContainsFunc(keyRanges, func(k keyspace.KeyRange) bool {
		_, ok := k.Intersect(r.keyRange)
		return ok
	})
	if !overlaps {
		return false
	}
	open := r.catalogRange().Open
	return open != nil && !open.OnlyOn(r.b.owner.Store)
}

// leased reports whether this process leads the range with a valid read lease, and is writing to the same open
// segment that this broker's readers see.
func (r *Range) leased() bool {
	part := r.localReplica.Load()
	if part == nil {
		return false
	}
	seen := r.catalogRange().Open
	part.Lock()
	defer part.Unlock()
	open, _, serving := part.Committed()
	return serving && seen != nil && seen.ID == open.ID && part.Leased()
}

// learnFromReplicas raises the high watermarks to the commit offsets of this store's replicas.
// It needs no other broker. A replica shows only records that a leader has declared
// committed (R8), so the result is safe to read but may be behind.
func (t *Topic) learnFromReplicas() {
	moved := false
	for _, r := range t.state.Load().activeRanges {
		if now, ok := r.replicaWatermark(); ok && r.highWatermark.advance(now) {
			moved = true
		}
	}
	if moved {
		t.log.Notifier.Notify()
	}
}

// replicaWatermark returns the committed end of this store's replica of the open segment, if that is
// past the known high watermark.
func (r *Range) replicaWatermark() (now logreader.HighWatermark, ok bool) {
	cr := r.catalogRange()
	if cr.Open == nil || cr.Open.OnlyOn(r.b.owner.Store) {
		return now, false
	}
	seg, ok := r.b.store.Segment(cr.Open.ID)
	if !ok {
		return now, false
	}
	end, ok := r.followerCommit(cr)
	if !ok || end <= r.highWatermark.forSegment(cr.Open).End {
		return now, false
	}
	users, err := logreader.LocalReplica{Segment: seg}.UserBefore(end)
	now = logreader.HighWatermark{Open: cr.Open.ID, End: end, Users: users}
	if info := seg.Info(); info.End() == end {
		now.Bytes = info.BatchBytes()
	}
	return now, err == nil
}

// IsLedLocally reports whether the range still accepts appends and no other broker is its leader. A forwarded
// request is retried only while that holds; after a split or merge, its sender must route it again.
func (r *Range) IsLedLocally() bool {
	r.t.Refresh()
	cr := r.catalogRange()
	return cr.Open != nil && !r.t.Gone() && r.remoteLeaderOf(cr).IsZero()
}

// syncWatermark blocks until the range's high watermark includes every append acknowledged before the call.
func (r *Range) syncWatermark(ctx context.Context) error {
	needsLeader := func() bool {
		open := r.catalogRange().Open
		return open != nil && !open.OnlyOn(r.b.owner.Store)
	}
	if !needsLeader() {
		return nil
	}
	return rpc.HighWatermark.OnLeader(ctx, r.b.rpc, rpc.LeaderCall[*peerpb.ReachRequest, *peerpb.ReachResponse]{
		Range: r, Local: r.confirmLeadership, Request: r.highWatermarkRequest, Response: r.applyHighWatermark, Retry: rpc.RetryAlways,
		Resolve: func() (rpc.Range, error) {
			if r.t.Refresh(); !needsLeader() {
				return nil, nil
			}
			return r, nil
		},
	})
}

// confirmLeadership reports whether this process is still the leader. If it should be the leader but is not
// yet, it starts to acquire leadership. After a false result the caller should refresh the topic and retry.
func (r *Range) confirmLeadership(ctx context.Context) (bool, error) {
	return r.ConfirmReadAndUnlock(ctx, r.lock(), ByLease)
}

// ConfirmReadAndUnlock reports whether a lookup that the caller made under the range lock is linearizable,
// using the lease or a quorum round trip. It always releases the lock. After a false result the caller must
// repeat the lookup.
//
// The lock must be held continuously from the lookup to this call. Otherwise leadership could move to another
// process and back in between, and a stale result would be confirmed.
func (r *Range) ConfirmReadAndUnlock(ctx context.Context, part *replica.Driver, by Freshness) (bool, error) {
	switch r.CheckRead(by == ByQuorum) {
	case leader.NotLeading:
		moved := r.watchState()
		r.DispatchQueued()
		part.FlushAndUnlock()
		return false, r.WaitForChange(ctx, moved)
	case leader.Linearizable:
		part.FlushAndUnlock()
		return true, nil
	}
	id, answer := r.highWatermark.registerRead()
	err := part.Confirm(id)
	part.FlushAndUnlock()
	if err != nil {
		return false, r.WaitForChange(ctx, nil)
	}
	select {
	case ok := <-answer:
		return ok, nil
	case <-ctx.Done():
		return false, WaitError(ctx)
	case <-r.b.ctx.Done():
		return false, errClosed
	}
}

// Freshness is the consistency level of a read.
type Freshness uint8

const (
	// ByLease reads are served under the leader's lease. They see every write acknowledged before the read,
	// provided that no broker's clock runs much faster than the others.
	ByLease Freshness = iota
	// ByQuorum reads do not depend on clocks: a majority confirms that no other broker can have written.
	ByQuorum
	// Stale reads are served from the local replica, if there is one, without a leader. They may miss recent
	// writes.
	Stale
)

// LockForRead locks the range if this process is the leader and its key index is ready. Otherwise it waits
// briefly and returns nil without the lock, and the caller should retry unless there is an error.
func (r *Range) LockForRead(ctx context.Context) (*replica.Driver, error) {
	part := r.lock()
	if r.Keys() != nil && r.Ended() == nil {
		if _, _, serving := part.Committed(); serving {
			return part, nil
		}
	}
	moved := r.watchState()
	r.DispatchQueued()
	part.FlushAndUnlock()
	return nil, r.WaitForChange(ctx, moved)
}

// TickAndWait appends a record that advances the range's log clock, by which keys expire, to the current time.
// It then calls the unlock callback and waits for the append to complete. The caller must hold the range lock,
// and should repeat its key lookup afterwards.
func (r *Range) TickAndWait(ctx context.Context, unlock func()) error {
	done := make(chan error, 1)
	err := r.Tick(func(err error) { done <- err })
	unlock()
	if status.CodeOf(err) == status.DiskFull {
		return err
	}
	if err != nil {
		return r.WaitForChange(ctx, nil)
	}
	select {
	case <-done:
		return nil // the caller retries whether or not the append succeeded
	case <-ctx.Done():
		return WaitError(ctx)
	}
}

package topics

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/replication/replica"
	"github.com/quirelog/quire/internal/state/kafkatxn"
)

// highWatermark is this broker's view of the committed end of a range, which it learns from the leader or from the local
// replica. It has its own lock so that readers and appends do not block each other.
type highWatermark struct {
	r *Range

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

// SyncWatermarks blocks until the high watermarks of all ranges include every append acknowledged before the
// call. A read that follows it is linearizable.
func (s topicReads) SyncWatermarks(ctx context.Context) error {
	return s.SyncWatermarksIn(ctx, []keyspace.KeyRange{keyspace.Full()})
}

// SyncWatermarksIn is like SyncWatermarks, but contacts only the leaders of ranges that overlap the key ranges.
func (s topicReads) SyncWatermarksIn(ctx context.Context, keyRanges []keyspace.KeyRange) error {
	t := s.t
	t.Refresh()
	if t.b.cluster == nil && s.LeasedIn(keyRanges) {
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
			if r.highWatermark.needsLeaderIn(keyRanges) {
				asked.Go(func() error { return r.highWatermark.sync(ctx) })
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

// LeasedIn reports whether the local high watermarks for the given key ranges are current without contacting
// other brokers. That is so if this broker holds the lease or the only replica of every range that overlaps
// them.
func (s topicReads) LeasedIn(keyRanges []keyspace.KeyRange) bool {
	t := s.t
	if t.b.cluster == nil && !t.Info().KafkaTxns {
		return true
	}
	t.Refresh()
	state := t.state.Load()
	for _, r := range state.activeRanges {
		if r.highWatermark.needsLeaderIn(keyRanges) && !r.highWatermark.leased() {
			return false
		}
	}
	return t.state.Load() == state
}

// needsLeaderIn is like needsLeader, but false unless the range overlaps one of the key ranges.
func (x *highWatermark) needsLeaderIn(keyRanges []keyspace.KeyRange) bool {
	overlaps := slices.ContainsFunc(keyRanges, func(k keyspace.KeyRange) bool {
		_, ok := k.Intersect(x.r.keyRange)
		return ok
	})
	return overlaps && x.needsLeader()
}

// needsLeader reports whether only the leader can tell what readers must see. The store can if it has the only replica of the open segment,
// but it knows nothing of Kafka's transactions.
func (x *highWatermark) needsLeader() bool {
	r := x.r
	open := r.Catalog().Open
	return open != nil && (r.b.cluster != nil && !open.OnlyOn(r.b.owner.Store) || r.view.lagsLeader() && !r.t.Gone())
}

// leased reports whether this process leads the range with a valid read lease, and is writing to the same open
// segment that this broker's readers see.
func (x *highWatermark) leased() bool {
	part := x.r.localReplica.Load()
	if part == nil {
		return false
	}
	seen := x.r.Catalog().Open
	part.Lock()
	defer part.Unlock()
	open, _, serving := part.Committed()
	return serving && seen != nil && seen.ID == open.ID && part.Leased() && !x.r.view.lagsLeader()
}

// LearnFromReplicas raises the high watermarks to the commit offsets of this store's replicas.
// It needs no other broker. A replica shows only records that a leader has declared
// committed (R8), so the result is safe to read but may be behind.
func (s topicReads) LearnFromReplicas() {
	moved := false
	for _, r := range s.t.state.Load().activeRanges {
		if now, ok := r.highWatermark.fromReplica(); ok && r.highWatermark.advance(now) {
			moved = true
		}
	}
	if moved {
		s.t.log.Notifier.Notify()
	}
}

// fromReplica returns the committed end of this store's replica of the open segment, if that is
// past the known high watermark.
func (x *highWatermark) fromReplica() (now logreader.HighWatermark, ok bool) {
	r := x.r
	cr := r.Catalog()
	if cr.Open == nil || cr.Open.OnlyOn(r.b.owner.Store) {
		return now, false
	}
	seg, ok := r.b.store.Segment(cr.Open.ID)
	if !ok {
		return now, false
	}
	end, ok := r.followerIndex.committedEnd(cr)
	if !ok || end <= x.forSegment(cr.Open).End {
		return now, false
	}
	users, err := logreader.LocalReplica{Segment: seg}.UserBefore(end)
	now = logreader.HighWatermark{Open: cr.Open.ID, End: end, Users: users}
	if info := seg.Info(); info.End() == end {
		now.Bytes = info.BatchBytes()
	}
	return now, err == nil
}

// sync blocks until the range's high watermark includes every append acknowledged before the call.
func (x *highWatermark) sync(ctx context.Context) error {
	r := x.r
	if !x.needsLeader() {
		return nil
	}
	spans := r.view.spans()
	return rpc.HighWatermark.OnLeader(ctx, r.b.rpc, rpc.LeaderCall[*peerpb.ReachRequest, *peerpb.ReachResponse]{
		Range: r, Local: r.confirmLeadership, Retry: rpc.RetryAlways,
		Request:  func() *peerpb.ReachRequest { return x.request(spans) },
		Response: func(ctx context.Context, m *peerpb.ReachResponse) error { return x.apply(ctx, m, spans) },
		Resolve: func() (rpc.Range, error) {
			if r.t.Refresh(); !x.needsLeader() {
				return nil, nil
			}
			return r, nil
		},
	})
}

// apply records the high watermark, view and load from a leader's response. If the response refers to a
// segment that is not in the local catalog yet, it syncs the catalog first, because the segment cannot be read
// without its entry. spans are those that the request has named.
func (x *highWatermark) apply(ctx context.Context, m *peerpb.ReachResponse, spans kafkatxn.Spans) error {
	r := x.r
	now := logreader.HighWatermark{Open: ident.SegmentID(m.Segment), End: ident.Offset(m.End), Users: m.Users, Bytes: m.Bytes}
	if !x.catalogHasSegment(now.Open) {
		if err := r.t.barrier(ctx); err != nil {
			return err
		}
		r.t.Refresh()
	}
	r.loadFromPB(m)
	changed, err := r.view.apply(ctx, m.View, spans)
	if x.advance(now) || changed {
		r.t.log.Notifier.Notify()
	}
	return err
}

// catalogHasSegment reports whether the local catalog has caught up with the creation of the given segment.
func (x *highWatermark) catalogHasSegment(id ident.SegmentID) bool {
	x.r.t.Refresh()
	cr := x.r.Catalog()
	return cr.Open == nil || cr.Open.ID >= id
}

// SyncRange blocks until this broker's view of a range includes every append acknowledged before the call. For
// a range that was split or merged, it only brings the catalog up to date.
func (t *Topic) SyncRange(ctx context.Context, id ident.RangeID) error {
	if t.Refresh(); t.b.cluster == nil && !t.Info().KafkaTxns {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, LeaderReadTimeout, leader.ErrNoLeader)
	defer cancel()
	for asked := false; ; asked = true {
		for _, r := range t.ActiveRanges() {
			if r.id == id {
				return r.highWatermark.sync(ctx)
			}
		}
		if asked {
			return nil
		}
		if err := t.barrier(ctx); err != nil { // this broker may not know the range yet
			return err
		}
		t.Refresh()
	}
}

// request returns a request that the leader answers without waiting.
func (x *highWatermark) request(known kafkatxn.Spans) *peerpb.ReachRequest {
	return &peerpb.ReachRequest{Topic: x.r.t.id[:], Range: uint64(x.r.id), KnownSpans: known.Digest()}
}

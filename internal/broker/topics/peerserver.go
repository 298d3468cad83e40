package topics

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// This file contains the handlers for requests from other brokers.

// peerServer handles the requests about topics and ranges that other brokers send.
type peerServer struct{ b *Manager }

func (s peerServer) register() {
	b := s.b
	replicas := replicaServer{b.store}
	rpc.Produce.Handle(b.rpc, s.handleProduce)
	rpc.Deliver.Handle(b.rpc, s.handleDelivery)
	rpc.PartitionStep.Handle(b.rpc, s.handleStep)
	rpc.PartitionTxns.Handle(b.rpc, s.handlePartitionTxns)
	rpc.WriteKey.Handle(b.rpc, s.handleKeyWrites)
	rpc.WriteKeys.Handle(b.rpc, s.handleKeyWrites)
	rpc.HighWatermark.Handle(b.rpc, s.handleHighWatermark)
	rpc.Reshape.Handle(b.rpc, func(ctx context.Context, q *peerpb.ReshapeRequest) (*peerpb.Done, error) {
		return &peerpb.Done{}, s.handleReshape(ctx, q)
	})
	rpc.Compact.Handle(b.rpc, s.handleCompact)
	rpc.TakeOver.Handle(b.rpc, s.handleTakeOver)
	rpc.ReadSegment.HandleWithPayload(b.rpc, replicas.handleRead)
	rpc.SeekSegment.Handle(b.rpc, replicas.handleSeek)
	rpc.CountRecords.Handle(b.rpc, replicas.handleCount)
	rpc.RefreshTopic.Handle(b.rpc, s.handleRefresh)
	rpc.WrittenTopics.Handle(b.rpc, func(context.Context, *peerpb.Done) (*peerpb.WrittenTopics, error) { return b.writeReports.take(), nil })
	rpc.HoldAppends.Handle(b.rpc, b.cutHolds.handleHold)
	rpc.ReleaseAppends.Handle(b.rpc, b.cutHolds.handleRelease)
	rpc.Stopped.Handle(b.rpc, s.handleStopped)
}

// peerError reports a replica that lacks the requested records as unavailable, so that the caller tries another or retries.
func peerError(err error) error {
	if errors.Is(err, logreader.ErrShortReplica) || errors.Is(err, storage.ErrOutOfRange) {
		return status.New(status.Unavailable, "%w", err)
	}
	return err
}

func (s peerServer) handleCompact(ctx context.Context, q *peerpb.CompactRequest) (*peerpb.CompactResponse, error) {
	r, err := s.b.ActiveRange(q.Topic, q.Range)
	if err != nil {
		return nil, err
	}
	if !r.RemoteLeader().IsZero() {
		return nil, leader.ErrNotLeader
	}
	return r.compaction.handleRequest(ctx, q)
}

func (s peerServer) handleTakeOver(ctx context.Context, q *peerpb.TakeRequest) (*peerpb.Done, error) {
	r, err := s.b.ActiveRange(q.Topic, q.Range)
	if err != nil {
		return nil, err
	}
	return &peerpb.Done{}, r.EnsureLeader(ctx)
}

// ActiveRange returns the active range that a peer request refers to. If the range is unknown, it refreshes the
// topic once and then returns leader.ErrNotLeader.
func (b *Manager) ActiveRange(topic []byte, id uint64) (*Range, error) {
	for attempt := 0; ; attempt++ {
		b.mu.RLock()
		t := b.topics[membership.StoreOf(topic)]
		b.mu.RUnlock()
		if t != nil {
			for _, r := range t.state.Load().activeRanges {
				if r.id == ident.RangeID(id) {
					return r, nil
				}
			}
		}
		if attempt > 0 {
			return nil, leader.ErrNotLeader
		}
		if t != nil {
			t.Refresh()
		}
	}
}

// handleProduce handles an append or producer fence forwarded by another broker.
func (s peerServer) handleProduce(m peer.Message, reply rpc.Reply) {
	var q peerpb.ProduceRequest
	if err := q.UnmarshalVT(m.Body); err != nil {
		reply.Fail(err)
		return
	}
	r, err := s.b.ActiveRange(q.Topic, q.Range)
	if err != nil {
		reply.Fail(err)
		return
	}
	done := func(res leader.Result, err error) {
		switch {
		case err == nil:
			reply.Send(&peerpb.ProduceResponse{
				AppendTimeUs: int64(res.AppendTime), Repeated: res.Duplicate, ShortWindowUs: res.ShortWindow.Microseconds(),
				Epoch: uint64(res.Version.Epoch), Offset: uint64(res.Version.Offset), Ids: res.IDs, KafkaOffset: res.KafkaOffset,
				Duplicates: res.Dropped,
			}, nil)
		case leader.AsRejection(err) != nil:
			reply.Send(rejectionToPB(err), nil)
		default:
			reply.Fail(err)
		}
	}
	var a leader.Append
	if len(q.FenceProducer) > 0 {
		a = leader.Fence(batch.ProducerID(membership.StoreOf(q.FenceProducer)), q.FenceSession, r.Catalog().KeyRange, s.b.replicas.Now(), done)
	} else if a, err = r.t.acceptTrusted(m.Payload, done); err == nil {
		a.UploadKey, a.Priority, a.WantIDs = string(q.UploadKey), batch.Priority(min(q.Priority, uint32(batch.Freeing))), q.WantIds
		err = cmp.Or(a.SetCondition(r.t.Info(), keyindex.Condition{IfAbsent: q.IfAbsent, IfVersion: q.IfVersion}), a.SetPredecessor(r.t.Info(), q.After))
	}
	if err == nil {
		err = r.SubmitFromPeer(a)
	}
	if err != nil {
		s.b.RejectAppend(&a, err)
	}
}

// SubmitFromPeer submits an append forwarded by another broker. It fails unless this broker leads the range or
// is expected to take it over.
func (r *Range) SubmitFromPeer(a leader.Append) error {
	part := r.lock()
	defer part.UnlockAfterAppend()
	return r.leader.AppendForwarded(a)
}

// hasSnapshot reports whether the open segment of a locally led range contains a snapshot of the producer
// state. If it has none, it starts to write one.
func (r *Range) hasSnapshot() bool {
	part := r.lock()
	defer part.FlushAndUnlock()
	r.leader.EnsureSnapshot()
	return r.leader.HasSnapshot()
}

// handleHighWatermark returns the high watermark of a locally led range to another broker. If q.WaitMs is set,
// it waits up to that long for the high watermark to pass the one that the caller knows.
func (s peerServer) handleHighWatermark(ctx context.Context, q *peerpb.ReachRequest) (*peerpb.ReachResponse, error) {
	r, err := s.b.ActiveRange(q.Topic, q.Range)
	if err != nil {
		return nil, err
	}
	until := time.Now().Add(min(time.Duration(q.WaitMs)*time.Millisecond, leader.AppendTimeout))
	for {
		changed := r.t.log.Notifier.Watch()
		cr := r.Catalog()
		if cr.Open == nil || !r.remoteLeaderOf(cr).IsZero() {
			return nil, leader.ErrNotLeader
		}
		// A long poll need not be linearizable, so it proceeds even if leadership is unconfirmed.
		if ok, err := r.confirmLeadership(ctx); err != nil || !ok && q.WaitMs == 0 {
			return nil, errors.Join(err, leader.ErrNotLeader)
		}
		now := r.t.highWatermarkOf(cr)
		known, view := leader.Position{Segment: ident.SegmentID(q.KnownSegment), End: ident.Offset(q.KnownEnd)}, r.view.load()
		isNews := now.Open != known.Segment || now.End > known.End
		if r.view.used() { // the caller's readers get no further than the view
			isNews = view != nil && known.Before(view.at)
		}
		left := time.Until(until)
		if left <= 0 || isNews {
			res := &peerpb.ReachResponse{
				Segment: uint64(now.Open), End: uint64(now.End), Users: now.Users, Bytes: now.Bytes, Carried: r.hasSnapshot(),
				View: view.message(q.KnownSpans),
			}
			r.loadToPB(res)
			return res, nil
		}
		timer := time.NewTimer(left)
		select {
		case <-changed:
		case <-timer.C:
		case <-ctx.Done():
			until = time.Now()
		}
		timer.Stop()
	}
}

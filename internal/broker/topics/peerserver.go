package topics

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// This file contains the handlers for requests from other brokers.

// HandlePeerRequest handles a request from another broker. Appends are submitted on the calling goroutine,
// without blocking, which preserves their order. Other requests run in their own goroutine.
func (b *Manager) HandlePeerRequest(m *peer.Message, answer func(peer.Message, error)) {
	switch m.Type {
	case membership.TypeProduce:
		b.handleProduce(m, answer)
		return
	case membership.TypeDeliver:
		b.handleDelivery(m, answer)
		return
	case membership.TypeWriteKey, membership.TypeWriteKeys:
		b.handleKeyWrites(m, answer)
		return
	}
	b.RespondAsync(b.ctx, m, answer, func(ctx context.Context) (wire.Message, []byte, error) { return b.handleBlockingRequest(ctx, m) })
}

// RespondAsync runs serve in a goroutine, under the leader's append timeout, and sends its result as the
// response to m.
func (b *Manager) RespondAsync(
	ctx context.Context, m *peer.Message, answer func(peer.Message, error), serve func(context.Context) (wire.Message, []byte, error),
) {
	b.SpawnOr(func() {
		ctx, cancel := context.WithTimeout(ctx, leader.AppendTimeout)
		defer cancel()
		res, payload, err := serve(ctx)
		if errors.Is(err, logreader.ErrShortReplica) || errors.Is(err, storage.ErrOutOfRange) {
			err = status.New(status.Unavailable, "%w", err)
		}
		if err != nil {
			answer(peer.Message{}, err)
			return
		}
		body, err := membership.Marshal(res)
		answer(peer.Message{Type: m.Type, Body: body, Payload: payload}, err)
	}, func() { answer(peer.Message{}, errClosed) })
}

// handleBlockingRequest handles the request types that may block.
func (b *Manager) handleBlockingRequest(ctx context.Context, m *peer.Message) (wire.Message, []byte, error) {
	switch m.Type {
	case membership.TypeReach:
		return decodeAndHandle(m, &peerpb.ReachRequest{}, func(q *peerpb.ReachRequest) (wire.Message, error) { return b.handleHighWatermark(ctx, q) })
	case membership.TypeRefresh:
		return decodeAndHandle(m, &peerpb.ReachRequest{}, func(q *peerpb.ReachRequest) (wire.Message, error) { return b.handleRefresh(ctx, q) })
	case membership.TypeWritten:
		return b.takeWritten(), nil, nil
	case membership.TypeHold:
		return decodeAndHandle(m, &peerpb.HoldRequest{}, func(q *peerpb.HoldRequest) (wire.Message, error) { return b.cutHolds.handleHold(q), nil })
	case membership.TypeRelease:
		return decodeAndHandle(m, &peerpb.HoldRequest{}, func(q *peerpb.HoldRequest) (wire.Message, error) { return b.cutHolds.handleRelease(q) })
	case membership.TypeRead:
		return b.handleRead(m)
	case membership.TypeSeek:
		return decodeAndHandle(m, &peerpb.SeekRequest{}, func(q *peerpb.SeekRequest) (wire.Message, error) {
			seg, err := b.segment(q.Segment)
			if err != nil {
				return nil, err
			}
			at, err := logreader.LocalReplica{Segment: seg}.SeekTime(ident.Timestamp(q.TimeUs), ident.Offset(q.End))
			return &peerpb.SeekResponse{Offset: uint64(at)}, err
		})
	case membership.TypeCount:
		return decodeAndHandle(m, &peerpb.CountRequest{}, func(q *peerpb.CountRequest) (wire.Message, error) {
			seg, err := b.segment(q.Segment)
			if err != nil {
				return nil, err
			}
			n, err := logreader.LocalReplica{Segment: seg}.UserBefore(ident.Offset(q.Offset))
			return &peerpb.CountResponse{Users: n}, err
		})
	case membership.TypeReshape:
		return decodeAndHandle(m, &peerpb.ReshapeRequest{}, func(q *peerpb.ReshapeRequest) (wire.Message, error) {
			return &peerpb.Done{}, b.handleReshape(ctx, q)
		})
	case membership.TypeCompact:
		return decodeAndHandle(m, &peerpb.CompactRequest{}, func(q *peerpb.CompactRequest) (wire.Message, error) {
			r, err := b.ActiveRange(q.Topic, q.Range)
			if err == nil && !r.RemoteLeader().IsZero() {
				err = leader.ErrNotLeader
			}
			if err != nil {
				return nil, err
			}
			return r.handleCompact(ctx, q)
		})
	case membership.TypeTake:
		return decodeAndHandle(m, &peerpb.TakeRequest{}, func(q *peerpb.TakeRequest) (wire.Message, error) {
			r, err := b.ActiveRange(q.Topic, q.Range)
			if err != nil {
				return nil, err
			}
			return &peerpb.Done{}, r.ensureLeader(ctx)
		})
	case membership.TypeCloseProducer:
		return decodeAndHandle(m, &peerpb.CloseProducerRequest{}, func(q *peerpb.CloseProducerRequest) (wire.Message, error) {
			r, err := b.ActiveRange(q.Topic, q.Range)
			if err == nil {
				r.closeProducer(batch.ProducerID(membership.StoreOf(q.Producer)), q.Session)
			}
			return &peerpb.Done{}, err
		})
	}
	return nil, nil, status.New(status.ProtocolViolation, "unexpected peer request type %d", m.Type)
}

// decodeAndHandle decodes the body of m into q and passes it to f.
func decodeAndHandle[M wire.Message](m *peer.Message, q M, f func(M) (wire.Message, error)) (wire.Message, []byte, error) {
	if err := q.UnmarshalVT(m.Body); err != nil {
		return nil, nil, err
	}
	res, err := f(q)
	return res, nil, err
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
func (b *Manager) handleProduce(m *peer.Message, answer func(peer.Message, error)) {
	var q peerpb.ProduceRequest
	if err := q.UnmarshalVT(m.Body); err != nil {
		answer(peer.Message{}, err)
		return
	}
	r, err := b.ActiveRange(q.Topic, q.Range)
	if err != nil {
		answer(peer.Message{}, err)
		return
	}
	done := func(res leader.Result, err error) {
		out := &peerpb.ProduceResponse{
			AppendTimeUs: int64(res.AppendTime), Repeated: res.Duplicate, ShortWindowUs: res.ShortWindow.Microseconds(),
			Epoch: uint64(res.Version.Epoch), Offset: uint64(res.Version.Offset),
		}
		if leader.AsRejection(err) != nil {
			out, err = rejectionToPB(err), nil
		}
		body, merr := membership.Marshal(out)
		answer(peer.Message{Type: membership.TypeProduce, Body: body}, errors.Join(err, merr))
	}
	var a leader.Append
	if len(q.FenceProducer) > 0 {
		a = leader.Fence(batch.ProducerID(membership.StoreOf(q.FenceProducer)), q.FenceSession, r.catalogRange().KeyRange, b.replicas.Now(), done)
	} else if a, err = r.t.acceptTrusted(m.Payload, done); err == nil {
		a.UploadKey, a.Priority = string(q.UploadKey), batch.Priority(min(q.Priority, uint32(batch.Freeing)))
		err = a.SetCondition(r.t.Info(), leader.Condition{IfAbsent: q.IfAbsent, IfVersion: q.IfVersion})
	}
	if err == nil {
		err = r.SubmitFromPeer(a)
	}
	if err != nil {
		b.RejectAppend(&a, err)
	}
}

// SubmitFromPeer submits an append forwarded by another broker. It fails unless this broker leads the range or
// is expected to take it over.
func (r *Range) SubmitFromPeer(a leader.Append) error {
	part := r.lock()
	defer part.UnlockAfterAppend()
	return r.AppendForwarded(a)
}

// hasSnapshot reports whether the open segment of a locally led range contains a snapshot of the producer
// state.
func (r *Range) hasSnapshot() bool {
	part := r.lock()
	defer part.FlushAndUnlock()
	return r.HasSnapshot()
}

func (b *Manager) segment(id uint64) (*storage.Segment, error) {
	seg, ok := b.store.Segment(ident.SegmentID(id))
	if !ok {
		return nil, status.New(status.Unavailable, "segment %d not found on this node", id)
	}
	return seg, nil
}

func (b *Manager) handleRead(m *peer.Message) (wire.Message, []byte, error) {
	var q peerpb.ReadRequest
	if err := q.UnmarshalVT(m.Body); err != nil {
		return nil, nil, err
	}
	seg, err := b.segment(q.Segment)
	if err != nil {
		return nil, nil, err
	}
	list, err := seg.Read(ident.Offset(q.Offset), storage.Limit{Bytes: int(q.MaxBytes), Records: int(q.MaxRecords)})
	if err != nil {
		return nil, nil, err
	}
	defer list.Release()
	return &peerpb.Done{}, bytes.Join(list.List, nil), nil
}

// handleHighWatermark returns the high watermark of a locally led range to another broker. If q.WaitMs is set,
// it waits up to that long for the high watermark to pass the one that the caller knows.
func (b *Manager) handleHighWatermark(ctx context.Context, q *peerpb.ReachRequest) (wire.Message, error) {
	r, err := b.ActiveRange(q.Topic, q.Range)
	if err != nil {
		return nil, err
	}
	until := time.Now().Add(min(time.Duration(q.WaitMs)*time.Millisecond, leader.AppendTimeout))
	for {
		changed := r.t.log.Notifier.Watch()
		cr := r.catalogRange()
		if cr.Open == nil || !r.remoteLeaderOf(cr).IsZero() {
			return nil, leader.ErrNotLeader
		}
		// A long poll need not be linearizable, so it proceeds even if leadership is unconfirmed.
		if ok, err := r.confirmLeadership(ctx); err != nil || !ok && q.WaitMs == 0 {
			return nil, errors.Join(err, leader.ErrNotLeader)
		}
		now := r.t.highWatermarkOf(cr)
		left := time.Until(until)
		if left <= 0 || uint64(now.Open) != q.KnownSegment || uint64(now.End) > q.KnownEnd {
			res := &peerpb.ReachResponse{
				Segment: uint64(now.Open), End: uint64(now.End), Users: now.Users, Bytes: now.Bytes, Carried: r.hasSnapshot(),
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

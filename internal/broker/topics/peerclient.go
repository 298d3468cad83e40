package topics

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// This file contains the requests that this broker sends to other brokers. The handlers are in peerserver.go.

// RemoteLeader returns the store that leads the range or is expected to take it over. It returns zero if that
// is the local store or if there is no candidate.
func (r *Range) RemoteLeader() ident.StoreID { return r.remoteLeaderOf(r.catalogRange()) }

func (r *Range) remoteLeaderOf(cr *catalog.Range) ident.StoreID {
	if s := r.b.members.LeaderOf(cr); s != r.b.owner.Store {
		return s
	}
	return ident.StoreID{}
}

// forward sends an append to the range's remote leader, without waiting for the response.
func (r *Range) forward(to ident.StoreID, a leader.Append) {
	method, produce := rpc.Produce, &peerpb.ProduceRequest{Topic: r.t.id[:], Range: uint64(r.id)}
	req := wire.Message(produce)
	var err error
	payload := a.Batch
	switch {
	case a.Delivery != nil:
		method, payload = rpc.Deliver, a.Delivery.Encode()
	case len(a.Ops) > 0:
		method, req, err = r.keyRequest(&a)
	case a.Fences:
		produce.FenceProducer, produce.FenceSession = a.Producer().ID[:], a.Producer().Session
	default:
		produce.IfAbsent, produce.IfVersion, produce.UploadKey = a.If().IfAbsent, a.If().IfVersion, []byte(a.UploadKey)
		produce.Priority = uint32(a.Priority)
	}
	if err == nil {
		// The leader modifies only its own copy of the batch, so a.Batch can be sent again.
		typ := method.Number
		err = method.Start(r.b.rpc, to, req, payload, func(m peer.Message, err error) {
			m.Type = typ
			r.onForwardResponse(a, m, err)
		})
	}
	if err != nil {
		r.b.continueAppend(&a, func() { r.b.RejectAppend(&a, err) })
	}
}

// onForwardResponse handles the response to a forwarded append. The append is retried if it certainly had no
// effect, or if its outcome is unknown but a retry would be deduplicated. Otherwise it is completed.
func (r *Range) onForwardResponse(a leader.Append, m peer.Message, err error) {
	answer := leader.Completion{Append: a, Err: err}
	if err == nil {
		answer.Result, answer.Err = parseForwardResponse(&a, &m)
	}
	code := status.CodeOf(err)
	if code == status.Overloaded || code == status.FrameTooLarge {
		// These errors can be reported synchronously, while the sender still holds the range lock, so reject
		// the append in another goroutine.
		r.b.continueAppend(&a, func() { r.b.RejectAppend(&a, err) })
		return
	}
	if code == status.Unavailable || code == status.Unknown && a.Producer() != nil {
		if code == status.Unknown {
			r.b.ambiguousProducers.add(a.Producer().ID)
			a.Ambiguous = true
		}
		r.b.continueAppend(&a, func() { r.retryAppend(a) })
		return
	}
	r.b.completeAppend(&answer, r.b.replicas.Now(), nil)
}

// parseForwardResponse decodes the leader's response to a forwarded append or key write.
func parseForwardResponse(a *leader.Append, m *peer.Message) (leader.Result, error) {
	if len(a.Ops) > 0 {
		return parseKeyResponse(a, m.Type, m.Body)
	}
	if a.Delivery != nil {
		receipt, err := outbox.DecodeReceipt(m.Body)
		return leader.Result{Receipt: receipt}, err
	}
	var res peerpb.ProduceResponse
	err := res.UnmarshalVT(m.Body)
	if err == nil && res.Code != "" {
		err = rejectionFromPB(&res)
	}
	version := keyindex.Version{Epoch: ident.Epoch(res.Epoch), Offset: ident.Offset(res.Offset)}
	return leader.Result{
		AppendTime: ident.Timestamp(res.AppendTimeUs), Duplicate: res.Repeated, Version: version,
		ShortWindow: time.Duration(res.ShortWindowUs) * time.Microsecond,
	}, err
}

// highWatermarkRequest returns a request that the leader answers without waiting.
func (r *Range) highWatermarkRequest() *peerpb.ReachRequest {
	return &peerpb.ReachRequest{Topic: r.t.id[:], Range: uint64(r.id)}
}

// applyHighWatermark records the high watermark and load from a leader's response. If the response refers to a
// segment that is not in the local catalog yet, it syncs the catalog first, because the segment cannot be read
// without its entry.
func (r *Range) applyHighWatermark(ctx context.Context, m *peerpb.ReachResponse) error {
	now := logreader.HighWatermark{Open: ident.SegmentID(m.Segment), End: ident.Offset(m.End), Users: m.Users, Bytes: m.Bytes}
	if !r.catalogHasSegment(now.Open) {
		if err := r.t.barrier(ctx); err != nil {
			return err
		}
		r.t.Refresh()
	}
	r.loadFromPB(m)
	if r.highWatermark.advance(now) {
		r.t.log.Notifier.Notify()
	}
	return nil
}

// catalogHasSegment reports whether the local catalog has caught up with the creation of the given segment.
func (r *Range) catalogHasSegment(id ident.SegmentID) bool {
	r.t.Refresh()
	cr := r.catalogRange()
	return cr.Open == nil || cr.Open.ID >= id
}

// remoteReplica reads a segment's replica on another store.
type remoteReplica struct {
	b     *Manager
	id    ident.SegmentID
	store ident.StoreID
}

// Read implements logreader.Replica.
func (c *remoteReplica) Read(from ident.Offset, l storage.Limit) (storage.Batches, error) {
	_, payload, err := rpc.ReadSegment.CallForPayload(c.b.ctx, c.b.rpc, c.store, &peerpb.ReadRequest{
		Segment: uint64(c.id), Offset: uint64(from), MaxBytes: uint32(min(l.Bytes, logreader.MaxFetchBytes)), MaxRecords: uint32(min(l.Records, 1<<30)),
	})
	if err != nil {
		return storage.Batches{}, err
	}
	var out storage.Batches
	for len(payload) > 0 {
		h, err := batch.ParseHeader(payload)
		if err != nil || int(h.Size) > len(payload) {
			return storage.Batches{}, status.New(status.ProtocolViolation, "store %v sent an invalid batch: %w", c.store, err)
		}
		out.List = append(out.List, payload[:h.Size:h.Size])
		payload = payload[h.Size:]
	}
	return out, nil
}

// SeekTime implements logreader.Replica.
func (c *remoteReplica) SeekTime(at ident.Timestamp, end ident.Offset) (ident.Offset, error) {
	res, err := rpc.SeekSegment.Call(c.b.ctx, c.b.rpc, c.store, &peerpb.SeekRequest{Segment: uint64(c.id), TimeUs: int64(at), End: uint64(end)})
	return ident.Offset(res.Offset), err
}

// UserBefore implements logreader.Replica.
func (c *remoteReplica) UserBefore(at ident.Offset) (uint64, error) {
	res, err := rpc.CountRecords.Call(c.b.ctx, c.b.rpc, c.store, &peerpb.CountRequest{Segment: uint64(c.id), Offset: uint64(at)})
	return res.Users, err
}

// abdicate asks the other replicas of the open segment, one at a time, to take over a range that this process
// can no longer serve, for example because its disk is full. It tries those with disk space first.
func (b *Manager) abdicate(r *Range) {
	b.Spawn(func() {
		cr := r.catalogRange()
		// If a request has succeeded since this epoch, the local catalog is stale. Another would depose the successor.
		if cr.Open == nil || b.cluster == nil || r.abdicated.Load() == uint64(cr.Epoch) {
			return
		}
		withSpace := slices.DeleteFunc(slices.Clone(cr.Open.Replicas), b.members.Full)
		full := slices.DeleteFunc(slices.Clone(cr.Open.Replicas), func(s ident.StoreID) bool { return !b.members.Full(s) })
		for _, s := range append(withSpace, full...) {
			if s.IsZero() || s == b.owner.Store || !b.members.Alive(s) {
				continue
			}
			if _, err := rpc.TakeOver.Call(b.ctx, b.rpc, s, &peerpb.TakeRequest{Topic: r.t.id[:], Range: uint64(r.id)}); err == nil {
				r.abdicated.Store(uint64(cr.Epoch))
				return
			}
		}
	})
}

// rejectionToPB encodes an error together with its retry details. rejectionFromPB decodes it.
func rejectionToPB(err error) *peerpb.ProduceResponse {
	m := &peerpb.ProduceResponse{Code: string(status.CodeOf(err)), Message: err.Error()}
	if r := leader.AsRejection(err); r != nil {
		m.Message, m.Appended = r.Err.Message, r.Appended
		for _, c := range r.Cuts {
			m.Cuts = append(m.Cuts, uint64(c))
		}
	}
	return m
}

func rejectionFromPB(m *peerpb.ProduceResponse) error {
	err := status.New(status.Code(m.Code), "%s", m.Message)
	if len(m.Cuts)+len(m.Appended) == 0 {
		return err
	}
	r := &leader.Rejection{Err: err, Appended: m.Appended}
	for _, c := range m.Cuts {
		r.Cuts = append(r.Cuts, ident.Position(c))
	}
	return r
}

package topics

import (
	"bytes"
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// This file reads the replicas of segments across nodes: remoteReplica sends the requests, and replicaServer answers them.

// remoteReplica reads a segment's replica on another store.
type remoteReplica struct {
	b     *Manager
	id    ident.SegmentID
	store ident.StoreID
}

// Read implements logreader.Replica.
func (c *remoteReplica) Read(from ident.Offset, l storage.Limit) (storage.Batches, error) {
	var payload []byte
	err := c.b.proximity.call(c.store, func(ctx context.Context) (err error) {
		_, payload, err = rpc.ReadSegment.CallForPayload(ctx, c.b.rpc, c.store, &peerpb.ReadRequest{
			Segment: uint64(c.id), Offset: uint64(from), MaxBytes: uint32(min(l.Bytes, logreader.MaxFetchBytes)), MaxRecords: uint32(min(l.Records, 1<<30)),
		})
		return err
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
	var res *peerpb.SeekResponse
	err := c.b.proximity.call(c.store, func(ctx context.Context) (err error) {
		res, err = rpc.SeekSegment.Call(ctx, c.b.rpc, c.store, &peerpb.SeekRequest{Segment: uint64(c.id), TimeUs: int64(at), End: uint64(end)})
		return err
	})
	return ident.Offset(res.Offset), err
}

// UserBefore implements logreader.Replica.
func (c *remoteReplica) UserBefore(at ident.Offset) (uint64, error) {
	var res *peerpb.CountResponse
	err := c.b.proximity.call(c.store, func(ctx context.Context) (err error) {
		res, err = rpc.CountRecords.Call(ctx, c.b.rpc, c.store, &peerpb.CountRequest{Segment: uint64(c.id), Offset: uint64(at)})
		return err
	})
	return res.Users, err
}

// replicaServer serves the segments of the local store to other nodes.
type replicaServer struct{ store *storage.Store }

func (s replicaServer) segment(id uint64) (*storage.Segment, error) {
	seg, ok := s.store.Segment(ident.SegmentID(id))
	if !ok {
		return nil, status.New(status.Unavailable, "segment %d not found on this node", id)
	}
	return seg, nil
}

func (s replicaServer) handleRead(_ context.Context, q *peerpb.ReadRequest) (*peerpb.Done, []byte, error) {
	seg, err := s.segment(q.Segment)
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

func (s replicaServer) handleSeek(_ context.Context, q *peerpb.SeekRequest) (*peerpb.SeekResponse, error) {
	seg, err := s.segment(q.Segment)
	if err != nil {
		return nil, err
	}
	at, err := logreader.LocalReplica{Segment: seg}.SeekTime(ident.Timestamp(q.TimeUs), ident.Offset(q.End))
	return &peerpb.SeekResponse{Offset: uint64(at)}, err
}

func (s replicaServer) handleCount(_ context.Context, q *peerpb.CountRequest) (*peerpb.CountResponse, error) {
	seg, err := s.segment(q.Segment)
	if err != nil {
		return nil, err
	}
	n, err := logreader.LocalReplica{Segment: seg}.UserBefore(ident.Offset(q.Offset))
	return &peerpb.CountResponse{Users: n}, err
}

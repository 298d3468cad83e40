package coordhost

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/queue"
)

// messagesOf returns an empty request and an empty response for a request type.
func messagesOf(t wire.Type) (request, answer wire.Message) {
	switch t {
	case coord.TypeQueuePart:
		return &peerpb.QueuePartRequest{}, &peerpb.QueuePartResponse{}
	case coord.TypeMoveReader:
		return &peerpb.MoveReaderRequest{}, &peerpb.MoveReaderResponse{}
	case coord.TypeKafkaGroup:
		return &peerpb.KafkaGroupRequest{}, &peerpb.KafkaGroupResponse{}
	case coord.TypeRelay:
		return &peerpb.RelayRequest{}, &peerpb.RelayResponse{}
	}
	return wire.New(t), wire.New(t + 1)
}

// Forward sends a group or queue request to the broker that coordinates it and returns the response. part
// selects the shard of a sharded queue. If ctx is done or the call times out, the request is canceled on the
// other broker.
func (h *Host) Forward(ctx context.Context, to ident.StoreID, part queue.Part, t wire.Type, request wire.Message) (wire.Message, error) {
	message, err := rpc.Marshal(request)
	if err != nil {
		return nil, err
	}
	_, answer := messagesOf(t)
	q := &peerpb.CoordinateRequest{Type: uint32(t), Message: message, Part: uint32(part.Number), Parts: uint32(part.Of)}
	res, err := rpc.Coordinate.Call(ctx, h.cfg.RPC, to, q)
	if err == nil {
		err = answer.UnmarshalVT(*res)
	}
	return answer, err
}

// Handler serves a group or queue request that another broker has sent with Forward.
type Handler func(ctx context.Context, part queue.Part, request wire.Message) (wire.Message, error)

// Serve passes the requests that other brokers forward to handle. It may be called only once.
func (h *Host) Serve(handle Handler) {
	rpc.Coordinate.Handle(h.cfg.RPC, func(ctx context.Context, q *peerpb.CoordinateRequest) (*rpc.Encoded, error) {
		return serveForwarded(ctx, handle, q)
	})
}

// serveForwarded passes a forwarded request to the local coordinator.
func serveForwarded(ctx context.Context, handle Handler, q *peerpb.CoordinateRequest) (*rpc.Encoded, error) {
	request, _ := messagesOf(wire.Type(q.Type))
	if request == nil {
		return nil, leader.ErrNotLeader
	}
	if err := request.UnmarshalVT(q.Message); err != nil {
		return nil, err
	}
	res, err := handle(ctx, queue.Part{Number: int(q.Part), Of: int(q.Parts)}, request)
	if err != nil {
		return nil, err
	}
	body, err := rpc.Marshal(res)
	return (*rpc.Encoded)(&body), err
}

package coordhost

import (
	"context"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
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

// claimGrace is how long a canceled claim waits for the coordinator's response. That may be on its way with leased jobs, which
// would lose an attempt if it were dropped.
const claimGrace = 500 * time.Millisecond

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
	var grace time.Duration
	if t == wire.TypeClaimRequest {
		grace = claimGrace
	}
	res, err := rpc.Coordinate.CallWithGrace(ctx, h.cfg.RPC, to, q, grace)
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

// callLivePeers calls f concurrently for each other node that does not seem to have failed, and waits for the calls.
func (h *Host) callLivePeers(f func(*catalog.Node)) {
	var calls sync.WaitGroup
	for _, n := range h.cfg.Control.Nodes() {
		if n.Store != h.cfg.Self && !n.Lost && h.cfg.Members.Alive(n.Store) && !h.cfg.Members.Silent(n.Store) {
			calls.Go(func() { f(n) })
		}
	}
	calls.Wait()
}

// EndRemoteClaims ends the waits of a worker's claims on the other nodes. A node that cannot be reached is no error: it probably
// has none of them, and the worker repeats the request for as long as a claim waits.
func (h *Host) EndRemoteClaims(ctx context.Context, m *quirev1.EndClaimsRequest) {
	h.callLivePeers(func(n *catalog.Node) { _, _ = rpc.EndClaims.Call(ctx, h.cfg.RPC, n.Store, m) })
}

// ServeEndClaims passes the calls of EndRemoteClaims at other nodes to end. It may be called only once.
func (h *Host) ServeEndClaims(end func(*quirev1.EndClaimsRequest)) {
	rpc.EndClaims.Handle(h.cfg.RPC, func(_ context.Context, m *quirev1.EndClaimsRequest) (*peerpb.Done, error) {
		end(m)
		return &peerpb.Done{}, nil
	})
}

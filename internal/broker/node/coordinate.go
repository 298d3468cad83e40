package node

import (
	"context"
	"errors"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/backups"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/queue"
)

// CoordinatorHooks are the callbacks through which the broker uses its group and queue coordinator.
type CoordinatorHooks struct {
	// Handle handles a group or queue request that another broker sent with Forward.
	Handle func(ctx context.Context, part queue.Part, request wire.Message) (wire.Message, error)
	// AskRelays reports on unfinished transactions, and can pause new ones.
	AskRelays backups.AskRelaysFunc
	// RetentionHolds reports which records groups and queues still need.
	RetentionHolds topics.RetentionHoldFunc
	// Rescue copies the open jobs of queues that compaction is about to remove from the log.
	Rescue topics.RescueFunc
	// HandOver releases the groups and queues that this broker coordinates. It calls move to transfer
	// leadership of the ranges that store their state.
	HandOver func(ctx context.Context, move func(context.Context))
}

// SetCoordinator installs the coordinator. Until then, forwarded requests are rejected.
func (b *Broker) SetCoordinator(c CoordinatorHooks) { b.coordinator.Store(&c) }

// TypeQueuePart is the type of the requests that brokers send to each other about one shard of a sharded queue
// (peerpb.QueuePartRequest). No client request has this type.
const TypeQueuePart wire.Type = 0

// TypeMoveReader is the type of peerpb.MoveReaderRequest, which only brokers send. The native protocol must not use
// this number for a group or queue request.
const TypeMoveReader wire.Type = 170

// messagesOf returns an empty request and an empty response for a request type.
func messagesOf(t wire.Type) (request, answer wire.Message) {
	switch t {
	case TypeQueuePart:
		return &peerpb.QueuePartRequest{}, &peerpb.QueuePartResponse{}
	case TypeMoveReader:
		return &peerpb.MoveReaderRequest{}, &peerpb.MoveReaderResponse{}
	case TypeRelay:
		return &peerpb.RelayRequest{}, &peerpb.RelayResponse{}
	}
	return wire.New(t), wire.New(t + 1)
}

// Forward sends a group or queue request to the broker that coordinates it and returns the response. part
// selects the shard of a sharded queue. If ctx is done or the call times out, the request is canceled on the
// other broker.
func (b *Broker) Forward(ctx context.Context, to ident.StoreID, part queue.Part, t wire.Type, request wire.Message) (wire.Message, error) {
	message, err := rpc.Marshal(request)
	if err != nil {
		return nil, err
	}
	_, answer := messagesOf(t)
	q := &peerpb.CoordinateRequest{Type: uint32(t), Message: message, Part: uint32(part.Number), Parts: uint32(part.Of)}
	res, err := rpc.Coordinate.Call(ctx, b.rpc, to, q)
	if err == nil {
		err = answer.UnmarshalVT(*res)
	}
	return answer, err
}

// handleCoordinate passes a forwarded request to the local coordinator.
func (b *Broker) handleCoordinate(ctx context.Context, q *peerpb.CoordinateRequest) (*rpc.Encoded, error) {
	h := b.coordinator.Load()
	request, _ := messagesOf(wire.Type(q.Type))
	if h == nil || request == nil {
		return nil, leader.ErrNotLeader
	}
	if err := request.UnmarshalVT(q.Message); err != nil {
		return nil, err
	}
	res, err := h.Handle(ctx, queue.Part{Number: int(q.Part), Of: int(q.Parts)}, request)
	if err != nil {
		return nil, err
	}
	body, err := rpc.Marshal(res)
	return (*rpc.Encoded)(&body), err
}

var errNoCoordinator = errors.New("the group and queue coordinator has not started yet")

// retentionHolds asks the coordinator which records of a topic its groups and queues still need, so that
// retention keeps them. It fails until a coordinator is installed.
func (b *Broker) retentionHolds(ctx context.Context, topic ident.TopicID) ([]cursors.Cursor, []keyindex.Place, error) {
	h := b.coordinator.Load()
	if h == nil {
		return nil, nil, errNoCoordinator
	}
	return h.RetentionHolds(ctx, topic)
}

// rescueOpenJobs implements topics.RescueFunc. A broker without a coordinator has no queues.
func (b *Broker) rescueOpenJobs(ctx context.Context, topic ident.TopicID, before keyindex.Place) error {
	if h := b.coordinator.Load(); h != nil && h.Rescue != nil {
		return h.Rescue(ctx, topic, before)
	}
	return nil
}

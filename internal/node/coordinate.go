package node

import (
	"context"
	"errors"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/ledger"
	"github.com/quirelog/quire/internal/lineage"
	"github.com/quirelog/quire/internal/membership"
	"github.com/quirelog/quire/internal/peer"
	"github.com/quirelog/quire/internal/peer/peerpb"
	"github.com/quirelog/quire/internal/reading/keytable"
	"github.com/quirelog/quire/internal/reading/queue"
	"github.com/quirelog/quire/internal/topics"
	"github.com/quirelog/quire/internal/wire"
	"github.com/quirelog/quire/status"
)

// Coordination is what a broker knows of its coordinator.
type Coordination struct {
	// Answer answers what other brokers ask about groups and queues with Forward.
	Answer func(ctx context.Context, part queue.Part, request wire.Message) (wire.Message, error)
	// Needs is what retention asks.
	Needs topics.Needs
	// HandOver gives the groups and queues away, and calls move, which has others lead the ranges where
	// their states are.
	HandOver func(ctx context.Context, move func(context.Context))
}

// Coordinate gives the broker its coordinator. Before, others are told that it has none.
func (b *Broker) Coordinate(c Coordination) { b.coordinate.Store(&c) }

// TypeQueuePart stands for a peerpb.QueuePartRequest. No request of a client has this type.
const TypeQueuePart wire.Type = 0

// messagesOf gives an empty request of a type, and an empty answer.
func messagesOf(t wire.Type) (request, answer wire.Message) {
	if t == TypeQueuePart {
		return &peerpb.QueuePartRequest{}, &peerpb.QueuePartResponse{}
	}
	return wire.New(t), wire.New(t + 1)
}

// Forward has another broker answer a request of a type, maybe for a part of a queue. It has leader.Patience for that.
func (b *Broker) Forward(ctx context.Context, to ident.StoreID, part queue.Part, t wire.Type, request wire.Message) (wire.Message, error) {
	message, err := membership.Marshal(request)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, leader.Patience+topics.CallLimit)
	defer cancel()
	_, answer := messagesOf(t)
	q := &peerpb.CoordinateRequest{Type: uint32(t), Message: message, Part: uint32(part.Number), Parts: uint32(part.Of)}
	number := b.asked.number()
	_, err = b.cluster.Call(ctx, to, peer.Bulk, membership.TypeCoordinate, q, answer, number)
	if ctx.Err() != nil {
		b.cluster.Send(to, peer.Bulk, peer.Message{Type: membership.TypeGiveUp, Body: number})
	}
	return answer, err
}

// coordinated answers another broker.
func (b *Broker) coordinated(ctx context.Context, q *peerpb.CoordinateRequest) (wire.Message, error) {
	h := b.coordinate.Load()
	request, _ := messagesOf(wire.Type(q.Type))
	if h == nil || request == nil {
		return nil, leader.ErrNotLeader
	}
	if err := request.UnmarshalVT(q.Message); err != nil {
		return nil, err
	}
	return h.Answer(ctx, queue.Part{Number: int(q.Part), Of: int(q.Parts)}, request)
}

var errNoCoordinator = errors.New("this broker does not know its groups and queues yet")

// needs is topics.Needs.
func (b *Broker) needs(ctx context.Context, topic ident.TopicID) ([]lineage.Cursor, []keytable.Place, error) {
	h := b.coordinate.Load()
	if h == nil {
		return nil, nil, errNoCoordinator
	}
	return h.Needs(ctx, topic)
}

// HasLedger says whether there is a cache of the broker's own of a name.
func (b *Broker) HasLedger(name string) bool { return b.HasOwnKeys(name) }

// Ledger gives the broker's own cache of a name, which it creates if there is none.
func (b *Broker) Ledger(ctx context.Context, name string) (*ledger.Ledger, error) {
	keys, err := b.OwnKeys(ctx, name)
	if err != nil {
		return nil, err
	}
	return ledger.New(keys), nil
}

// requests are those of other brokers: membership.Requests.
type requests struct{ b *Broker }

// Message is of membership.Requests.
func (q requests) Message(from peer.Remote, m *peer.Message) error {
	if m.Type != membership.TypeGiveUp {
		return status.New(status.ProtocolViolation, "a message of type %d", m.Type)
	}
	q.b.asked.giveUp(from.Store, m.Body)
	return nil
}

// Down is of membership.Requests.
func (q requests) Down(s ident.StoreID) { q.b.asked.giveUp(s, nil) }

// Request is of membership.Requests.
func (q requests) Request(from peer.Remote, m peer.Message, answer func(peer.Message, error)) {
	b := q.b
	if m.Type == membership.TypeMissing {
		b.Answer(b.Context(), &m, answer, b.missing)
		return
	}
	if m.Type != membership.TypeCoordinate {
		if !b.Keys.Request(&m, answer) {
			b.Base.Request(&m, answer)
		}
		return
	}
	ctx, end := b.asked.begin(b.Context(), from.Store, &m)
	b.Answer(ctx, &m, func(m peer.Message, err error) { end(); answer(m, err) }, func(ctx context.Context) (wire.Message, []byte, error) {
		var q peerpb.CoordinateRequest
		if err := q.UnmarshalVT(m.Body); err != nil {
			return nil, nil, err
		}
		res, err := b.coordinated(ctx, &q)
		return res, nil, err
	})
}

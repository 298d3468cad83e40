package native

import (
	"context"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// Node combines a node's broker and its coordinator into a Broker.
func Node(b *node.Broker, c Coordinator) Broker { return nodeBroker{b, c} }

type nodeBroker struct {
	*node.Broker
	Coordinator
}

// Access always fails, because an embedded broker has no access control.
func (n nodeBroker) Access(context.Context, *quirev1.AccessRequest) (*quirev1.AccessResponse, error) {
	return nil, status.New(status.NotSupported, "access control is not available on an embedded broker")
}

// Subscribe adapts the node's subscription to the Subscription interface.
func (n nodeBroker) Subscribe(ctx context.Context, req logreader.SubscribeRequest) (Subscription, error) {
	s, err := n.Broker.Subscribe(ctx, req)
	if err != nil {
		return nil, err
	}
	return s, nil
}

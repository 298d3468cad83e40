package peer

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
)

// Join sends a single request to the node at addr over a temporary connection, as a non-member that knows the
// secret. It returns the response and that node's cluster ID. It ignores cfg.Handler and registers no metrics.
func Join(ctx context.Context, cfg Config, addr string, msg Message) (Message, ident.Incarnation, error) {
	cfg.Self.Joining = true
	return callOnce(ctx, cfg, addr, Small, msg)
}

// Ask is like Join, but connects as a member, which may send any request. The other node closes any connection that it already has
// from this one on the bulk lane.
func Ask(ctx context.Context, cfg Config, addr string, msg Message) (Message, error) {
	answer, _, err := callOnce(ctx, cfg, addr, Bulk, msg)
	return answer, err
}

func callOnce(ctx context.Context, cfg Config, addr string, l Lane, msg Message) (Message, ident.Incarnation, error) {
	cfg.Handler, cfg.Registerer = nopHandler{}, nil
	m, err := New(cfg)
	if err != nil {
		return Message{}, ident.Incarnation{}, err
	}
	defer m.Close()
	c, err := m.newNode(ident.StoreID{}).connect(ctx, addr, l)
	if err != nil {
		return Message{}, ident.Incarnation{}, err
	}
	m.tasks.Go(c.run)
	defer c.abort(errClosed)
	answer, err := c.call(ctx, msg, nil)
	return answer, c.cluster, err
}

// nopHandler is the Handler of a temporary connection, which receives no messages.
type nopHandler struct{}

func (nopHandler) Message(Remote, Message)                       {}
func (nopHandler) Request(Remote, Message, func(Message, error)) {}
func (nopHandler) Up(Remote)                                     {}
func (nopHandler) Down(ident.StoreID)                            {}

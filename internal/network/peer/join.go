package peer

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
)

// Join sends a single request to the node at addr over a temporary connection, as a non-member that knows the
// secret. It returns the response and that node's cluster ID. It ignores cfg.Handler and registers no metrics.
func Join(ctx context.Context, cfg Config, addr string, msg Message) (Message, ident.Incarnation, error) {
	cfg.Self.Joining, cfg.Handler, cfg.Registerer = true, nopHandler{}, nil
	m, err := New(cfg)
	if err != nil {
		return Message{}, ident.Incarnation{}, err
	}
	defer m.Close()
	c, err := m.newNode(ident.StoreID{}).connect(ctx, addr, Small)
	if err != nil {
		return Message{}, ident.Incarnation{}, err
	}
	m.tasks.Go(c.run)
	defer c.abort(errClosed)
	answer, err := c.call(ctx, msg, nil)
	return answer, c.cluster, err
}

// nopHandler is the Handler for Join, which receives no messages.
type nopHandler struct{}

func (nopHandler) Message(Remote, Message)                       {}
func (nopHandler) Request(Remote, Message, func(Message, error)) {}
func (nopHandler) Up(Remote)                                     {}
func (nopHandler) Down(ident.StoreID)                            {}

package coordinator

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/state/queue"
)

// HandleForwarded serves m as if another broker had forwarded it.
func (c *Coordinator) HandleForwarded(ctx context.Context, m wire.Message) (wire.Message, error) {
	return c.handleForwarded(ctx, queue.Part{}, m)
}

package native

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
)

// dispatchReaders serves the requests that inspect or control consumer groups and queues (readers.proto) and
// return a result. It passes all other requests to dispatchAdmin.
func dispatchReaders(ctx context.Context, s *api.Session, t wire.Type, m wire.Message) (wire.Message, error) {
	switch m := m.(type) {
	case *quirev1.ResetQueueRequest:
		return s.Queues().Reset(ctx, m)
	case *quirev1.PreviewResetRequest:
		return s.Admin().PreviewReset(ctx, m)
	case *quirev1.ListReaderLagRequest:
		return s.Admin().ListReaderLag(ctx, m)
	case *quirev1.PeekQueueRequest:
		return s.Queues().Peek(ctx, m)
	case *quirev1.CountDeadReasonsRequest:
		return s.Queues().CountDeadReasons(ctx, m)
	case *quirev1.SettleDeadByReasonRequest:
		return s.Queues().SettleDeadByReason(ctx, m)
	}
	return dispatchAdmin(ctx, s, t, m)
}

package api

import (
	"context"

	"github.com/quirelog/quire/internal/broker/erasure"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// MaxEraseWait is the longest time for which one request works on an erasure.
const MaxEraseWait = erasure.MaxWait

// Erase is the entry of Operations that starts or continues an erasure of deleted data; see erasure.Eraser.Erase. Each
// request is audited.
var Erase = bind(Operation{
	Permission: MayAdminister, Audit: "erase deleted data", View: shownAs(view.ErasureOf),
	Route: "POST /v1/cluster/erase", Summary: "Remove deleted data from the disks of all nodes now",
}, handler[*quirev1.EraseRequest]{
	run: func(ctx context.Context, s *Session, m *quirev1.EraseRequest) (wire.Message, error) {
		eraser := s.service.cfg.Eraser
		if eraser == nil {
			return nil, status.New(status.NotSupported, "this broker cannot erase deleted data on request")
		}
		return eraser.Erase(ctx, m)
	},
})

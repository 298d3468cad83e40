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
	run: onEraser((*erasure.Eraser).Erase),
})

// The entries of Operations that erase keys from a log. Keys travel only in the bodies of requests, and are never audited.
var (
	EraseKeys = bind(Operation{
		Permission: MayManage, Audit: "erase keys",
		View:  shownAs(func(m *quirev1.EraseKeysResponse) view.KeyErasure { return view.KeyErasureOf(m.Erasure) }),
		Route: "POST /v1/topics/{topic}/erasures", Summary: "Start to erase all records of some keys from a log",
	}, handler[*quirev1.EraseKeysRequest]{
		target: func(m *quirev1.EraseKeysRequest) *string { return &m.Topic },
		run:    onEraser((*erasure.Eraser).EraseKeys),
	})
	CountKeys = bind(Operation{
		Permission: MayManage, View: shownAs(view.KeyCountsOf),
		Route: "POST /v1/topics/{topic}/erasure-preview", Summary: "Count the records that erasing some keys would remove",
	}, handler[*quirev1.CountKeysRequest]{
		target: func(m *quirev1.CountKeysRequest) *string { return &m.Topic },
		run:    onEraser((*erasure.Eraser).CountKeys),
	})
	listKeyErasures = bind(Operation{
		Permission: MayManage, View: shownAs(view.KeyErasuresOf),
		Route: "GET /v1/topics/{topic}/erasures", Summary: "List the unfinished erasures of keys",
	}, handler[*quirev1.KeyErasuresRequest]{
		selects:  func(m *quirev1.KeyErasuresRequest) bool { return m.Number == 0 },
		target:   func(m *quirev1.KeyErasuresRequest) *string { return &m.Topic },
		fromPath: func(p Path) *quirev1.KeyErasuresRequest { return &quirev1.KeyErasuresRequest{Topic: p("topic")} },
		run:      onEraser((*erasure.Eraser).KeyErasures),
	})
	GetKeyErasure = bind(Operation{
		Permission: MayManage,
		View:       shownAs(func(m *quirev1.KeyErasuresResponse) view.KeyErasure { return view.KeyErasureOf(m.Erasures[0]) }),
		Route:      "GET /v1/topics/{topic}/erasures/{number}", Summary: "Get the progress of an erasure of keys",
	}, handler[*quirev1.KeyErasuresRequest]{
		selects: func(m *quirev1.KeyErasuresRequest) bool { return m.Number > 0 },
		target:  func(m *quirev1.KeyErasuresRequest) *string { return &m.Topic },
		run:     onEraser((*erasure.Eraser).KeyErasures),
	})
)

// onEraser returns a handler that calls a method of the broker's eraser.
func onEraser[Req, Res wire.Message](
	method func(*erasure.Eraser, context.Context, Req) (Res, error),
) func(context.Context, *Session, Req) (wire.Message, error) {
	return func(ctx context.Context, s *Session, m Req) (wire.Message, error) {
		if s.service.cfg.Eraser == nil {
			return nil, status.New(status.NotSupported, "this broker cannot erase data on request")
		}
		return method(s.service.cfg.Eraser, ctx, m)
	}
}

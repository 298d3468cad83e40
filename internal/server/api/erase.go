package api

import (
	"context"

	"github.com/quirelog/quire/internal/broker/erasure"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

const (
	// MaxEraseWait is the longest time for which one request works on an erasure.
	MaxEraseWait = erasure.MaxWait
	// ErasureDone is the state of a node that has finished an erasure.
	ErasureDone = erasure.StateDone
)

// Erase is the entry of Operations that erases deleted data.
var Erase = &Operation{
	Permission: MayAdminister, Audit: "erase deleted data", Frame: wire.TypeEraseRequest,
	Route: "POST /v1/cluster/erase", Summary: "Remove deleted data from the disks of all nodes now",
}

// Erase starts or continues an erasure of deleted data; see erasure.Eraser.Erase. Each request is audited.
func (a Admin) Erase(ctx context.Context, q *quirev1.EraseRequest) (res *quirev1.EraseResponse, err error) {
	err = a.s.perform(Erase, new(""), func() (err error) {
		eraser := a.s.service.cfg.Eraser
		if eraser == nil {
			return status.New(status.NotSupported, "this broker cannot erase deleted data on request")
		}
		res, err = eraser.Erase(ctx, q)
		return err
	})
	return res, err
}

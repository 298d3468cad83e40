package api

import (
	"context"

	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// SiteBackend makes the cluster read-only or writable.
type SiteBackend interface {
	ReadOnly(ctx context.Context, q *quirev1.ReadOnlyRequest) (*quirev1.ReadOnlyResponse, error)
}

// The entries of Operations for a switchover.
var (
	describeReadOnly = readOnlyOperation(nil, false, Operation{
		Permission: MayMonitor, Route: "GET /v1/cluster/read-only", Summary: "Report whether the cluster is read-only, and why",
	})
	startReadOnly = readOnlyOperation(new(true), false, Operation{
		Permission: MayAdminister, Audit: "turn read-only on",
		Route: "POST /v1/cluster/read-only/on", Summary: "Reject all writes, for a switchover to a standby",
	})
	endReadOnly = readOnlyOperation(new(false), false, Operation{
		Permission: MayAdminister, Audit: "turn read-only off",
		Route: "POST /v1/cluster/read-only/off", Summary: "Accept writes again, unless a standby was promoted",
	})
	forceEndReadOnly = readOnlyOperation(new(false), true, Operation{
		Permission: MayAdminister, Audit: "force read-only off",
		Route: "POST /v1/cluster/read-only/force-off", Summary: "Accept writes again, and delete the marker of a promoted standby",
	})
)

func readOnlyOperation(set *bool, force bool, op Operation) *Operation {
	op.View = shownAs(view.ReadOnlyOf)
	return bind(op, handler[*quirev1.ReadOnlyRequest]{
		selects: func(m *quirev1.ReadOnlyRequest) bool {
			if force || m.Force {
				return force == m.Force
			}
			return (set == nil) == (m.ReadOnly == nil) && (set == nil || *set == *m.ReadOnly)
		},
		fromPath: func(Path) *quirev1.ReadOnlyRequest { return &quirev1.ReadOnlyRequest{ReadOnly: set, Force: force} },
		run: func(ctx context.Context, s *Session, m *quirev1.ReadOnlyRequest) (wire.Message, error) {
			return s.backend.Site.ReadOnly(ctx, m)
		},
	})
}

// writableCoordinator rejects claims and changes while the cluster is read-only. A claim writes nothing, but its job could not be
// acknowledged and would run again on the standby. A change would fail only after a timeout.
type writableCoordinator struct {
	CoordinatorBackend
	readOnly func() bool
}

func (c writableCoordinator) Begin(m wire.Message) *wire.PendingResponse {
	if c.readOnly() {
		return nil
	}
	return c.CoordinatorBackend.Begin(m)
}

func (c writableCoordinator) Handle(ctx context.Context, t wire.Type, m wire.Message) (wire.Message, error) {
	if c.readOnly() && (t == wire.TypeClaimRequest || wire.TraitsOf(m).Mutates) {
		return nil, catalog.ErrReadOnly
	}
	return c.CoordinatorBackend.Handle(ctx, t, m)
}

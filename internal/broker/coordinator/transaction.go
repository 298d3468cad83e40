package coordinator

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// This file defines the points at which transactions enter the coordinator. No transaction is accepted yet.

type (
	transactions      struct{}
	relays            struct{}
	admitted          struct{}
	transactor        interface{}
	transactionInputs interface{}
)

func (c *Coordinator) startRelays() {}

func storeOfRequest(wire.Message) (number int, ok bool) { return 0, false }

func (c *Coordinator) handleStoreRequest(context.Context, int, wire.Type, wire.Message) (wire.Message, error) {
	return nil, errUnexpectedRequest
}

func (c *Coordinator) serveStoreRequest(context.Context, int, wire.Message) (wire.Message, error) {
	return nil, errUnexpectedRequest
}

func (r *route) commit(context.Context, *quirev1.CommitRequest) (wire.Message, error) {
	return nil, errUnexpectedRequest
}

func (h *ownedState) takeEntries() []admitted { return nil }

func (h *ownedState) putState(key, value []byte, version string, _ []admitted) (string, error) {
	return h.store.Put(h.c.ctx, key, value, version)
}

func (h *ownedState) abandonTransactions() {}

func (h *ownedState) reserveEntries(context.Context) error { return nil }

func (h *ownedState) awaitNoEntries(context.Context) error { return nil }

func (h *ownedState) withoutTransactions(ctx context.Context, f func(context.Context) error) error {
	return f(ctx)
}

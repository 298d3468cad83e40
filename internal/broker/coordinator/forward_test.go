package coordinator_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// forwardingBroker is a broker whose requests go to another coordinator, and fail with err.
type forwardingBroker struct {
	*host
	err error
}

type remoteKeys struct{ statestore.Keys }

func (remoteKeys) Home([]byte) ident.StoreID { return ident.StoreID{1} }

func (b forwardingBroker) StateStore(ctx context.Context, name string) (*statestore.Store, error) {
	keys, err := b.Keys.OpenInternalCache(ctx, name)
	return statestore.New(remoteKeys{keys}), err
}

func (b forwardingBroker) Forward(context.Context, ident.StoreID, rq.Part, wire.Type, wire.Message) (wire.Message, error) {
	return nil, b.err
}

func TestAckHasUnknownOutcomeAfterForwardingTimesOut(t *testing.T) {
	for attempt, want := range map[status.Code]status.Code{status.Canceled: status.Unknown, status.Unavailable: status.Unavailable} {
		synctest.Test(t, func(t *testing.T) {
			d := openAs(t, vfs.NewMem(), 0, coordinator.Config{}, func(b *host) coordinator.Broker {
				return forwardingBroker{b, status.New(attempt, "no response")}
			})
			d.create("t")
			d.wantError(wire.TypeSettleRequest, &quirev1.SettleRequest{Topic: "t", Queue: "q", Verdict: ack, Receipts: []string{"r"}}, want)
		})
	}
}

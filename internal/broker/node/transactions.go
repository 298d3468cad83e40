package node

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/outbox"
)

// TypeRelay is the type of the requests that brokers send to each other about the transactions of a state store
// (peerpb.RelayRequest). No client request has this type.
const TypeRelay wire.Type = 1<<16 - 2

// AskRelaysFunc sends a request to the relay of every state store, and returns the responses by store number. It pauses
// the relays if pauseMs is not nil. The response is nil for a store that does not exist or has failed to respond.
type AskRelaysFunc func(ctx context.Context, pauseMs *uint32) ([]*peerpb.RelayResponse, error)

// BindEffects validates the effects of a transaction; see topics.Manager.BindEffects.
func (b *Broker) BindEffects(effects []outbox.Effect) error { return b.Topics.BindEffects(effects) }

// Deliver applies effects of transactions to their topic; see topics.Manager.Deliver.
func (b *Broker) Deliver(d *outbox.Delivery, done func(outbox.Receipt, error)) {
	b.Topics.Deliver(d, done)
}

// BatchWrites flushes the writes that f submits together; see topics.Manager.BatchWrites.
func (b *Broker) BatchWrites(f func()) { b.Topics.BatchWrites(f) }

// DuplicateWindow returns the ID of a topic, and the time for which it remembers message IDs.
func (b *Broker) DuplicateWindow(topic string) (ident.TopicID, time.Duration, error) {
	t, err := b.Topics.Lookup(topic)
	if err != nil {
		return ident.TopicID{}, 0, err
	}
	return t.ID(), t.Info().Settings.DuplicateWindow, nil
}

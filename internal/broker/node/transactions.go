package node

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/status"
)

// TypeRelay is the type of the requests that brokers send to each other about the transactions of a state store
// (peerpb.RelayRequest). No client request has this type.
const TypeRelay wire.Type = 1<<16 - 2

// AskRelaysFunc sends a request to the relay of every state store, and returns the responses by store number. It pauses
// the relays if pauseMs is not nil. The response is nil for a store that does not exist or has failed to respond.
type AskRelaysFunc func(ctx context.Context, pauseMs *uint32) ([]*peerpb.RelayResponse, error)

// BindEffects validates the effects of a transaction; see topics.Manager.BindEffects.
func (b *Broker) BindEffects(effects []outbox.Effect) error { return b.Topics.BindEffects(effects) }

// CheckKeyMemory returns an error if this broker has no memory for the entry of a transaction.
func (b *Broker) CheckKeyMemory() error { return b.Topics.CheckTransactionMemory() }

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

// maxTransactionPause limits one pause, so that transactions resume by themselves if the backup dies.
const maxTransactionPause = time.Minute

// pauseTransactions rejects new transactions for ms milliseconds, and reports how many are still unfinished, so that a
// backup can wait for them (T16).
func (b *Broker) pauseTransactions(ctx context.Context, ms uint32) (*quirev1.BackupCatalogResponse, error) {
	if err := b.RequireFeature(feature.Transactions, "pausing transactions"); err != nil {
		return nil, err
	}
	if d := time.Duration(ms) * time.Millisecond; d > maxTransactionPause {
		return nil, status.New(status.InvalidArgument, "transactions can be paused for at most %v at a time, got %v", maxTransactionPause, d)
	}
	h := b.coordinator.Load()
	if h == nil {
		return nil, status.New(status.Unavailable, "%w", errNoCoordinator)
	}
	if err := b.control.Barrier(ctx); err != nil { // learn of all state stores
		return nil, err
	}
	relays, err := h.AskRelays(ctx, &ms)
	if err != nil {
		return nil, err
	}
	out := &quirev1.BackupCatalogResponse{}
	for number, r := range relays {
		if r != nil {
			out.UnfinishedTransactions += r.Unfinished
			out.TransactionActivity = fmt.Appendf(out.TransactionActivity, "%d %s;", number, r.Activity)
		}
	}
	return out, nil
}

// stuckTargets returns the topics that transactions are waiting for, according to the relays that respond in time.
func (b *Broker) stuckTargets(ctx context.Context) (stuck []*peerpb.StuckTarget) {
	h := b.coordinator.Load()
	if h == nil || h.AskRelays == nil || !b.Level().Has(feature.Transactions) {
		return nil
	}
	relays, _ := h.AskRelays(ctx, nil) // the status reports a store without a leader as a blocked topic
	for _, r := range relays {
		stuck = append(stuck, r.GetStuck()...)
	}
	return stuck
}

// transactionProblems returns one problem for all stuck transactions, which names the topic that they have waited
// for the longest.
func (s *ClusterStatus) transactionProblems() []*problem {
	if len(s.stuck) == 0 {
		return nil
	}
	worst, waiting := s.stuck[0], uint64(0)
	for _, t := range s.stuck {
		if t.ForMs > worst.ForMs {
			worst = t
		}
	}
	for _, t := range s.stuck {
		if t.Topic == worst.Topic {
			waiting += t.Transactions
		}
	}
	subject := fmt.Sprintf("%d transactions are", waiting)
	if waiting == 1 {
		subject = "1 transaction is"
	}
	return []*problem{{
		Kind: "transactions_stuck", Critical: true, Topic: worst.Topic, Summary: subject + " waiting for topic " + worst.Topic,
		Cause: fmt.Sprintf("the topic has not accepted writes for %v: %s",
			(time.Duration(worst.ForMs) * time.Millisecond).Round(time.Second), strings.TrimSuffix(worst.Error, ".")),
		Remedy: "make the topic writable, and the transactions finish automatically; " +
			"deleting the topic also ends the wait, but destroys its records and their writes to it",
	}}
}

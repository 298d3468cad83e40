package coordinator_test

import (
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/outbox"
)

// A backup that leaves a topic out has no tombstone for it, but may have entries of its groups and queues.
func TestEntryOfUnknownTopicIsFinished(t *testing.T) {
	withTxSession(t, func(t *testing.T, d *txSession) {
		reader := append(statestore.StatePrefix(statestore.QueueKind, ident.TopicID{0xee}), 'q')
		entry := outbox.Entry{
			Reader:  string(reader),
			Effects: []outbox.Effect{{Kind: outbox.Add, Topic: outbox.Target{Name: "sums"}, Key: []byte("sum"), Delta: 5}},
		}
		if err := d.broker.BindEffects(entry.Effects); err != nil {
			t.Fatal(err)
		}
		store, err := d.StateStore(t.Context(), statestore.Readers)
		if err == nil {
			err = store.WriteInOrder([]leader.KeyWrite{{Key: statestore.EntryPrefix(reader), Value: entry.Encode()}})[0].Err
		}
		if err != nil {
			t.Fatal(err)
		}
		d = d.crash()
		d.drain()
		d.wantSum(5)
	})
}

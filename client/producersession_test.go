package client_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// Restoring a topic into a running cluster creates it again too.
func TestNamedProducerOfRecreatedTopicFencesPredecessor(t *testing.T) {
	testGroup(t, 1, func(t *testing.T, f *groupFixture) {
		c, ctx := f.Client(), t.Context()
		send := func(p *client.Producer) error {
			return errors.Join(p.Send(ctx, record.Record{Value: []byte("v")}, nil), p.Flush(ctx))
		}
		old := c.NewProducer("orders", client.ProducerName("importer"))
		defer old.Close(ctx)
		if err := errors.Join(send(old), c.Admin().DeleteTopic(ctx, "orders")); err != nil {
			t.Fatal(err)
		}
		virtual.Sleep(time.Second)
		f.CreateTopic("orders", client.TopicConfig{})
		if err := send(old); err != nil {
			t.Fatal(err)
		}
		successor := c.NewProducer("orders", client.ProducerName("importer"))
		if err := errors.Join(send(successor), successor.Close(ctx)); err != nil {
			t.Fatal(err)
		}
		f.wantRecords("orders", 2)
		if err := send(old); status.CodeOf(err) != status.ProducerFenced {
			t.Errorf("the predecessor got %v, want producer_fenced", err)
		}
	})
}

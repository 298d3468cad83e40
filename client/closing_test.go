package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// Close returns even without a broker, and reports for each record whether it may have been written.
func TestProducerCloseTimesOutWithoutBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStation(t)
		p := s.n.client().NewProducer("orders", ProducerBatchRecords(1), ProducerMaxInFlight(1))
		var o outcomes
		o.send(t, p, "1", "2")
		b := s.n.accept()
		b.produce()
		s.away.Store(true)
		b.hangUp()
		virtual.Sleep(time.Minute) // an outage alone fails nothing
		want(t, o.String(), "")
		begin := time.Now()
		err := p.Close(context.Background())
		want(t, time.Since(begin), DefaultReconnectTimeout)
		want(t, o.String(), "1:unknown_outcome 2:unavailable")
		var lost *ProduceError
		if !errors.As(err, &lost) || lost.Failed != 2 {
			t.Errorf("close: %v does not say that 2 records failed", err)
		}
	})
}

// Close also stops waiting for an unresponsive broker. It keeps waiting while responses arrive or data is still
// being sent.
func TestProducerCloseWaitsWhileMakingProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		p := n.client().NewProducer("orders", ProducerBatchRecords(1), ProducerMaxInFlight(1))
		var o outcomes
		o.send(t, p, "1", string(make([]byte, 2<<20)), "3", "4")
		closed := background(func() error { return p.Close(context.Background()) })
		b := n.accept()
		id, _ := b.produce()
		virtual.Sleep(DefaultReconnectTimeout - time.Second)
		b.ack(id)
		b.r = wire.NewReader(slow{b.nc}, wire.MaxFrame)
		begin := time.Now()
		id, _ = b.produce()
		if took := time.Since(begin); took < 2*DefaultReconnectTimeout {
			t.Fatalf("took %v, want at least twice the reconnect timeout", took)
		}
		b.r = wire.NewReader(b.nc, wire.MaxFrame)
		b.ack(id)
		id, _ = b.produce()
		b.ack(id)
		b.produce()
		begin = time.Now()
		wantCode(t, <-closed, status.Unknown)
		want(t, time.Since(begin), DefaultReconnectTimeout)
	})
}

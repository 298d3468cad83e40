package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

func TestProducerCloseWaitsForQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		p := n.client().NewProducer("orders")
		var o outcomes
		o.send(t, p, "1")
		b := n.accept()
		id, _ := b.produce()
		b.send(wire.TypeError, id, &quirev1.Error{Code: string(status.Quota), RetryAfterMs: 40_000})
		began := time.Now()
		closed := background(func() error { return p.Close(context.Background()) })
		id, _ = b.produce()
		if took := time.Since(began); took != 40*time.Second {
			t.Errorf("retried after %v, want 40s", took)
		}
		b.ack(id)
		if err := <-closed; err != nil {
			t.Error(err)
		}
		want(t, o.String(), "1:ok")
	})
}

func TestQuotaWaitDependsOnOperation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		deadline := func(d time.Duration) context.Context {
			ctx, cancel := context.WithTimeout(t.Context(), d)
			t.Cleanup(cancel)
			return ctx
		}
		for _, c := range []struct {
			name        string
			ctx         context.Context
			told, waits time.Duration
			again       bool
		}{
			{"a call with too little time", deadline(time.Second), 2 * time.Second, 0, false},
			{"a call with time", deadline(time.Hour), time.Minute, time.Minute, true},
			{"a call, briefly", t.Context(), time.Second, time.Second, true},
			{"a call, for long", t.Context(), time.Minute, 0, false},
			{"a reading", withQuotaWait(t.Context()), time.Hour, time.Hour, true},
			{"a poll", withLongRunning(t.Context(), time.Second), time.Minute, time.Second, false},
			{"no storage", withLongRunning(t.Context(), 0), 0, 0, false},
		} {
			p, began := newRetryState(c.ctx), time.Now()
			again := p.wait(c.ctx, &status.Error{Code: status.Quota, RetryAfter: c.told}, reconnectTimeout{call: DefaultReconnectTimeout})
			if again != c.again || time.Since(began) != c.waits {
				t.Errorf("%s: %v after %v", c.name, again, time.Since(began))
			}
		}
	})
}

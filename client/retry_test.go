package client

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// A broker without a quorum waits before it rejects a request. That time counts against the producer's
// reconnect timeout.
func TestProducerTimesOutWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		p := n.client(WithReconnectTimeout(10 * time.Second)).NewProducer("orders")
		defer closeNow(t, p)
		var o outcomes
		begin := time.Now()
		o.send(t, p, "1")
		b := n.accept()
		for range 3 {
			id, _ := b.produce()
			virtual.Sleep(4 * time.Second)
			b.refuse(id, status.NoQuorum, "too few replicas")
		}
		wantCode(t, p.Flush(t.Context()), status.NoQuorum)
		if took := time.Since(begin); took > 13*time.Second {
			t.Errorf("took %v, want at most 13s", took)
		}
	})
}

// A timeout error includes the broker's last rejection.
func TestTimeoutIncludesLastRejection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		c := n.client()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		read := background(func() error {
			_, err := c.Fetch(ctx, "orders", FromStart())
			return err
		})
		b := n.accept()
		id, _ := b.fetch()
		virtual.Sleep(4 * time.Second)
		b.refuse(id, status.Unavailable, "there is no leader")
		b.fetch()
		err := <-read
		wantCode(t, err, status.NoQuorum)
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "there is no leader") {
			t.Errorf("%v", err)
		}
	})
}

func TestPermanentErrorIsNotRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		c := n.client()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		rejection := &quirev1.Error{Code: string(status.Unavailable), Message: "the bucket is down", Permanent: true}
		read := background(func() error {
			_, err := c.Fetch(ctx, "orders", FromStart())
			return err
		})
		b := n.accept()
		id, _ := b.fetch()
		b.send(wire.TypeError, id, rejection)
		if err := <-read; !status.IsPermanent(err) || ctx.Err() != nil {
			t.Fatalf("the fetch returned %v, want the rejection at once", err)
		}

		p := c.NewProducer("orders")
		defer closeNow(t, p)
		var o outcomes
		o.send(t, p, "1")
		id, _ = b.produce()
		b.send(wire.TypeError, id, rejection)
		wantCode(t, p.Flush(ctx), status.Unavailable)
		if ctx.Err() != nil {
			t.Error("the producer retried until its deadline")
		}
	})
}

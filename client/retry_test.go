package client

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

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
			time.Sleep(4 * time.Second)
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
		time.Sleep(4 * time.Second)
		b.refuse(id, status.Unavailable, "there is no leader")
		b.fetch()
		err := <-read
		wantCode(t, err, status.NoQuorum)
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "there is no leader") {
			t.Errorf("%v", err)
		}
	})
}

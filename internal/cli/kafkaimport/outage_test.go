package kafkaimport_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

// outage makes Quire unreachable for five minutes, starting just after one of a client's writes.
type outage struct {
	mu sync.Mutex
	// left counts down to that write, and end is when Quire is reachable again.
	left int
	end  time.Time
}

func (o *outage) startAfter(writes int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.left = writes
}

// isOn reports whether Quire is unreachable after the given number of further writes.
func (o *outage) isOn(writes int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.left > 0 {
		if o.left -= writes; o.left == 0 {
			o.end = time.Now().Add(5 * time.Minute)
		}
	}
	return time.Now().Before(o.end)
}

type outageConn struct {
	net.Conn
	outage *outage
}

func (c outageConn) Write(b []byte) (int, error) {
	if !c.outage.isOn(1) {
		return c.Conn.Write(b)
	}
	_, _ = c.Conn.Write(b) // the request is executed, and its response is lost
	return 0, errors.Join(errors.New("outage"), c.Close())
}

func (o *outage) client(w *world) *client.Client {
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		if o.isOn(0) {
			return nil, errors.New("outage")
		}
		conn, err := w.network.Dial(ctx, network, address)
		return outageConn{conn, o}, err
	}
	c, err := client.Dial(w.Context(), nativeAddress, client.WithDialer(dial), client.WithReconnectTimeout(10*time.Second))
	w.check(err)
	w.Cleanup(func() { _ = c.Close() })
	return c
}

func TestImportResumesAfterOutageAtEachWrite(t *testing.T) {
	inBothModes(t, func(w *world) {
		failures := 0
		for write := 1; write <= 12; write++ {
			down := &outage{}
			cfg := config{Into: fmt.Sprint("copy-", write), Client: down.client(w)}
			im := w.run(cfg)
			w.produce(6)
			down.startAfter(write)
			for err := im.CatchUp(w.Context()); err != nil; err = im.CatchUp(w.Context()) {
				failures++
				w.check(im.WaitOutOutage(w.Context(), err))
			}
			if w.wantCopy(cfg.Into); im.Status().Copied != uint64(w.produced) {
				w.Errorf("status = %+v, want %d copied", im.Status(), w.produced)
			}
		}
		if failures < 4 || len(w.warnings) != failures {
			w.Errorf("%d outages were noticed, with the warnings %q", failures, w.warnings)
		}
	})
}

func TestImportThatResumesYieldsToNewerRun(t *testing.T) {
	inWorld(t, func(w *world) {
		down := &outage{}
		older := w.run(config{Client: down.client(w)})
		w.produce(6)
		down.startAfter(1)
		err := older.CatchUp(w.Context())
		newer := w.run(config{})
		w.wantError(older.WaitOutOutage(w.Context(), err), status.ProducerFenced, "another run")
		w.produce(6)
		w.check(newer.CatchUp(w.Context()))
		w.wantCopy("orders")
	})
}

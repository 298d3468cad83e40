package kafkaimport_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
	"testing/synctest"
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
	inAllModes(t, func(w *world) {
		for write := 1; write <= 12; write++ {
			down := &outage{}
			cfg := config{Into: fmt.Sprint("copy-", write), Client: down.client(w)}
			im := w.run(cfg)
			w.produce(6)
			down.startAfter(write)
			w.check(im.CatchUpThroughOutages(w.Context()))
			if w.wantCopy(cfg.Into); im.Status().Copied != uint64(w.produced) {
				w.Errorf("status = %+v, want %d copied", im.Status(), w.produced)
			}
		}
		if len(w.warnings) < 4 {
			w.Errorf("warnings = %q, want one for each write of a round", w.warnings)
		}
	})
}

func TestImportThatResumesYieldsToNewerRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, down := newWorld(t), &outage{}
		older := w.run(config{Client: down.client(w)})
		w.produce(6)
		down.startAfter(1)
		result := make(chan error, 1)
		go func() { result <- older.CatchUpThroughOutages(w.Context()) }()
		time.Sleep(time.Minute)
		newer := w.run(config{})
		w.wantError(<-result, status.ProducerFenced, "another run")
		w.produce(6)
		w.check(newer.CatchUp(w.Context()))
		w.wantCopy("orders")
	})
}

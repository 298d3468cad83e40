package native

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

func TestShutdownLetsRequestsFinish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var done func(leader.Result, error)
		b, sub := subscribed()
		b.produce = func(_ topics.ProduceRequest, d func(leader.Result, error)) { done = d }
		s := serve(t, b, Config{})
		p, idle := s.connect(), s.connect()
		p.produce(2, "batch")
		p.poll(3)
		p.send(wire.TypeSubscribeRequest, 4, &quirev1.SubscribeRequest{})
		synctest.Wait()

		down := make(chan error, 1)
		go func() { down <- s.srv.Shutdown(t.Context()) }()
		// Long polls and subscriptions end immediately.
		ended := map[uint64]bool{}
		for range 2 {
			f, m := p.next()
			if e, ok := m.(*quirev1.Error); !ok || e.Code != string(status.Unavailable) {
				t.Fatalf("read %v %v", f.Type, m)
			}
			ended[f.ID] = true
		}
		if !ended[3] || !ended[4] {
			t.Errorf("ended %v, want the poll and the subscription", ended)
		}
		<-sub.closed
		idle.expectError(0, status.Unavailable)
		idle.expectEnd()
		// Other requests run to completion, and then the client gets the final error frame.
		synctest.Wait()
		select {
		case err := <-down:
			t.Fatalf("Shutdown did not wait: %v", err)
		default:
		}
		done(leader.Result{AppendTime: 42}, nil)
		p.expect(wire.TypeProduceResponse, 2, &quirev1.ProduceResponse{AppendTimeUs: 42})
		p.expectError(0, status.Unavailable)
		p.expectEnd()
		if err := <-down; err != nil {
			t.Errorf("Shutdown: %v", err)
		}
		if _, err := s.ln.Accept(); err == nil {
			t.Error("the listener is open")
		}
	})
}

// An ack that is waiting for a quorum may still be committed after the broker has stopped. A claim has no such effect.
func TestShutdownReportsInterruptedAckAsUnknown(t *testing.T) {
	for typ, want := range map[wire.Type]status.Code{
		wire.TypeSettleRequest: status.Unknown, wire.TypeSettleDeadLettersRequest: status.Unknown, wire.TypeClaimRequest: status.Unavailable,
	} {
		synctest.Test(t, func(t *testing.T) {
			s := serve(t, &fakeBroker{handle: func(ctx context.Context) error {
				<-ctx.Done()
				return status.New(status.Canceled, "canceled")
			}}, Config{})
			p := s.connect()
			p.send(typ, 2, wire.New(typ))
			synctest.Wait()
			go func() { _ = s.srv.Shutdown(t.Context()) }()
			p.expectError(2, want)
			p.expectError(0, status.Unavailable)
			p.expectEnd()
		})
	}
}

func TestShutdownAbortsAfterDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var late func(leader.Result, error)
		b := &fakeBroker{produce: func(_ topics.ProduceRequest, d func(leader.Result, error)) { late = d }}
		s := serve(t, b, Config{})
		p := s.connect()
		p.produce(2, "batch")
		synctest.Wait() // until the broker has the request
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		began := time.Now()
		if err := s.srv.Shutdown(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Shutdown: %v", err)
		}
		if took := time.Since(began); took != 10*time.Second {
			t.Errorf("took %v", took)
		}
		p.expectEnd()
		// A late completion from the broker is dropped.
		late(leader.Result{}, nil)
		if s.srv.produces.InUse() != 0 {
			t.Errorf("%d bytes are still reserved", s.srv.produces.InUse())
		}
	})
}

// The abort cancels the requests before it closes the socket, so their errors could still be written.
func TestAbortedConnectionSendsNoError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		srv, err := New(serviceOf(&fakeBroker{}), Config{})
		if err != nil {
			t.Fatal(err)
		}
		client, server := net.Pipe()
		c := newConn(srv, server)
		srv.abort()
		c.sendError(2, context.Cause(c.aborted))
		c.out.close()
		go func() { c.write(); _ = server.Close() }()
		if got, _ := io.ReadAll(client); len(got) > 0 {
			t.Errorf("the client received %q", got)
		}
	})
}

// Setting a frame deadline must not undo a concurrent stop.
func TestStoppedConnectionReadsNothingMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		srv, err := New(serviceOf(&fakeBroker{}), Config{})
		if err != nil {
			t.Fatal(err)
		}
		client, server := net.Pipe()
		c := newConn(srv, server)
		c.stop(errShutdown)
		c.setReadTimeout(time.Hour)
		began := time.Now()
		_, err = server.Read(make([]byte, 1))
		if !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(began) != 0 {
			t.Errorf("read for %v: %v", time.Since(began), err)
		}
		_ = client.Close()
	})
}

func TestServeReturnsAfterShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serve(t, &fakeBroker{}, Config{})
		if err := s.srv.Shutdown(t.Context()); err != nil {
			t.Fatal(err)
		}
		ln := newMemoryListener()
		if err := s.srv.Serve(ln); err != nil {
			t.Errorf("Serve: %v", err)
		}
		<-ln.closed
	})
}

// A client that half-closes its connection still gets its responses.
func TestHalfClosedClientGetsResponses(t *testing.T) {
	_, addr := serveTCP(t, &fakeBroker{}, Config{})
	p := dialTCP(t, addr)
	p.hello()
	p.produce(2, "batch")
	if err := p.nc.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	p.expect(wire.TypeProduceResponse, 2, nil)
	p.expectEnd()
}

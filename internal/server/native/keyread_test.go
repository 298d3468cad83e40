package native

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// remoteKeys is a broker whose asynchronous key reads are completed by the test.
type remoteKeys struct {
	fakeBroker
	started chan func(kv.KeyValue, error)
}

func (b *remoteKeys) StartReadKey(_ kv.KeyRead, done func(kv.KeyValue, error)) { b.started <- done }

func (b *remoteKeys) ReadKey(context.Context, kv.KeyRead) (kv.KeyValue, error) {
	return kv.KeyValue{Found: true, Value: []byte("read again")}, nil
}

// testKeyReads runs test with a function that sends a read and returns the broker's callback for it.
func testKeyReads(t *testing.T, test func(t *testing.T, s *Server, p *peer, read func(id uint64) func(kv.KeyValue, error))) {
	synctest.Test(t, func(t *testing.T) {
		b := &remoteKeys{started: make(chan func(kv.KeyValue, error), 1)}
		s := serve(t, b, Config{})
		p := s.connect()
		test(t, s.srv, p, func(id uint64) func(kv.KeyValue, error) {
			p.send(wire.TypeReadKeyRequest, id, &quirev1.ReadKeyRequest{Topic: "c", Key: []byte("k")})
			return <-b.started
		})
		if synctest.Wait(); s.srv.ResponseBytes() != 0 {
			t.Errorf("%d response bytes are still reserved, want 0", s.srv.ResponseBytes())
		}
	})
}

func (p *peer) expectValue(id uint64, want []byte) {
	p.t.Helper()
	if f := p.expect(wire.TypeReadKeyResponse, id, &quirev1.ReadKeyResponse{Found: true}); !bytes.Equal(f.Payload, want) {
		p.t.Errorf("got value %.20q, want %.20q", f.Payload, want)
	}
}

func TestKeyReadsCompleteInAnyOrder(t *testing.T) {
	testKeyReads(t, func(_ *testing.T, _ *Server, p *peer, read func(uint64) func(kv.KeyValue, error)) {
		first, second := read(2), read(3)
		second(kv.KeyValue{Found: true, Value: []byte("v")}, nil)
		p.expectValue(3, []byte("v"))
		first(kv.KeyValue{}, status.New(status.Unavailable, "no leader"))
		p.expectError(2, status.Unavailable)
	})
}

func TestCanceledKeyReadDropsLateResult(t *testing.T) {
	testKeyReads(t, func(_ *testing.T, _ *Server, p *peer, read func(uint64) func(kv.KeyValue, error)) {
		late := read(2)
		p.send(wire.TypeCancel, 2, &quirev1.Cancel{})
		p.expectError(2, status.Canceled)
		reused := read(2)
		late(kv.KeyValue{Found: true, Value: []byte("late")}, nil)
		reused(kv.KeyValue{Found: true, Value: []byte("v")}, nil)
		p.expectValue(2, []byte("v"))
	})
}

func TestKeyReadWaitsForResponseBudget(t *testing.T) {
	testKeyReads(t, func(t *testing.T, s *Server, p *peer, read func(uint64) func(kv.KeyValue, error)) {
		small, large := []byte("v"), make([]byte, maxPoll+1)
		for _, c := range []struct{ value, want []byte }{{small, small}, {large, []byte("read again")}, {large, nil}} {
			s.responses.TryAcquire(s.responses.Size())
			read(2)(kv.KeyValue{Found: true, Value: c.value}, nil)
			if synctest.Wait(); !s.responses.HasWaiters() {
				t.Fatalf("a value of %d bytes did not wait for the budget", len(c.value))
			}
			if c.want == nil {
				p.send(wire.TypeCancel, 2, &quirev1.Cancel{})
				p.expectError(2, status.Canceled)
			}
			if s.responses.Release(s.responses.Size()); c.want != nil {
				p.expectValue(2, c.want)
			}
			synctest.Wait()
		}
	})
}

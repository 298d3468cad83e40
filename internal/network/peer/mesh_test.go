package peer

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

func TestMessagesArriveInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pair(t, newNetwork(), nil)
		large := bytes.Repeat([]byte("large"), 1000)
		for _, l := range []Lane{Small, Bulk} {
			for i := range 500 {
				if !a.Send(b.self.Store, l, Message{7, []byte(fmt.Sprint(i)), []byte("p")}, large, []byte("end")) {
					t.Fatal("Send dropped a message")
				}
			}
			want := append(append([]byte("p"), large...), "end"...)
			for i := range 500 {
				if m := <-b.messages; m.Type != 7 || string(m.Body) != fmt.Sprint(i) || !bytes.Equal(m.Payload, want) {
					t.Fatalf("message %d arrived as type %d, %q with %d bytes", i, m.Type, m.Body, len(m.Payload))
				}
			}
		}
	})
}

func TestResponsesArriveInAnyOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pair(t, newNetwork(), nil)
		var waiting []func()
		b.serve = func(from Remote, m Message, answer func(Message, error)) {
			if from != a.self {
				t.Errorf("request from unexpected peer %+v", from)
			}
			if waiting = append(waiting, func() { answer(m, nil) }); len(waiting) == 10 {
				for i := range waiting {
					waiting[9-i]()
				}
			}
		}
		got := make(chan error)
		for i := range 10 {
			go func() {
				m, err := a.Call(t.Context(), b.self.Store, Small, Message{Body: []byte{byte(i)}})
				if err == nil && !bytes.Equal(m.Body, []byte{byte(i)}) {
					err = fmt.Errorf("question %d was answered with %v", i, m.Body)
				}
				got <- err
			}()
		}
		for range 10 {
			if err := <-got; err != nil {
				t.Error(err)
			}
		}
	})
}

func TestErrorsKeepTheirCodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pair(t, newNetwork(), nil)
		b.serve = func(_ Remote, _ Message, answer func(Message, error)) {
			answer(Message{}, fmt.Errorf("wrapped: %w", status.New(status.TopicNotFound, "no topic x")))
		}
		_, err := a.Call(t.Context(), b.self.Store, Small, Message{})
		if status.CodeOf(err) != status.TopicNotFound {
			t.Errorf("remote error = %v, want topic_not_found", err)
		}
		if _, err := a.Call(t.Context(), ident.StoreID{9}, Small, Message{}); status.CodeOf(err) != status.Unavailable {
			t.Errorf("Call to an unknown node = %v, want unavailable", err)
		}
		if _, err := a.Call(t.Context(), b.self.Store, Bulk, Message{Payload: make([]byte, MaxFrame+1)}); status.CodeOf(err) != status.FrameTooLarge {
			t.Errorf("a message that is too large: %v", err)
		}
		b.serve = func(Remote, Message, func(Message, error)) {} // never responds
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := a.Call(ctx, b.self.Store, Small, Message{}); status.CodeOf(err) != status.Timeout {
			t.Errorf("Call without a response = %v, want timeout", err)
		}
		if _, err := a.Call(ctx, b.self.Store, Small, Message{}); status.CodeOf(err) != status.Timeout {
			t.Errorf("Call with an expired context = %v, want timeout", err)
		}
	})
}

func TestCallsInFlightAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pair(t, newNetwork(), func(c *Config) { c.MaxCalls = 3 })
		var answers []func(Message, error)
		b.serve = func(_ Remote, _ Message, answer func(Message, error)) { answers = append(answers, answer) }
		var ended []error
		for range 4 {
			a.Start(b.self.Store, Small, Message{}, nil, func(_ Message, err error) { ended = append(ended, err) })
		}
		synctest.Wait()
		if len(ended) != 1 || status.CodeOf(ended[0]) != status.Overloaded {
			t.Fatalf("finished calls = %v, want one of four to be overloaded", ended)
		}
		for _, answer := range answers {
			answer(Message{}, nil)
		}
		synctest.Wait()
		if len(ended) != 4 || a.nodes[b.self.Store].calls.Load() != 0 {
			t.Errorf("finished calls after the responses = %v, want 4", ended)
		}
	})
}

// A failed call's error code shows whether the request may have been delivered.
func TestCallErrorShowsWhetherRequestWasSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		a, b := pair(t, n, nil)
		stuck := make(chan struct{})
		b.serve = func(Remote, Message, func(Message, error)) { <-stuck }
		got := make(chan error, 2)
		done := func(_ Message, err error) { got <- err }
		a.Start(b.self.Store, Small, Message{}, nil, done)
		synctest.Wait()
		// b's reader is blocked, and this payload exceeds its buffer, so it cannot be sent completely.
		a.Start(b.self.Store, Small, Message{Payload: make([]byte, 2*readBuffer)}, nil, done)
		synctest.Wait()
		n.breakAll(b.addr)
		codes := map[status.Code]int{}
		for range 2 {
			codes[status.CodeOf(<-got)]++
		}
		if codes[status.Unknown] != 1 || codes[status.Unavailable] != 1 {
			t.Errorf("the calls ended with %v", codes)
		}
		close(stuck)
		<-a.downs
		<-a.ups
	})
}

func TestSendQueueIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pair(t, newNetwork(), func(c *Config) { c.BulkBytes = 100 << 10 })
		b.messages = make(chan Message) // blocks b's handler
		sent := 0
		for a.Send(b.self.Store, Bulk, Message{Payload: make([]byte, 10<<10)}) {
			sent++
		}
		if sent < 9 || sent > 20 {
			t.Errorf("%d messages of 10 KiB were accepted with a budget of 100 KiB", sent)
		}
		if !a.Send(b.self.Store, Small, Message{}) {
			t.Error("the other lane is full as well")
		}
		for range sent + 1 {
			<-b.messages
		}
		synctest.Wait()
		if !a.Send(b.self.Store, Bulk, Message{Payload: make([]byte, 1<<20)}) {
			t.Error("large message was rejected although the queue is empty")
		}
		<-b.messages
	})
}

// A broken connection is redialed at once, and the Handler sees Down and Up.
func TestBrokenConnectionIsRedialed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		a, b := pair(t, n, nil)
		time.Sleep(time.Second)
		before := time.Now()
		n.breakAll(b.addr)
		if s := <-a.downs; s != b.self.Store {
			t.Errorf("down notification for wrong store %v", s)
		}
		if r := <-a.ups; r != b.self {
			t.Errorf("up notification for wrong peer %+v", r)
		}
		if d := time.Since(before); d != 0 {
			t.Errorf("took %v, want no delay", d)
		}
		if _, err := a.Call(t.Context(), b.self.Store, Bulk, Message{}); err != nil {
			t.Error(err)
		}
	})
}

func TestIdleConnectionsStayOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pair(t, newNetwork(), nil)
		for range 100 {
			time.Sleep(100 * time.Millisecond)
			if d := a.Silence(b.self.Store); d > 400*time.Millisecond {
				t.Fatalf("silent for %v", d)
			}
		}
		if len(a.downs)+len(b.downs) > 0 {
			t.Error("a connection broke")
		}
		if a.Silence(a.self.Store) != 0 {
			t.Error("Silence of the local node is not 0")
		}
	})
}

// mute is a connection whose writes can be silently discarded.
type mute struct {
	net.Conn
	on *atomic.Bool
}

func (m mute) Write(b []byte) (int, error) {
	if m.on.Load() {
		return len(b), nil
	}
	return m.Conn.Write(b)
}

func TestSilentConnectionIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, quiet := newNetwork(), new(atomic.Bool)
		a := join(t, n, config(n, 1))
		cfg := config(n, 2)
		cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if quiet.Load() {
				<-ctx.Done() // the packets are lost
				return nil, ctx.Err()
			}
			nc, err := n.dial(ctx, network, addr)
			return mute{nc, quiet}, err
		}
		b := join(t, n, cfg)
		know(a, b)
		synctest.Wait()
		quiet.Store(true)
		before := time.Now()
		<-b.downs // a has closed the connection
		if d := time.Since(before); d < 2500*time.Millisecond || d > 3500*time.Millisecond {
			t.Errorf("disconnected after %v, want about 3s", d)
		}
		quiet.Store(false)
		<-b.ups
	})
}

// A dead process refuses connections, which is detected without waiting for the silence timeout.
func TestDeadProcessIsSilentImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		a, b := pair(t, n, nil)
		time.Sleep(time.Second)
		b.Close()
		<-a.downs
		time.Sleep(50 * time.Millisecond)
		if d := a.Silence(b.self.Store); d < 2*time.Second {
			t.Errorf("Silence 50ms after the peer stopped = %v, want at least 2s", d)
		}
		cfg := config(n, 2)
		cfg.Self.Process = ident.Incarnation{2, 2}
		again := join(t, n, cfg)
		if r := <-a.ups; r != again.self {
			t.Errorf("up notification for wrong peer %+v", r)
		}
		if d := a.Silence(b.self.Store); d > 100*time.Millisecond {
			t.Errorf("Silence after reconnecting = %v, want at most 100ms", d)
		}
	})
}

// While a handler blocks, in violation of its contract, the sender cannot reconnect, and its attempts do not
// accumulate.
func TestBlockedHandlerPreservesOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		a, b := pair(t, n, nil)
		b.messages = make(chan Message)
		a.Send(b.self.Store, Small, Message{Type: 1})
		synctest.Wait()
		n.breakAll(b.addr)
		<-a.downs
		time.Sleep(time.Minute)
		if len(a.ups) > 0 {
			t.Error("new connection was reported up before the old one was down")
		}
		synctest.Wait()
		if turns := b.nodes[a.self.Store].generation[Small]; turns < 5 || turns > 20 {
			t.Errorf("%d attempts in a minute", turns)
		}
		if m := <-b.messages; m.Type != 1 {
			t.Errorf("the first message is %+v", m)
		}
		<-a.ups
		a.Send(b.self.Store, Small, Message{Type: 2})
		if m := <-b.messages; m.Type != 2 {
			t.Errorf("the second message is %+v", m)
		}
	})
}

func TestSetPeersDisconnectsRemovedPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		a, b := pair(t, n, nil)
		a.SetPeers(nil)
		if s := <-a.downs; s != b.self.Store {
			t.Errorf("down notification for wrong store %v", s)
		}
		if a.Send(b.self.Store, Small, Message{}) {
			t.Error("Send to a removed node succeeded")
		}
		a.SetPeers([]Peer{{b.self.Store, b.addr}})
		<-a.ups
		c := join(t, n, config(n, 3))
		a.SetPeers([]Peer{{b.self.Store, c.addr}}) // this address belongs to another store
		<-a.downs
		time.Sleep(time.Second)
		if _, err := a.Call(t.Context(), b.self.Store, Small, Message{}); status.CodeOf(err) != status.Unavailable {
			t.Errorf("Call to an address now used by another store = %v, want unavailable", err)
		}
	})
}

func TestCloseEndsCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pair(t, newNetwork(), nil)
		b.serve = func(Remote, Message, func(Message, error)) {}
		got := make(chan error, 1)
		a.Start(b.self.Store, Small, Message{}, nil, func(_ Message, err error) { got <- err })
		synctest.Wait()
		a.Close()
		select {
		case err := <-got:
			if status.CodeOf(err) != status.Unknown {
				t.Errorf("Call = %v, want an unknown outcome", err)
			}
		default:
			t.Error("a call outlived its Mesh")
		}
		a.SetPeers([]Peer{{b.self.Store, b.addr}})
		a.Start(b.self.Store, Small, Message{}, nil, func(_ Message, err error) { got <- err })
		if err := <-got; status.CodeOf(err) != status.Unavailable {
			t.Errorf("Call after Close = %v, want unavailable", err)
		}
	})
}

func TestJoinSendsSingleRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		a := join(t, n, config(n, 1))
		a.serve = func(from Remote, m Message, answer func(Message, error)) {
			if !from.Joining || from.Name != "b" {
				t.Errorf("request from unexpected peer %+v", from)
			}
			go func() {
				time.Sleep(10 * time.Second) // longer than MaxSilence
				answer(Message{Type: 2, Payload: m.Payload}, nil)
			}()
		}
		cfg := config(n, 2)
		cfg.Cluster = nil
		m, c, err := Join(t.Context(), cfg, "a", Message{Type: 1, Payload: []byte("let me in")})
		if err != nil || c != cluster || m.Type != 2 || string(m.Payload) != "let me in" {
			t.Errorf("joined %v with %+v, %v", c, m, err)
		}
		cfg.Secret = []byte("a guess")
		if _, _, err := Join(t.Context(), cfg, "a", Message{}); status.CodeOf(err) != status.Unauthorized {
			t.Errorf("with another secret: %v", err)
		}
		if _, _, err := Join(t.Context(), cfg, "nowhere", Message{}); status.CodeOf(err) != status.Unavailable {
			t.Errorf("Join to an unreachable address = %v, want unavailable", err)
		}
		if _, _, err := Join(t.Context(), config(n, 1), "a", Message{}); status.CodeOf(err) != status.InvalidArgument {
			t.Errorf("Join to itself = %v, want invalid_argument", err)
		}
		if len(a.ups) > 0 {
			t.Error("joining node was reported as up")
		}
	})
}

func TestConfigIsChecked(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"no secret":   func(c *Config) { c.Secret = nil },
		"no identity": func(c *Config) { c.Self = Remote{} },
		"no handler":  func(c *Config) { c.Handler = nil },
		"a long name": func(c *Config) { c.Self.Name = string(make([]byte, 256)) },
		"a budget":    func(c *Config) { c.BulkBytes = 1 },
		"a silence":   func(c *Config) { c.MaxSilence = c.PingEvery },
	} {
		cfg := config(newNetwork(), 1)
		cfg.Handler, cfg.PingEvery = nopHandler{}, time.Second
		change(&cfg)
		if _, err := New(cfg); status.CodeOf(err) != status.InvalidArgument {
			t.Errorf("%s: %v", name, err)
		}
	}
}

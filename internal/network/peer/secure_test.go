package peer

import (
	"bytes"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

func secure(c *Config) { c.Secure = true }

// Nodes with and without Secure can connect in both directions, so that a cluster can migrate to TLS one node
// at a time.
func TestTLSAndPlainNodesInteroperate(t *testing.T) {
	a, b, plain := joinTCP(t, 1, secure), joinTCP(t, 2, secure), joinTCP(t, 3, nil)
	know(a, b, plain)
	large := bytes.Repeat([]byte("large"), 100_000)
	for _, from := range []*member{a, b, plain} {
		for _, to := range []*member{a, b, plain} {
			if from == to {
				continue
			}
			for l := range lanes {
				got, err := from.Call(t.Context(), to.self.Store, l, Message{Body: []byte("m")}, large)
				if err != nil || !bytes.Equal(got.Payload, large) {
					t.Errorf("%s to %s: %d bytes, %v", from.self.Name, to.self.Name, len(got.Payload), err)
				}
				if encrypted := eventloop.StallConnOf(from.conn(to.self.Store, l).nc) != nil; !encrypted {
					t.Errorf("%s to %s is not encrypted", from.self.Name, to.self.Name)
				}
			}
		}
	}
}

// between is a man in the middle that terminates TLS on both sides and relays everything.
func between(t *testing.T, l net.Listener, to string) {
	t.Helper()
	cfg, err := ephemeralTLSConfig()
	if err != nil {
		t.Error(err)
		return
	}
	for {
		victim, err := l.Accept()
		if err != nil {
			return
		}
		node, err := net.Dial("tcp", to)
		if err != nil {
			t.Error(err)
			return
		}
		go func() {
			defer victim.Close()
			defer node.Close()
			if _, err := readIntroduction(node); err != nil {
				return
			}
			_, _ = victim.Write(introduction(secureVersion, nil))
			begun := make([]byte, 1)
			if _, err := io.ReadFull(victim, begun); err != nil {
				return
			}
			outer, inner := tlsconf.Server(victim, begun, cfg), tlsconf.Client(node, cfg)
			go func() { _, _ = io.Copy(outer, inner) }()
			_, _ = io.Copy(inner, outer)
		}()
	}
}

func TestProofCannotBeRelayed(t *testing.T) {
	refused := make(chan error, 100)
	a := joinTCP(t, 1, func(c *Config) {
		c.Secure, c.Refused = true, func(err error) {
			select {
			case refused <- err:
			default:
			}
		}
	})
	b := joinTCP(t, 2, secure)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go between(t, l, b.addr)
	a.SetPeers([]Peer{{b.self.Store, l.Addr().String()}})
	select {
	case err := <-refused:
		if status.CodeOf(err) != status.Unauthorized {
			t.Errorf("connection through a man in the middle = %v, want unauthorized", err)
		}
	case <-a.ups:
		t.Error("nodes connected through a man in the middle")
	}
}

// A node that requires TLS rejects plaintext peers, both as dialer and as acceptor.
func TestTLSCannotBeDowngraded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		cfg := config(n, 1)
		cfg.Secure = true
		refused := make(chan error, 1000)
		cfg.Refused = func(err error) { refused <- err }
		a := join(t, n, cfg)
		released := n.listen("b")
		defer released.Close()
		go func() {
			for {
				nc, err := released.Accept()
				if err != nil {
					return
				}
				h := &hello{Remote: Remote{Store: ident.StoreID{2}, Process: ident.Incarnation{2}}}
				_, _ = nc.Write(h.encode()) // without the flag that offers TLS
				_, _ = io.Copy(io.Discard, nc)
			}
		}()
		a.SetPeers([]Peer{{ident.StoreID{2}, "b"}})
		if err := <-refused; status.CodeOf(err) != status.InsecureListen {
			t.Errorf("a node without TLS was dialed: %v", err)
		}
		nc, err := n.dial(t.Context(), "tcp", a.addr)
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		first, err := readIntroduction(nc)
		if err != nil || len(first) != prefaceSize {
			t.Errorf("unauthenticated client received %q, %v, want only the preface", first, err)
		}
		go func() { _, _ = nc.Write((&hello{}).encode()) }()
		_ = nc.SetReadDeadline(time.Now().Add(time.Minute))
		if b, err := io.ReadAll(nc); len(b) > 0 {
			t.Errorf("node without TLS received %q, %v, want nothing", b, err)
		}
	})
}

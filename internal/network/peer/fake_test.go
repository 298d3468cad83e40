package peer

import (
	"context"
	"net"
	"sync"
	"syscall"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
)

// network is an in-memory network.
type network struct {
	mu        sync.Mutex
	listeners map[string]*listener
	// conns holds the dialer's end of each connection by address, oldest first.
	conns map[string][]net.Conn
}

func newNetwork() *network {
	return &network{listeners: map[string]*listener{}, conns: map[string][]net.Conn{}}
}

type listener struct {
	net  *network
	addr string
	come chan net.Conn
	gone chan struct{}
	once sync.Once
}

func (n *network) listen(addr string) *listener {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := &listener{net: n, addr: addr, come: make(chan net.Conn), gone: make(chan struct{})}
	n.listeners[addr] = l
	return l
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.come:
		return c, nil
	case <-l.gone:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.once.Do(func() { close(l.gone) })
	return nil
}

func (l *listener) Addr() net.Addr { return &net.UnixAddr{Name: l.addr} }

func (n *network) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	n.mu.Lock()
	l := n.listeners[addr]
	n.mu.Unlock()
	if l == nil {
		return nil, syscall.ECONNREFUSED
	}
	near, far := net.Pipe()
	select {
	case l.come <- far:
	case <-l.gone:
		return nil, syscall.ECONNREFUSED
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conns[addr] = append(n.conns[addr], near)
	return near, nil
}

// breakAll closes all connections that were dialed to addr.
func (n *network) breakAll(addr string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.conns[addr] {
		_ = c.Close()
	}
	n.conns[addr] = nil
}

// member is a test node whose Handler forwards events to channels.
type member struct {
	*Mesh
	self     Remote
	addr     string
	messages chan Message
	ups      chan Remote
	downs    chan ident.StoreID
	// serve handles requests. If it is nil, requests are echoed.
	serve func(from Remote, m Message, answer func(Message, error))
}

func (m *member) Message(_ Remote, msg Message) { m.messages <- msg }
func (m *member) Up(r Remote)                   { m.ups <- r }
func (m *member) Down(s ident.StoreID)          { m.downs <- s }

func (m *member) Request(from Remote, msg Message, answer func(Message, error)) {
	if m.serve != nil {
		m.serve(from, msg, answer)
		return
	}
	answer(msg, nil)
}

var cluster = ident.Incarnation{0xc1}

// config returns the configuration for node i.
func config(n *network, i byte) Config {
	return Config{
		Self:    Remote{Store: ident.StoreID{i}, Process: ident.Incarnation{i, 1}, Name: string('a' - 1 + rune(i))},
		Cluster: func() ident.Incarnation { return cluster },
		Secret:  []byte("the secret of the cluster"), Dial: n.dial,
	}
}

// join starts a node that listens on its name as the address until the test ends.
func join(t testing.TB, n *network, cfg Config) *member {
	t.Helper()
	m := &member{
		self: cfg.Self, addr: cfg.Self.Name,
		messages: make(chan Message, 1000), ups: make(chan Remote, 1000), downs: make(chan ident.StoreID, 1000),
	}
	if cfg.Handler == nil {
		cfg.Handler = m
	}
	var err error
	if m.Mesh, err = New(cfg); err != nil {
		t.Fatal(err)
	}
	m.listen(t, n.listen(m.addr))
	return m
}

func (m *member) listen(t testing.TB, ln net.Listener) {
	m.addr = ln.Addr().String()
	ended := make(chan error, 1)
	go func() { ended <- m.Serve(ln) }()
	t.Cleanup(func() {
		m.Close()
		if err := <-ended; err != nil {
			t.Errorf("Serve: %v", err)
		}
	})
}

// know connects all members to each other and waits until the connections are up.
func know(members ...*member) {
	var peers []Peer
	for _, m := range members {
		peers = append(peers, Peer{m.self.Store, m.addr})
	}
	for _, m := range members {
		m.SetPeers(peers)
	}
	for _, m := range members {
		for range len(members) - 1 {
			<-m.ups
		}
	}
}

// pair returns two connected nodes.
func pair(t testing.TB, n *network, change func(*Config)) (a, b *member) {
	t.Helper()
	var ms [2]*member
	for i := range ms {
		cfg := config(n, byte(i+1))
		if change != nil {
			change(&cfg)
		}
		ms[i] = join(t, n, cfg)
	}
	know(ms[0], ms[1])
	return ms[0], ms[1]
}

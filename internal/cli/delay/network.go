package delay

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/quirelog/quire/status"
)

// Host is the loopback address on which a Network's proxies listen, each on the port of its server. A server that
// listens on 127.0.0.1 and advertises Host is therefore reached through its proxy, also by the peers and clients
// that learn its address from the cluster.
const Host = "127.0.0.2"

// Network is a set of TCP proxies that add the same round-trip time to every connection, half in each direction.
// Establishing a connection is not delayed. A nil Network adds no delay and starts no proxy.
type Network struct {
	oneWay time.Duration
	held   meter

	closed  context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu sync.Mutex
	// proxies maps a server's address to its proxy's.
	proxies map[string]string
}

// NewNetwork returns a network with the given round-trip time, or nil if that is zero. The caller must close it.
func NewNetwork(roundTrip time.Duration) *Network {
	if roundTrip == 0 {
		return nil
	}
	n := &Network{oneWay: roundTrip / 2, proxies: map[string]string{}}
	n.closed, n.cancel = context.WithCancel(context.Background())
	return n
}

// Proxy returns the address at which the server is reached with the delay, and starts its proxy if necessary. The
// server need not be listening yet.
func (n *Network) Proxy(server string) (string, error) {
	if n == nil {
		return server, nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if addr, ok := n.proxies[server]; ok {
		return addr, nil
	}
	_, port, err := net.SplitHostPort(server)
	if err != nil {
		return "", status.New(status.InvalidArgument, "delay the connections to a server: %w", err)
	}
	listener, err := net.Listen("tcp", net.JoinHostPort(Host, port))
	if err != nil {
		return "", status.New(status.Unavailable, "a network delay needs the loopback address %s "+
			"(on macOS, add it with `sudo ifconfig lo0 alias %[1]s`): %w", Host, err)
	}
	context.AfterFunc(n.closed, func() { _ = listener.Close() })
	n.running.Go(func() { n.accept(listener, server) })
	n.proxies[server] = listener.Addr().String()
	return n.proxies[server], nil
}

// accept serves a proxy's connections. If it fails, it closes the listener, so that clients fail instead of hanging.
func (n *Network) accept(listener net.Listener, server string) {
	defer listener.Close()
	for {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		n.running.Go(func() { n.relay(client, server) })
	}
}

// relay connects a client to the server until both have finished sending.
func (n *Network) relay(client net.Conn, addr string) {
	defer client.Close()
	server, err := new(net.Dialer).DialContext(n.closed, "tcp", addr)
	if err != nil {
		return
	}
	defer server.Close()
	abort := func() { _, _ = client.Close(), server.Close() }
	defer context.AfterFunc(n.closed, abort)()
	var directions sync.WaitGroup
	for _, ends := range [][2]net.Conn{{server, client}, {client, server}} {
		directions.Go(func() {
			if n.forward(ends[0].(*net.TCPConn), ends[1]) != nil {
				abort()
			}
		})
	}
	directions.Wait()
}

// forward delays one direction of a connection, including its end.
func (n *Network) forward(dst *net.TCPConn, src net.Conn) error {
	line, err := newLine(dst, &n.held)
	if err != nil {
		return err
	}
	readErr := line.sendFrom(src, n.oneWay)
	// A failed write means that the receiver is gone. It does not abort the connection, because the other direction
	// may still hold the receiver's last bytes.
	if line.Close() != nil {
		return nil
	}
	if readErr != nil {
		return readErr
	}
	_ = dst.CloseWrite()
	return nil
}

// RoundTrips returns the delays achieved so far: for each chunk, twice the time for which a proxy held it. The time
// that a chunk waited in the kernel for its proxy to read it is not included.
func (n *Network) RoundTrips() Total {
	if n == nil {
		return Total{}
	}
	t := n.held.total()
	t.Sum *= 2
	return t
}

// Close stops the proxies, closes their connections and waits for them.
func (n *Network) Close() {
	if n != nil {
		n.cancel()
		n.running.Wait()
	}
}

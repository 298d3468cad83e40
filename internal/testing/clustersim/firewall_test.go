//go:build simruntime

package clustersim

import (
	"context"
	"net"
	"strings"

	"github.com/quirelog/quire/client"
)

// forwardedPrefix marks the address of a port forward to a node, which works from behind a firewall.
const forwardedPrefix = "forward-"

// firewall is the network of a client outside the cluster, on which the advertised addresses may not work.
type firewall struct {
	*endpoint
	// redirects maps an advertised address to the one that it really leads to. If that is empty, the packets are dropped.
	redirects map[string]string
}

// randomFirewall returns a firewall on which each node's address works, is dropped, is refused, or leads to any node.
func (w *world) randomFirewall(host string) firewall {
	f, addrs := firewall{&endpoint{net: w.net, host: host}, map[string]string{}}, w.addresses(nativePort)
	for _, addr := range addrs {
		f.redirects[addr] = pick(addr, "", "nowhere"+nativePort, pick(addrs...))
	}
	return f
}

func (f firewall) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	if to, redirected := f.redirects[addr]; redirected {
		addr = to
	}
	if addr == "" {
		<-ctx.Done()
		return nil, &net.OpError{Op: "dial", Net: network, Err: ctx.Err()}
	}
	return f.endpoint.dial(ctx, network, strings.TrimPrefix(addr, forwardedPrefix))
}

// clientBehind returns a client that is given port forwards to the nodes with these addresses.
func (w *world) clientBehind(f firewall, addrs ...string) *client.Client {
	var forwards []string
	for _, addr := range addrs {
		forwards = append(forwards, forwardedPrefix+addr)
	}
	return w.dial(f.host, forwards, w.withDialer(f.dial))
}

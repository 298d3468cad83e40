package devcluster

import (
	"net"
	"os"
	"sync/atomic"

	"github.com/quirelog/quire/status"
)

// portProbes counts the port blocks that this process has tried.
var portProbes atomic.Int64

// FreePort returns the first port of a currently free block that is large enough for a cluster of the given
// size (ten ports per node). The block lies below the ephemeral range, so the kernel does not hand out a node's
// ports while it is down. Successive calls return different blocks.
func FreePort(nodes int) (int, error) {
	const first, ports = 10_000, 20_000
	size := portsPerNode * nodes
	places := ports / size
	for range places {
		// Mix in the PID so that concurrent processes start at different blocks.
		at := os.Getpid()*199 + int(portProbes.Add(1))
		l := layout{Nodes: nodes, First: first + at%places*size}
		if l.tryPorts(portsPerNode) == nil {
			return l.First, nil
		}
	}
	return 0, status.New(status.Unavailable, "not enough free ports for %d nodes", nodes)
}

// tryPorts tries to listen on each node's ports, and returns an error for the first one in use. The parameter
// kinds is the number of ports to try per node.
func (l *layout) tryPorts(kinds int) error {
	for i := range l.Nodes {
		for kind := range kinds {
			listener, err := net.Listen("tcp", l.addr(i, kind))
			if err != nil {
				return status.New(status.Unavailable, "node %s: cannot listen on %s: %w", l.name(i), l.addr(i, kind), err)
			}
			_ = listener.Close()
		}
	}
	return nil
}

package bench

import (
	"context"
	"os"
	"strings"

	"github.com/quirelog/quire/internal/cli/devcluster"
)

// cluster is a local cluster started for one run, with one process per node.
type cluster struct {
	nodes []devcluster.Node
	stop  func() error
}

// startCluster starts the cluster and waits until all nodes are ready.
func (r *run) startCluster(ctx context.Context) error {
	port, err := devcluster.FreePort(r.Nodes)
	if err != nil {
		return err
	}
	running, cancel := context.WithCancel(context.Background())
	all, ended := make(chan []devcluster.Node, 1), make(chan error, 1)
	go func() {
		ended <- devcluster.Run(running, devcluster.Config{
			Dir: r.data, Nodes: r.Nodes, Port: port, Program: r.Program, Env: r.Env, Network: r.network,
			Ready: func(devcluster.Node) error { return nil },
			All:   func(nodes []devcluster.Node) error { all <- nodes; return nil },
			Lost:  func(n devcluster.Node, err error) { r.progressf("node %s exited: %v", n.Name, err) },
		})
	}()
	stop := func() error { cancel(); return <-ended }
	select {
	case nodes := <-all:
		r.cluster = &cluster{nodes: nodes, stop: stop}
	case err := <-ended:
		cancel()
		return err
	case <-ctx.Done():
		_ = stop()
		return ctx.Err()
	}
	var addrs []string
	for _, n := range r.cluster.nodes {
		addrs = append(addrs, n.Listen)
		r.metricsAddrs = append(r.metricsAddrs, n.HTTP)
	}
	r.Addr = strings.Join(addrs, ",")
	return nil
}

// address returns the broker addresses for a connection. For a cluster the list is rotated, to spread the
// connections over the nodes.
func (r *run) address(connection int) string {
	if r.cluster == nil {
		return r.Addr
	}
	addrs := strings.Split(r.Addr, ",")
	at := connection % len(addrs)
	return strings.Join(append(addrs[at:len(addrs):len(addrs)], addrs[:at]...), ",")
}

// kill sends SIGKILL to a node.
func (c *cluster) kill(node int) error {
	p, err := os.FindProcess(c.nodes[node].PID)
	if err != nil {
		return err
	}
	return p.Kill()
}

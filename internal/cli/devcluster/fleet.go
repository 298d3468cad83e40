// Package devcluster runs brokers as child processes on the local machine, either singly or as a cluster kept in one
// directory. The nodes of a cluster have stable ports, share a secret, and are started and stopped together. On
// Linux, a child never outlives its parent, even if the parent is killed.
//
// It is used by the command line and by tests that need real processes.
package devcluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/cli/delay"
	"github.com/quirelog/quire/status"
)

// DefaultNodes and MaxNodes are the default and maximum size of a cluster. DefaultPort is the default client
// port of its first node.
const (
	DefaultNodes = 3
	MaxNodes     = 15
	DefaultPort  = 4600
)

// Config configures a local cluster. All fields except Nodes, Port, Env and Network are required.
type Config struct {
	Dir string
	// Nodes is the cluster size. Zero means the size recorded in Dir, or DefaultNodes. A value larger than the
	// recorded size adds nodes.
	Nodes int
	// Port is the client port of the first node; all other ports are derived from it. Zero means the port
	// recorded in Dir, or DefaultPort.
	Port int
	// Program is the command line that runs a broker. Each node's flags are appended to it.
	Program []string
	Env     []string
	// Network, if not nil, carries all connections to the nodes, which then advertise its addresses. A directory
	// must always be run with a network or always without.
	Network *delay.Network
	// Ready is called for each node as it becomes ready. Calls are not concurrent.
	Ready func(Node) error
	// All is called once all nodes are ready.
	All func([]Node) error
	// Lost is called when a node exits unexpectedly after startup. The other nodes keep running.
	Lost func(Node, error)
}

// Node describes a running broker of the cluster.
type Node struct {
	Name string
	// Listen is the address for clients, behind the network if there is one. HTTP is never behind it.
	Listen, HTTP string
	PID          int
	Log          string
}

// readyTimeout and stopTimeout limit how long nodes may take to start and to shut down.
const (
	readyTimeout = 2 * time.Minute
	stopTimeout  = 20 * time.Second
)

// Run runs a cluster until ctx is canceled or all nodes have exited. No child process remains when it returns.
func Run(ctx context.Context, cfg Config) error {
	l, err := readLayout(cfg.Dir, cfg.Nodes, cfg.Port)
	if err == nil {
		err = l.claim()
	}
	if err != nil {
		return err
	}
	if err := l.connect(cfg.Network); err != nil {
		return err
	}
	r := &run{cfg: cfg, layout: l, nodes: make([]Node, l.Nodes)}
	defer r.stop()
	if err := r.start(); err != nil {
		return err
	}
	if err := r.await(ctx); err != nil {
		if ctx.Err() != nil {
			return nil // canceled during startup
		}
		return err
	}
	if err := cfg.All(r.nodes); err != nil {
		return err
	}
	return r.watch(ctx)
}

// run holds the state of a running cluster.
type run struct {
	cfg       Config
	layout    *layout
	processes []*Process
	nodes     []Node
}

func (r *run) start() error {
	// Compute all command lines first, because --join depends on which data directories exist.
	var lines [][]string
	for i := range r.layout.Nodes {
		lines = append(lines, append(r.cfg.Program[:len(r.cfg.Program):len(r.cfg.Program)], r.layout.flags(i)...))
	}
	for i, line := range lines {
		p, err := Start(Command{Line: line, Env: r.cfg.Env, Log: r.layout.log(i)})
		if err != nil {
			return err
		}
		r.processes = append(r.processes, p)
	}
	return nil
}

// await waits until all nodes are ready, and returns an error as soon as one fails to start.
func (r *run) await(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	type outcome struct {
		i     int
		facts map[string]string
		err   error
	}
	outcomes := make(chan outcome, len(r.processes))
	for i, p := range r.processes {
		go func() {
			facts, err := p.Ready(ctx)
			outcomes <- outcome{i, facts, err}
		}()
	}
	for range r.processes {
		o := <-outcomes
		name, log := r.layout.name(o.i), r.layout.log(o.i)
		if errors.Is(o.err, context.DeadlineExceeded) {
			return status.New(status.Timeout, "node %s is not ready after %s; its log is %s", name, readyTimeout, log)
		}
		if o.err != nil {
			return fmt.Errorf("node %s: %w", name, o.err)
		}
		r.nodes[o.i] = Node{Name: name, Listen: r.layout.advertised(o.i, 0), HTTP: o.facts["http"], PID: r.processes[o.i].PID(), Log: log}
		if err := r.cfg.Ready(r.nodes[o.i]); err != nil {
			return err
		}
	}
	return nil
}

// watch reports node exits until ctx is canceled or no node is left.
func (r *run) watch(ctx context.Context) error {
	ended := make(chan int, len(r.processes))
	for i, p := range r.processes {
		go func() {
			<-p.Exited()
			ended <- i
		}()
	}
	for range r.processes {
		select {
		case <-ctx.Done():
			return nil
		case i := <-ended:
			r.cfg.Lost(r.nodes[i], r.processes[i].Err())
		}
	}
	return status.New(status.Unavailable, "all nodes have exited")
}

// stop stops all processes concurrently and waits for them.
func (r *run) stop() {
	var all sync.WaitGroup
	for _, p := range r.processes {
		all.Go(func() { _ = p.Stop(stopTimeout) })
	}
	all.Wait()
}

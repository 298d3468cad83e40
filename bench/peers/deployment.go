package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/bench"
	"github.com/quirelog/quire/internal/cli/delay"
	"github.com/quirelog/quire/internal/cli/devcluster"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// node is a running Quire broker, Kafka broker or Redis server.
type node struct {
	name  string
	pid   int
	addrs map[protocol]string
	// dir contains the data of a broker.
	dir string
	// stop stops the process and removes its data.
	stop func()
}

// deployment is a Redis server, a single broker or a cluster.
type deployment []node

// deployments holds the systems that one benchmark compares: one for each Quire binary, followed by Redis if it
// is the baseline.
type deployments []deployment

func (all deployments) stop() {
	var stopping sync.WaitGroup
	for _, n := range slices.Concat(all...) {
		stopping.Go(n.stop)
	}
	stopping.Wait()
}

// deploy starts the servers that a benchmark needs and prepares them for its workload.
func (t *targetRun) deploy(ctx context.Context, w workload, nodes int, withRedis bool) (deployments, error) {
	all, err := t.startServers(ctx, nodes, withRedis)
	if err != nil {
		return nil, err
	}
	for _, d := range all {
		if err := d.prepare(ctx, w, t.keys); err != nil {
			all.stop()
			return nil, err
		}
	}
	return all, nil
}

// startServers starts the given number of brokers for each Quire binary, and optionally a Redis server.
func (t *targetRun) startServers(ctx context.Context, nodes int, withRedis bool) (all deployments, err error) {
	for i, program := range t.quires {
		d, err := startQuire(ctx, program, t.dir, binaryLabel(i), nodes, brokerOptions{})
		if all = append(all, d); err != nil {
			all.stop()
			return nil, err
		}
	}
	if withRedis {
		d, err := startRedis(ctx, t.redis, t.dir)
		if all = append(all, d); err != nil {
			all.stop()
			return nil, err
		}
	}
	return all, nil
}

func startRedis(ctx context.Context, program, parent string) (deployment, error) {
	dir, err := os.MkdirTemp(parent, "redis-")
	if err != nil {
		return nil, err
	}
	s, err := serveRedis(ctx, program, dir)
	if err != nil {
		return nil, err
	}
	stop := func() {
		s.stop()
		_ = os.RemoveAll(dir)
	}
	return deployment{{name: "Redis", pid: s.cmd.Process.Pid, addrs: map[protocol]string{protocolRedis: s.url}, stop: stop}}, nil
}

// brokerOptions holds the differences from a broker with default settings and the native, HTTP and Redis ports.
type brokerOptions struct {
	delays
	// kafka opens the Kafka port instead of the Redis port.
	kafka bool
	// memory is the memory budget, or empty for the default.
	memory string
}

// startQuire starts a single broker or a cluster. After an error, the caller must still stop the returned nodes.
func startQuire(ctx context.Context, program, parent, label string, nodes int, opts brokerOptions) (d deployment, err error) {
	firstPort, err := devcluster.FreePort(nodes)
	if err != nil {
		return nil, err
	}
	secret := filepath.Join(parent, fmt.Sprint("secret-", firstPort))
	if err := os.WriteFile(secret, []byte(rand.Text()+rand.Text()), 0o600); err != nil {
		return nil, err
	}
	var ports [4][]endpoint
	for i := range ports {
		if ports[i], err = endpointsOf(firstPort+i, nodes, opts.network); err != nil {
			return nil, err
		}
	}
	native, peer, http, extra := ports[0], ports[1], ports[2], ports[3]
	extraProtocol := protocolRedis
	if opts.kafka {
		extraProtocol = protocolKafka
	}
	var processes []*devcluster.Process
	for i := range nodes {
		n := node{
			name:  fmt.Sprint(label, i+1),
			addrs: map[protocol]string{protocolNative: native[i].advertised, protocolHTTP: http[i].advertised, extraProtocol: extra[i].advertised},
		}
		dir, err := os.MkdirTemp(parent, "quire-")
		if err != nil {
			return d, err
		}
		line := append(bench.BrokerCommand(program, opts.sync), "--node", serverName(i), "--data", filepath.Join(dir, "data"),
			"--listen", native[i].listen, "--http", http[i].listen, "--"+string(extraProtocol), extra[i].listen)
		if opts.memory != "" {
			line = append(line, "--memory", opts.memory)
		}
		if opts.network != nil {
			line = append(line, "--advertise", delay.Host)
		}
		if nodes > 1 {
			line = append(line, "--secret-file", secret, "--peer", peer[i].listen)
		}
		if i > 0 {
			line = append(line, "--join", peer[0].advertised)
		}
		p, err := devcluster.Start(devcluster.Command{Line: line, Log: filepath.Join(dir, "log")})
		if err != nil {
			return d, err
		}
		n.dir, n.pid, n.stop = dir, p.PID(), func() {
			p.Kill() // the data is discarded, so there is no need to drain
			_ = os.RemoveAll(dir)
		}
		d, processes = append(d, n), append(processes, p)
	}
	ctx, cancel := context.WithTimeout(ctx, serverTimeout)
	defer cancel()
	for i, p := range processes {
		if _, err := p.Ready(ctx); err != nil {
			return d, fmt.Errorf("start %s: %w", d[i].name, err)
		}
	}
	if opts.kafka {
		return d, nil
	}
	return d, poll(ctx, func() error { return d.checkReady(ctx) })
}

// checkReady returns an error until every broker serves Redis commands and, in a cluster, has a replica of the
// cache. The first broker creates that topic before the others have joined.
func (d deployment) checkReady(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, n := range d {
		c, err := dialText(ctx, n.addrs[protocolRedis])
		if err != nil {
			return err
		}
		if _, err := c.Write(appendArray(nil, []byte("XLEN"), []byte("missing"))); err != nil {
			return err
		}
		if err := expectLine(c.in, ":0"); err != nil {
			return fmt.Errorf("%s: %w", n.name, err)
		}
	}
	if len(d) == 1 {
		return nil
	}
	_, err := d.leaderOf(ctx, cacheTopic)
	return err
}

// poll calls check until it succeeds or ctx is done.
func poll(ctx context.Context, check func() error) error {
	for {
		err := check()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", ctx.Err(), err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// prepare creates the workload's topic and writes all its keys, so that no read misses and every write replaces a
// value.
func (d deployment) prepare(ctx context.Context, w workload, keys int) error {
	if w.op == opXAdd {
		return nil
	}
	fill := workload{protocolRedis, opSet, pipelineDepth}
	if w.op == opIncr || w.op == opScript || w.op == opHotScript {
		fill.op = opResetCounter
	}
	if w.topic() == counterTopic {
		fill = workload{protocolNative, opIncr, pipelineDepth}
		err := d.admin(ctx, func(ctx context.Context, a *client.Admin) error {
			_, err := a.CreateTopic(ctx, counterTopic, client.TopicConfig{
				Type: client.TopicCounter, Settings: client.TopicSettings{}.MaxRanges(1),
			})
			return err
		})
		if err != nil {
			return err
		}
	}
	if err := writeAllKeys(ctx, fill, d[0], keys); err != nil {
		return fmt.Errorf("load the keys into %s: %w", d[0].name, err)
	}
	return nil
}

// admin calls f with a connection to the first broker.
func (d deployment) admin(ctx context.Context, f func(context.Context, *client.Admin) error) error {
	ctx, cancel := context.WithTimeout(ctx, serverTimeout)
	defer cancel()
	c, err := client.Dial(ctx, d[0].addrs[protocolNative])
	if err != nil {
		return err
	}
	defer c.Close()
	return f(ctx, c.Admin())
}

// leadership identifies a range's leader by its index in the deployment. The epoch reveals a leadership that moved
// away and back.
type leadership struct {
	node  int
	epoch uint64
}

// leaderOf returns the leader of a topic's only range. It reads the catalog entry, because a topic's description
// does not name leaders. It also checks that every node has a replica of the range.
func (d deployment) leaderOf(ctx context.Context, topic string) (l leadership, err error) {
	err = d.admin(ctx, func(ctx context.Context, a *client.Admin) error {
		r, err := onlyRange(ctx, a, topic)
		if err != nil {
			return err
		}
		if len(r.Open.Replicas) != len(d) {
			return fmt.Errorf("topic %s has %d replicas, want %d", topic, len(r.Open.Replicas), len(d))
		}
		cluster, err := a.ClusterStatus(ctx)
		if err != nil {
			return err
		}
		for _, member := range cluster.Nodes {
			i := slices.IndexFunc(d, func(n node) bool { return n.addrs[protocolNative] == member.Listen })
			if i >= 0 && member.Store == r.Owner.Store.String() {
				l = leadership{i, uint64(r.Epoch)}
				return nil
			}
		}
		return fmt.Errorf("topic %s has no leader", topic)
	})
	return l, err
}

// checkLeader returns an error if the topic's leadership is no longer want.
func (d deployment) checkLeader(ctx context.Context, topic string, want leadership) error {
	got, err := d.leaderOf(ctx, topic)
	if err == nil && got != want {
		err = fmt.Errorf("the leader of %s changed from %s (epoch %d) to %s (epoch %d) during the measurement",
			topic, d[want.node].name, want.epoch, d[got.node].name, got.epoch)
	}
	return err
}

// onlyRange returns the catalog entry of a topic's range, or an error if the topic was split.
func onlyRange(ctx context.Context, a *client.Admin, topic string) (*catalog.Range, error) {
	page, err := a.BackupCatalog(ctx, topic, "")
	if err != nil {
		return nil, err
	}
	loader := catalog.NewLoader()
	for _, chunk := range page.Chunks {
		if err := loader.Add(chunk); err != nil {
			return nil, err
		}
	}
	state, err := loader.State()
	if err != nil {
		return nil, err
	}
	var ranges []*catalog.Range
	for t := range state.After(catalog.Name{}) {
		ranges = append(ranges, t.Ranges...)
	}
	if len(ranges) != 1 {
		return nil, fmt.Errorf("topic %s has %d ranges, want 1", topic, len(ranges))
	}
	return ranges[0], nil
}

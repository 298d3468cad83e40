//go:build ci

package e2e

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/devcluster"
	"github.com/quirelog/quire/internal/testing/faultnode"
)

// waitTimeout limits each wait in a test. It is generous because the machine may stall.
const waitTimeout = time.Minute

// asNode is the environment variable that makes the test binary run as a broker.
const asNode = "QUIRE_FAULTNODE"

func TestMain(m *testing.M) {
	if os.Getenv(asNode) != "" {
		os.Exit(faultnode.Main(os.Args[1:], os.Stderr))
	}
	if brokers := os.Getenv(asOrderWorker); brokers != "" {
		os.Exit(processOrders(brokers))
	}
	os.Exit(m.Run())
}

// cluster is a set of broker processes.
type cluster struct {
	t     testing.TB
	dir   string
	nodes []*machine
}

// machine is a node's directory, addresses and current process. It persists across restarts.
type machine struct {
	t                           testing.TB
	name, data, log             string
	listen, http, peer, control string
	redis, kafka                string // unused unless passed in extra
	// join and extra are the flags for the next start.
	join  string
	extra []string
	// released is the path of a released binary to run instead of the current code, or empty.
	released string
	*devcluster.Process
}

// threeNodes marks the test as parallel and starts a healthy three-node cluster.
func threeNodes(t *testing.T) *cluster {
	t.Helper()
	t.Parallel()
	c := newCluster(t, 3)
	c.status("three nodes", allAlive(3))
	return c
}

// restart starts stopped nodes and waits until all three nodes are healthy.
func (c *cluster) restart(nodes ...*machine) {
	c.t.Helper()
	c.start(nodes...)
	c.status("three nodes again", allAlive(3))
}

// newCluster starts a cluster of n nodes.
func newCluster(t testing.TB, n int) *cluster {
	t.Helper()
	c := &cluster{t: t, dir: t.TempDir()}
	c.add(n)
	return c
}

// add starts n more nodes concurrently.
func (c *cluster) add(n int) {
	c.t.Helper()
	from := len(c.nodes)
	for range n {
		c.prepare(fmt.Sprint("n", len(c.nodes)+1))
	}
	c.start(c.nodes[from:]...)
}

// prepare adds a node without starting it.
func (c *cluster) prepare(name string) *machine {
	m := &machine{t: c.t, name: name, data: filepath.Join(c.dir, name)}
	m.log = m.data + ".log"
	port, err := devcluster.FreePort(1)
	if err != nil {
		c.t.Fatal(err)
	}
	for i, addr := range []*string{&m.listen, &m.http, &m.peer, &m.control, &m.redis, &m.kafka} {
		*addr = fmt.Sprint("127.0.0.1:", port+i)
	}
	if len(c.nodes) > 0 {
		m.join = c.nodes[0].peer
	}
	c.nodes = append(c.nodes, m)
	return m
}

// launch starts the node's process.
func (m *machine) launch() {
	m.t.Helper()
	program, err := os.Executable()
	if err != nil {
		m.t.Fatal(err)
	}
	line := []string{program, "--control", m.control}
	if m.released != "" {
		line = []string{m.released, "serve"}
	}
	line = append(line, "--node", m.name, "--data", m.data, "--listen", m.listen, "--http", m.http, "--peer", m.peer)
	if m.join != "" {
		line = append(line, "--join", m.join)
	}
	line = append(line, m.extra...)
	m.Process, err = devcluster.Start(devcluster.Command{Line: line, Env: append(os.Environ(), asNode+"=1"), Log: m.log})
	if err != nil {
		m.t.Fatal(err)
	}
	p := m.Process
	m.t.Cleanup(func() {
		p.Kill()
		if m.t.Failed() {
			m.t.Logf("the last words of %s, process %d:\n%s", m.name, p.PID(), strings.ReplaceAll(p.LogTail(100), " | ", "\n"))
		}
	})
}

// start starts nodes, and waits until all are ready.
func (c *cluster) start(nodes ...*machine) {
	c.t.Helper()
	for _, m := range nodes {
		m.launch()
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), waitTimeout)
	defer cancel()
	for _, m := range nodes {
		if _, err := m.Ready(ctx); err != nil {
			c.t.Fatalf("%s is not ready: %v; %s", m.name, err, m.LogTail(3))
		}
	}
}

// pause suspends the process with SIGSTOP.
func (m *machine) pause() { m.signal(syscall.SIGSTOP) }

func (m *machine) resume() { m.signal(syscall.SIGCONT) }

func (m *machine) signal(s os.Signal) {
	m.t.Helper()
	if err := m.Signal(s); err != nil {
		m.t.Fatal(err)
	}
}

// fault sends a fault injection command to the node; see internal/testing/faultnode.
func (m *machine) fault(line string) {
	m.t.Helper()
	c, err := net.Dial("tcp", m.control)
	if err != nil {
		m.t.Fatal(err)
	}
	defer c.Close()
	fmt.Fprintln(c, line)
	if answer, err := bufio.NewReader(c).ReadString('\n'); answer != "ok\n" {
		m.t.Fatalf("%s: %q, %v", line, answer, err)
	}
}

// killAll kills all processes at once with SIGKILL.
func (c *cluster) killAll() {
	var all sync.WaitGroup
	for _, m := range c.nodes {
		all.Go(m.Kill)
	}
	all.Wait()
}

// dial returns a client with a long reconnect timeout for the given nodes, or for all nodes if none are given.
func (c *cluster) dial(nodes ...*machine) *client.Client {
	c.t.Helper()
	if len(nodes) == 0 {
		nodes = c.nodes
	}
	var addrs []string
	for _, m := range nodes {
		addrs = append(addrs, m.listen)
	}
	cl, err := client.Dial(c.t.Context(), strings.Join(addrs, ","), client.WithReconnectTimeout(waitTimeout))
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = cl.Close() })
	return cl
}

// create creates a topic that is led by primary.
func (c *cluster) create(topic string, primary *machine) {
	c.t.Helper()
	c.createWith(topic, primary, client.TopicConfig{})
}

// createWith is like create for a topic with the given configuration. The node that creates a topic leads it only if no other
// leads fewer, so temporary topics fill up the other nodes first.
func (c *cluster) createWith(topic string, primary *machine, cfg client.TopicConfig) {
	c.t.Helper()
	ctx, admin := c.t.Context(), c.dial(primary).Admin()
	must := func(err error) {
		if err != nil {
			c.t.Fatal(err)
		}
	}
	for i := 0; ; i++ {
		_, err := admin.CreateTopic(ctx, topic, cfg)
		must(err)
		d, err := admin.DescribeTopic(ctx, topic)
		must(err)
		if leader := d.Ranges[0].Leader; leader == primary.name || leader == "" { // old releases name no leader, and spread none
			return
		}
		must(admin.DeleteTopic(ctx, topic))
		filler := fmt.Sprint("filler-", i)
		_, err = admin.CreateTopic(ctx, filler, client.TopicConfig{})
		must(err)
		defer func() { must(admin.DeleteTopic(ctx, filler)) }()
	}
}

// eventually polls f until it returns true, and fails the test after waitTimeout.
func eventually(t testing.TB, what string, f func() bool) {
	t.Helper()
	deadline := time.After(waitTimeout)
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for !f() {
		select {
		case <-deadline:
			t.Fatalf("%s: timed out after %s", what, waitTimeout)
		case <-tick.C:
		}
	}
}

// status waits until the cluster status satisfies f.
func (c *cluster) status(what string, f func(*client.ClusterStatus) bool) {
	c.t.Helper()
	cl := c.dial()
	eventually(c.t, what, func() bool {
		s, err := cl.Admin().ClusterStatus(c.t.Context())
		return err == nil && f(&s)
	})
}

// allAlive returns a predicate that holds when the cluster has a leader, exactly the given number of nodes, all
// alive, and the desired number of voters.
func allAlive(nodes int) func(*client.ClusterStatus) bool {
	return func(s *client.ClusterStatus) bool {
		alive, voters := 0, 0
		for _, n := range s.Nodes {
			if n.Alive {
				alive++
			}
			if n.Role == "leader" || n.Role == "voter" {
				voters++
			}
		}
		return s.Led && alive == nodes && len(s.Nodes) == nodes && voters == s.VotersWanted
	}
}

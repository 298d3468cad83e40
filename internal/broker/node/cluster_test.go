//go:build ci

package node_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/pipenet"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// testCluster is an in-process cluster.
type testCluster struct {
	t     testing.TB
	nodes []*member
	// pipes connects the brokers. If it is nil, they use loopback sockets.
	pipes *pipenet.Network

	mu    sync.Mutex
	alone string // address of the partitioned broker, if any
	links []link
	// balance is the brokers' BalanceInterval; 0 selects the default.
	balance time.Duration
	// spread lets the brokers spread the leaders, as in production. Otherwise the broker that creates a topic leads it.
	spread bool
	// maintenance is the MaintenanceInterval of brokers started from now on; 0 selects 50 ms.
	maintenance time.Duration
	// configure, if not nil, changes the configuration of each broker.
	configure func(*node.Config)
}

// link is a connection from one broker to another.
type link struct {
	net.Conn
	from, to string
}

// dial returns the dialer for the broker at from. It records connections and enforces the partition.
func (c *testCluster) dial(from string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, to string) (net.Conn, error) {
		dial := new(net.Dialer).DialContext
		if c.pipes != nil {
			dial = c.pipes.Dial
		}
		nc, err := dial(ctx, network, to)
		if err != nil {
			return nil, err
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.alone == from || c.alone == to {
			return nil, errors.Join(errors.New("cut off"), nc.Close())
		}
		c.links = append(c.links, link{nc, from, to})
		return nc, nil
	}
}

// partition disconnects a broker from all others.
func (c *testCluster) partition(m *member) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.alone = m.peer
	for _, l := range c.links {
		if l.from == c.alone || l.to == c.alone {
			_ = l.Close()
		}
	}
}

type member struct {
	*node.Broker
	fs       *faultfs.FS
	peer     string
	registry *prometheus.Registry
	ahead    time.Duration // clock skew
	zone     string        // zone attribute, if not empty
	reserve  int64         // minimum free disk space; 0 disables the check
	level    feature.Level // default: feature.Latest
	join     string        // address to join; default: the first broker's
}

// inCluster runs a parallel test with n brokers on a simulated clock, so that no timeout depends on the load of the
// machine. The clock advances only while all goroutines are blocked.
func inCluster(t *testing.T, n int, f func(t *testing.T, c *testCluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &testCluster{t: t, pipes: pipenet.New()}
		c.grow(n)
		f(t, c)
	})
}

// newTestCluster starts n brokers with real sockets and the real clock. Use it only if the test opens its own sockets or
// has continuous load, which would stop a simulated clock. Otherwise use inCluster.
//
// Do not call t.Parallel in a test on the real clock. The simulated tests use all the CPU time that they can get, so
// its requests could time out beside them.
func newTestCluster(t testing.TB, n int) *testCluster {
	t.Helper()
	c := &testCluster{t: t}
	c.grow(n)
	return c
}

// grow starts n new brokers.
func (c *testCluster) grow(n int) {
	c.t.Helper()
	for range n {
		c.nodes = append(c.nodes, &member{fs: faultfs.New(faultfs.Config{})})
		c.start(len(c.nodes) - 1)
	}
}

// start starts broker i on its previous address and waits until it has joined the cluster.
func (c *testCluster) start(i int) {
	c.t.Helper()
	c.begin(i)
	c.joined(i)
}

func (c *testCluster) begin(i int) {
	c.t.Helper()
	if err := c.open(i); err != nil {
		c.t.Fatal(err)
	}
}

func (c *testCluster) open(i int) error {
	c.t.Helper()
	m := c.nodes[i]
	ln := c.listen(i)
	m.peer, m.registry = ln.Addr().String(), prometheus.NewRegistry()
	cfg := node.Config{
		Dir: "d", FS: m.fs, MaintenanceInterval: cmp.Or(c.maintenance, 50*time.Millisecond), Registry: m.registry,
		Clock: func() time.Time { return time.Now().Add(m.ahead) }, BalanceInterval: c.balance, CreatorLeads: !c.spread,
		Store: storage.Config{JournalFileBytes: 256 << 10, BallastReserve: -1, MinFreeBytes: cmp.Or(m.reserve, -1)},
		Cluster: &node.ClusterConfig{
			Name: fmt.Sprint("n", i), Listener: ln, Peer: m.peer, Client: fmt.Sprint("127.0.0.1:", 1+i), Secret: []byte("a secret of the tests"),
			Dial: c.dial(m.peer), Level: m.level,
		},
	}
	if os.Getenv("QUIRE_TEST_LOG") != "" {
		cfg.Log = slog.New(slog.NewTextHandler(os.Stderr, nil)).With("node", i)
	}
	if m.zone != "" {
		cfg.Cluster.Attributes = map[string]string{"zone": m.zone}
	}
	if i > 0 || m.join != "" {
		cfg.Cluster.Join = []string{cmp.Or(m.join, c.nodes[0].peer)}
	}
	if c.configure != nil {
		c.configure(&cfg)
	}
	b, err := node.Open(cfg)
	if err != nil {
		return err
	}
	m.Broker = b
	c.t.Cleanup(func() { _ = b.Close() })
	return nil
}

// listen returns a listener on the previous address of broker i, or on a new one.
func (c *testCluster) listen(i int) net.Listener {
	c.t.Helper()
	if c.pipes != nil {
		return c.pipes.Listen(cmp.Or(c.nodes[i].peer, fmt.Sprint("n", i, peerPort)))
	}
	ln, err := net.Listen("tcp", cmp.Or(c.nodes[i].peer, "127.0.0.1:0"))
	if err != nil {
		c.t.Fatal(err)
	}
	return ln
}

func (c *testCluster) joined(i int) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 20*time.Second)
	defer cancel()
	if err := c.nodes[i].Joined(ctx); err != nil {
		c.t.Fatalf("broker %d did not join: %v", i, err)
	}
}

func TestWritesAreReadableOnAllBrokers(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		create(t, c.nodes[1].Broker, "t", nil)
		for i := range 30 {
			if err := produce(c.nodes[i%3].Broker, "t", fmt.Sprint("v", i)); err != nil {
				t.Fatalf("record %d by broker %d: %v", i, i%3, err)
			}
		}
		for _, m := range c.nodes {
			got, _ := readAll(t, m.Broker, "t", logreader.Start{}, 0)
			same(t, got, numbers(0, 30))
		}
	})
}

// When the leader stops, another broker takes over with all acknowledged records, and appends resume.
func TestFailoverKeepsAcknowledgedRecords(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		create(t, c.nodes[0].Broker, "t", nil)
		produceAll(t, c.nodes[0].Broker, "t", numbers(0, 20))
		if err := c.nodes[0].Close(); err != nil {
			t.Fatal(err)
		}
		eventually(t, "an append after the leader ended", func() bool { return produce(c.nodes[1].Broker, "t", "v20") == nil })
		for _, m := range c.nodes[1:] {
			got, _ := readAll(t, m.Broker, "t", logreader.Start{}, 0)
			same(t, got, numbers(0, 21))
		}
		c.start(0)
		got, _ := readAll(t, c.nodes[0].Broker, "t", logreader.Start{}, 0)
		same(t, got, numbers(0, 21))
	})
}

func TestAnyBrokerSplitsAndMerges(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		create(t, c.nodes[0].Broker, "t", nil)
		n := 0
		more := func() {
			for range 30 {
				if err := produce(c.nodes[n%3].Broker, "t", fmt.Sprint("v", n)); err != nil {
					t.Fatal(err)
				}
				n++
			}
		}
		more()
		for i, change := range []func(*node.Broker) error{
			func(b *node.Broker) error { return b.Topics.Admin().SplitTopic(t.Context(), "t", nil) },
			func(b *node.Broker) error { return b.Topics.Admin().SplitTopic(t.Context(), "t", nil) },
			func(b *node.Broker) error { return b.Topics.Admin().RestripeTopic(t.Context(), "t") },
			func(b *node.Broker) error { return b.Topics.Admin().MergeTopic(t.Context(), "t") },
		} {
			if err := change(c.nodes[(i+1)%3].Broker); err != nil {
				t.Fatalf("change %d: %v", i, err)
			}
			more()
		}
		for _, m := range c.nodes {
			got, _ := readAll(t, m.Broker, "t", logreader.Start{}, 0)
			if len(got) != n {
				t.Errorf("%d records, want %d", len(got), n)
			}
		}
	})
}

// With ack=primary, an append is acknowledged once the leader has it on disk, even if no other replica does.
func TestAckPrimaryNeedsNoFollower(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		create(t, c.nodes[0].Broker, "t", map[string]string{"ack": "primary"})
		produceAll(t, c.nodes[0].Broker, "t", numbers(0, 10))
		for _, m := range c.nodes[1:] {
			defer m.fs.HoldSyncs()()
		}
		if err := produce(c.nodes[0].Broker, "t", "v10"); err != nil {
			t.Error(err)
		}
	})
}

// A power failure of all brokers loses no acknowledged record of a durable topic. A topic without fsync may
// lose its tail, and readers get a gap with the count.
func TestClusterSurvivesPowerLoss(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		create(t, c.nodes[0].Broker, "strong", nil)
		create(t, c.nodes[0].Broker, "weak", map[string]string{"fsync": "never"})
		produceAll(t, c.nodes[1].Broker, "strong", numbers(0, 20))
		virtual.Sleep(5 * time.Second)                           // the nodes finish joining, which syncs their disks
		produceAll(t, c.nodes[1].Broker, "weak", numbers(0, 20)) // written last, because any later sync would make it durable
		_, end := readAll(t, c.nodes[2].Broker, "weak", logreader.Start{}, 0)
		var images []*faultfs.FS
		for _, m := range c.nodes {
			images = append(images, m.fs.Crash(faultfs.CrashOptions{}))
		}
		for i, m := range c.nodes {
			_ = m.Close()
			m.fs = images[i]
		}
		for i := range c.nodes {
			c.begin(i)
		}
		for i := range c.nodes {
			c.joined(i)
		}
		b := c.nodes[2].Broker
		got, _ := readAll(t, b, "strong", logreader.Start{}, 0)
		same(t, got, numbers(0, 20))
		kept, _ := readAll(t, b, "weak", logreader.Start{}, 0)
		same(t, kept, numbers(0, len(kept)))
		if len(kept) == 20 {
			t.Fatal("power loss dropped no records, so the test is vacuous")
		}
		produceAll(t, b, "weak", []string{"new"})
		d, err := b.Logs.Fetch(t.Context(), logreader.FetchRequest{Topic: "weak", Start: logreader.Start{Kind: logreader.StartCursor, Cursor: end}})
		if err != nil {
			t.Fatal(err)
		}
		if d.Gap == nil || d.Gap.Reason != logreader.GapLost || d.Gap.Records != uint64(20-len(kept)) {
			t.Errorf("gap %+v, want %d lost", d.Gap, 20-len(kept))
		}
		same(t, values(t, d), []string{"new"})
	})
}

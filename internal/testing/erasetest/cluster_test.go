//go:build ci

package erasetest

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/server/daemon"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/pipenet"
	"github.com/quirelog/quire/internal/testing/virtual"
)

const nativePort, peerPort, httpPort, redisPort = ":4600", ":4601", ":4680", ":6379"

// cluster is one or several daemons on in-memory disks and connections. It must run in a synctest bubble.
type cluster struct {
	*client.Client
	t     *testing.T
	net   *pipenet.Network
	nodes []*machine
	// configure, if not nil, changes the configuration of each daemon that starts.
	configure func(*daemon.Config)
}

type machine struct {
	name  string
	fs    *faultfs.FS
	ready chan struct{}
	stop  func() // nil while the daemon is not running
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newCluster(t *testing.T, nodes int, configure func(*daemon.Config)) *cluster {
	c := &cluster{t: t, net: pipenet.New(), configure: configure}
	for i := range nodes {
		c.nodes = append(c.nodes, &machine{name: fmt.Sprint("n", i+1), fs: faultfs.New(faultfs.Config{})})
	}
	c.start(c.nodes...)
	if nodes > 1 {
		virtual.Sleep(15 * time.Second) // until the topics of the first node have their other replicas
	}
	var err error
	c.Client, err = client.Dial(t.Context(), strings.Join(c.addresses(nativePort), ","), client.WithDialer(c.net.Dial))
	must(t, err)
	t.Cleanup(func() {
		_ = c.Close()
		c.stop(c.nodes...)
	})
	return c
}

func (c *cluster) addresses(port string) (list []string) {
	for _, m := range c.nodes {
		list = append(list, m.name+port)
	}
	return list
}

// start starts daemons, and waits until they are ready.
func (c *cluster) start(nodes ...*machine) {
	for _, m := range nodes {
		ctx, cancel := context.WithCancel(context.Background())
		cfg, ended := c.config(m), make(chan error, 1)
		go func() { ended <- daemon.Run(ctx, cfg) }()
		m.stop = func() {
			cancel()
			if err := <-ended; err != nil {
				c.t.Errorf("%s: %v", m.name, err)
			}
		}
	}
	for _, m := range nodes {
		select {
		case <-m.ready:
		case <-time.After(time.Minute):
			c.t.Fatalf("%s did not start", m.name)
		}
	}
}

func (c *cluster) config(m *machine) daemon.Config {
	const host = "127.0.0.1"
	m.ready = make(chan struct{})
	cfg := daemon.Config{
		Node:   node.Config{Dir: "d", FS: m.fs, Store: storage.Config{JournalFileBytes: 256 << 10, BallastReserve: -1}},
		Listen: host + nativePort, HTTP: host + httpPort, Redis: host + redisPort, Advertise: m.name, Insecure: true,
		OpenListener: func(addr string) (net.Listener, error) {
			return c.net.Listen(m.name + strings.TrimPrefix(addr, host)), nil
		},
		Ready: func(daemon.Addresses) { close(m.ready) },
	}
	if len(c.nodes) > 1 {
		cfg.Cluster = &daemon.ClusterConfig{
			Name: m.name, Peer: host + peerPort, Join: c.addresses(peerPort), Secret: []byte("a secret of the tests"), Dial: c.net.Dial,
		}
	}
	if c.configure != nil {
		c.configure(&cfg)
	}
	return cfg
}

func (c *cluster) stop(nodes ...*machine) {
	for _, m := range nodes {
		if m.stop != nil {
			m.stop()
			m.stop = nil
		}
	}
}

func (c *cluster) restart(nodes ...*machine) {
	c.stop(nodes...)
	c.start(nodes...)
}

func (c *cluster) create(topic, kind string, settings ...string) {
	c.t.Helper()
	values := map[string]string{}
	for _, s := range settings {
		name, value, _ := strings.Cut(s, "=")
		values[name] = value
	}
	_, err := c.Admin().CreateTopic(c.t.Context(), topic, client.TopicConfig{Type: kind, Settings: values})
	must(c.t, err)
}

func (c *cluster) put(topic, key, value string, options ...client.WriteOption) {
	c.t.Helper()
	_, err := c.Cache(topic).Put(c.t.Context(), []byte(key), []byte(value), options...)
	must(c.t, err)
}

// redis sends an inline command to the first node, and returns the reply.
func (c *cluster) redis(command string) string {
	c.t.Helper()
	conn, err := c.net.Dial(c.t.Context(), "tcp", c.nodes[0].name+redisPort)
	must(c.t, err)
	defer conn.Close()
	go func() { _, _ = io.WriteString(conn, command+"\r\nPING\r\n") }()
	var reply string
	for in := bufio.NewScanner(conn); in.Scan() && in.Text() != "+PONG"; {
		reply += in.Text() + " "
	}
	if strings.HasPrefix(cmp.Or(reply, "-"), "-") {
		c.t.Fatalf("%s: %q", command, reply)
	}
	return reply
}

func (c *cluster) erase() client.Erasure {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Minute)
	defer cancel()
	e, err := c.Admin().Erase(ctx, client.EraseOptions{})
	if err != nil {
		c.t.Fatalf("%v; progress: %+v", err, e)
	}
	return e
}

// search returns the files in which each of the markers occurs, as they would be after a power failure.
func search(t *testing.T, fs *faultfs.FS, markers ...string) map[string][]string {
	t.Helper()
	found := map[string][]string{}
	for _, fs := range []*faultfs.FS{fs.Clone(), fs.Crash(faultfs.CrashOptions{})} {
		for _, file := range fs.Files() {
			f, err := fs.Open(file.Path)
			must(t, err)
			b, err := io.ReadAll(f)
			must(t, err)
			must(t, f.Close())
			for _, marker := range markers {
				if bytes.Contains(b, []byte(marker)) {
					found[marker] = append(found[marker], file.Path)
				}
			}
		}
	}
	return found
}

func (c *cluster) expectGone(nodes []*machine, markers ...string) {
	c.t.Helper()
	for _, m := range nodes {
		if found := search(c.t, m.fs, markers...); len(found) > 0 {
			c.t.Errorf("%s still has %v", m.name, found)
		}
	}
}

func (c *cluster) expectStored(m *machine, markers ...string) {
	c.t.Helper()
	found := search(c.t, m.fs, markers...)
	for _, marker := range markers {
		if found[marker] == nil {
			c.t.Errorf("%s does not have %s", m.name, marker)
		}
	}
}

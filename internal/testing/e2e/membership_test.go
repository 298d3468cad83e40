//go:build ci

package e2e

import (
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
)

// expectStartFails starts a node and expects it to exit with an error that contains why.
func (c *cluster) expectStartFails(m *machine, why string) {
	c.t.Helper()
	m.launch()
	select {
	case <-m.Exited():
	case <-time.After(waitTimeout):
		c.t.Fatalf("%s did not exit; %s", m.name, m.LogTail(3))
	}
	if said := m.LogTail(1); !strings.Contains(said, why) || m.Err() == nil {
		c.t.Errorf("%s exited with %v and logged %q, want %q", m.name, m.Err(), said, why)
	}
}

// A node may join only with the cluster's secret and a unique name.
func TestJoinRequiresSecretAndUniqueName(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	m := c.prepare("stranger")
	m.extra = []string{"--secret", "another secret than theirs"}
	other := c.prepare("n1")
	other.data += "-too"
	other.log += "-too"
	c.expectStartFails(other, "(node_exists)")
	c.expectStartFails(m, "(unauthorized)")
	c.nodes = c.nodes[:1]
	c.status("the one node is all there is", allAlive(1))
}

// Only one process at a time may use a data directory.
func TestDataDirectoryIsLocked(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	m := c.prepare("second")
	m.data, m.join = c.nodes[0].data, ""
	c.expectStartFails(m, "(data_locked)")
}

// A node that returns with an empty disk replaces its former self.
func TestNodeRejoinsWithEmptyDisk(t *testing.T) {
	c := threeNodes(t)
	c.create("t", c.nodes[2])
	l := write(t, c.dial(), "t", "k")
	l.awaitProgress()
	c.nodes[2].Kill()
	if err := os.RemoveAll(c.nodes[2].data); err != nil {
		t.Fatal(err)
	}
	c.start(c.nodes[2])
	c.status("three nodes again", allAlive(3))
	l.awaitProgress()
	cl := c.dial()
	if err := cl.Admin().ReassignTopic(t.Context(), "t"); err != nil {
		t.Fatal(err)
	}
	c.status("nothing is missing on the new disk", func(s *client.ClusterStatus) bool {
		return allAlive(3)(s) && s.UnhealthyTopics == 0
	})
	c.nodes[0].Kill()
	l.awaitProgress()
	l.end()
	l.check(c.dial(c.nodes[1]), c.dial(c.nodes[2]))
}

// A connection that sends garbage to the peer port must be closed without affecting the cluster.
func TestGarbageOnThePeerPort(t *testing.T) {
	c := threeNodes(t)
	c.create("t", c.nodes[0])
	l := write(t, c.dial(), "t", "k")
	l.awaitProgress()
	for _, garbage := range []string{
		"GET / HTTP/1.1\r\nHost: quire\r\n\r\n", strings.Repeat("\xff", 1<<16), strings.Repeat("\x00", 1<<16), "QUIRE\x00\x00\x01", "",
	} {
		conn, err := net.Dial("tcp", c.nodes[0].peer)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(conn, garbage)
		_ = conn.(*net.TCPConn).CloseWrite()
		_ = conn.SetReadDeadline(time.Now().Add(waitTimeout))
		if _, err := io.Copy(io.Discard, conn); os.IsTimeout(err) {
			t.Errorf("connection that sent %.20q was not closed", garbage)
		}
		_ = conn.Close()
	}
	l.awaitProgress()
	l.end()
	l.check(c.dial())
}

// A node of another cluster that reuses a dead node's address must not be mistaken for that node.
func TestForeignNodeIsRejected(t *testing.T) {
	c := threeNodes(t)
	c.create("t", c.nodes[0])
	l := write(t, c.dial(c.nodes[:2]...), "t", "k")
	l.awaitProgress()
	c.nodes[2].Kill()
	other := &cluster{t: t, dir: t.TempDir()}
	m := other.prepare("n3")
	other.start(m) // at an address of its own: at the dead node's, an empty node would rejoin c
	other.create("t", m)
	m.Kill()
	m.peer, m.listen = c.nodes[2].peer, c.nodes[2].listen
	other.start(m)
	c.status("two of three nodes", func(s *client.ClusterStatus) bool {
		return len(s.Nodes) == 3 && s.Nodes[0].Alive && s.Nodes[1].Alive && !s.Nodes[2].Alive
	})
	l.awaitProgress()
	m.Kill()
	c.start(c.nodes[2])
	c.status("three nodes again", allAlive(3))
	l.end()
	l.check(c.dial(c.nodes[0]), c.dial(c.nodes[2]))
}

//go:build simruntime

package clustersim

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
)

// sendText connects to a port of m and sends a request. The connection times out after failoverTime.
func (w *world) sendText(m *machine, port, request string) net.Conn {
	c, err := (&endpoint{net: w.net, host: "client"}).dial(w.ctx, "tcp", m.name+port)
	w.must(err)
	w.clients = append(w.clients, c)
	w.must(c.SetDeadline(time.Now().Add(failoverTime)))
	_, err = io.WriteString(c, request)
	w.must(err)
	return c
}

// expectClosed checks that the broker sends the given text and closes the connection.
func (w *world) expectClosed(c net.Conn, want string) {
	if got, err := io.ReadAll(c); errors.Is(err, os.ErrDeadlineExceeded) || !strings.Contains(string(got), want) {
		w.failf("connection-kept", "read %q with the error %v, want %q and the end of the connection", got, err, want)
	}
}

func withAllServers(t *testing.T, script func(w *world, n1, n2 *machine)) {
	p := plan{nodes: 3, latency: time.Millisecond, syncTime: time.Millisecond, segmentAge: time.Hour, allServers: true}
	simulate(t, p, func(w *world) {
		time.Sleep(3 * time.Second) // for the Redis server's topics
		script(w, w.machines[0], w.machines[1])
	})
}

func TestWaitingRedisClientsLeaveIsolatedNode(t *testing.T) {
	withAllServers(t, func(w *world, _, n2 *machine) {
		subscriber := w.sendText(n2, redisPort, "SUBSCRIBE news\r\n")
		reader := w.sendText(n2, redisPort, "XREAD BLOCK 0 STREAMS s 0\r\n")
		time.Sleep(500 * time.Millisecond)
		defer faults["isolate"](w, n2)()
		w.expectClosed(subscriber, "news")
		if line, err := bufio.NewReader(reader).ReadString('\n'); !strings.HasPrefix(line, "-TRYAGAIN") {
			w.failf("silent-stall", "the blocked reader got %q and the error %v", line, err)
		}
	})
}

func TestNodeOutOfServiceClosesConnectionsAfterError(t *testing.T) {
	withAllServers(t, func(w *world, n1, n2 *machine) {
		w.createAt(n1, "t", client.TopicLog)
		defer faults["nodial"](w, n2)()
		time.Sleep(failoverTime)
		const cause = "node n2 is out of service because it cannot connect to n1, n3"
		w.expectClosed(w.sendText(n2, redisPort, "GET k\r\n"), cause)
		w.expectClosed(w.sendText(n2, httpPort, "POST /v1/topics/t/records HTTP/1.1\r\nHost: n2\r\nContent-Length: 1\r\n\r\nx"), cause)
	})
}

func TestClientsLeaveAndAvoidNodeOutOfService(t *testing.T) {
	scenario(t, func(w *world, n1, n2, _ *machine) {
		w.createAt(n1, "t", client.TopicLog)
		idle := w.via(n2)
		w.must(produce(idle, "t", 1)(w.ctx))
		defer faults["nodial"](w, n2)()
		time.Sleep(failoverTime)
		for _, c := range []*client.Client{idle, w.via(n2)} {
			began := time.Now()
			if err := produce(c, "t", 1)(w.ctx); err != nil || time.Since(began) > 250*time.Millisecond {
				w.failf("stall", "a write took %v, error %v", time.Since(began), err)
			}
		}
	})
}

func TestNodeReturnsToServiceAfterClusterHasGrown(t *testing.T) {
	scenario(t, func(w *world, _, n2, _ *machine) {
		w.createAt(n2, "t", client.TopicLog)
		w.addMachine("n4")
		w.eventually("join", w.healthy)
		heal := faults["nodial"](w, n2) // n4 takes its vote, and it leaves the Raft group
		time.Sleep(failoverTime)
		w.addMachine("n5")
		time.Sleep(failoverTime)
		heal()
		w.eventually("unhealthy", w.healthy)
	})
}

func TestStatusOfSingleNodeReportsHungDisk(t *testing.T) {
	simulate(t, plan{nodes: 1, latency: time.Millisecond, syncTime: time.Millisecond, segmentAge: time.Hour}, func(w *world) {
		w.createTopic("t", client.TopicLog)
		defer faults["hungdisk"](w, w.machines[0])()
		go func() { _ = produce(w.client("writer"), "t", 1)(w.ctx) }()
		time.Sleep(failoverTime / 2)
		s, err := w.admin.Admin().ClusterStatus(w.ctx)
		if !slices.ContainsFunc(s.Problems, func(p client.Problem) bool { return p.Kind == "disk_stalled" && p.Critical }) {
			w.failf("silent-stall", "the problems are %+v, error %v", s.Problems, err)
		}
	})
}

// A node that follows only some vnodes receives segments that its catalog lacks, although it knows higher IDs.
func TestNodeWithStaleCatalogKeepsNewSegments(t *testing.T) {
	scenario(t, func(w *world, n1, n2, n3 *machine) {
		w.must(w.admin.Admin().GrowVnodes(w.ctx, 4))
		for i := range 8 {
			w.createAt(n3, fmt.Sprint("t", i), client.TopicLog)
		}
		time.Sleep(15 * time.Second) // for the leaders of the vnodes to spread
		defer w.cutPeers(n1, []*machine{n2}, true, true)()
		time.Sleep(failoverTime)
		for round := range 4 {
			for _, topic := range w.topics {
				w.eventually("write", produce(w.admin, topic, (64+round)<<10))
			}
		}
		before := n2.segmentFiles()
		time.Sleep(30 * time.Second)
		if after := n2.segmentFiles(); len(before) < 3*len(w.topics) || len(after) < len(before) {
			w.failf("replica-deleted", "n2 had %d segments, and now has %d", len(before), len(after))
		}
	})
}

func TestNodeOutOfServiceClosesLastingConnections(t *testing.T) {
	withAllServers(t, func(w *world, _, n2 *machine) {
		c := w.sendText(n2, redisPort, "PING\r\n")
		defer faults["nodial"](w, n2)()
		w.expectClosed(c, "PONG")
	})
}

func TestNodeStaysOutOfServiceAfterLosingAllLinks(t *testing.T) {
	scenario(t, func(w *world, _, n2, _ *machine) {
		defer faults["nodial"](w, n2)()
		time.Sleep(failoverTime)
		defer faults["isolate"](w, n2)()
		if time.Sleep(failoverTime); n2.proc.broker.Ready() == nil {
			w.failf("readiness", "n2 is ready again")
		}
	})
}

// Each new leader of the control plane restarts all probations, so two nodes that yielded to each other would never return.
func TestTwoNodesOutOfServiceDoNotTradeLeadership(t *testing.T) {
	p := plan{nodes: 5, latency: time.Millisecond, syncTime: time.Millisecond, segmentAge: time.Hour}
	simulate(t, p, func(w *world) {
		w.enter("script")
		time.Sleep(30 * time.Second) // until all nodes vote
		w.createTopic("t", client.TopicLog, "replicas=5")
		write := produce(w.admin, "t", 1)
		exclude := func(m *machine) {
			defer faults["hungdisk"](w, m)()
			go func() { _ = write(w.ctx) }() // only to use the disk
			for began := time.Now(); !m.proc.broker.Degraded() && time.Since(began) < failoverTime; {
				time.Sleep(50 * time.Millisecond)
			}
		}
		// Which voter gets the leadership depends on the order in which they joined, so try all pairs.
		for _, first := range w.machines {
			for _, second := range w.machines {
				exclude(first)
				exclude(second)
				w.awaitHealth()
			}
		}
	})
}

//go:build ci && scale

package node_test

import (
	"context"
	"flag"
	"fmt"
	"net"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/health"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/testing/virtual"
)

var brokerCount = flag.Int("brokers", 100, "number of brokers in TestManyBrokersSurviveLossOfSeveral")

const zoneCount = 3

// largeSite is a site of many brokers in three zones, whose connections can be cut.
type largeSite struct {
	*site
	names []string

	linksMu sync.Mutex
	links   []link
	cut     map[string]bool // by peer address
}

func (s *largeSite) launch(i int) {
	name := s.names[i]
	s.startWith(name, func(c *node.ClusterConfig) {
		c.Attributes = map[string]string{"zone": fmt.Sprint(i % zoneCount)}
		c.Dial = func(ctx context.Context, network, to string) (net.Conn, error) {
			nc, err := s.Dial(ctx, network, to)
			if err != nil {
				return nil, err
			}
			s.linksMu.Lock()
			defer s.linksMu.Unlock()
			if s.cut[name+peerPort] || s.cut[to] {
				_ = nc.Close()
				return nil, syscall.EHOSTUNREACH
			}
			s.links = append(s.links, link{nc, name + peerPort, to})
			return nc, nil
		}
	})
}

// crash disconnects brokers before it stops them, so that they hand nothing over.
func (s *largeSite) crash(victims []int) {
	s.linksMu.Lock()
	for _, i := range victims {
		s.cut[s.names[i]+peerPort] = true
	}
	for _, l := range s.links {
		if s.cut[l.from] || s.cut[l.to] {
			_ = l.Close()
		}
	}
	s.linksMu.Unlock()
	concurrently(len(victims), func(i int) { s.stop(s.names[victims[i]]) })
}

// awaitHealthy waits until all nodes are live members and all topics have their copies, and returns that status.
func (s *largeSite) awaitHealthy(through *node.Broker) health.ClusterStatus {
	s.t.Helper()
	for began := time.Now(); ; tasks.Pause(s.t.Context(), 500*time.Millisecond) {
		status, err := through.Health.ClusterStatus(s.t.Context())
		joining := slices.ContainsFunc(status.Nodes, func(n health.NodeStatus) bool { return !n.Alive || n.Role == health.RoleNone })
		if err == nil && status.Led && len(status.Nodes) == len(s.names) && !joining && status.UnhealthyTopics == 0 {
			s.t.Logf("healthy after %v of simulated time", time.Since(began))
			return status
		}
		if time.Since(began) > time.Minute {
			s.t.Fatalf("the cluster of %d nodes is not healthy: %v, %v", len(status.Nodes), err, status.Problems())
		}
	}
}

func concurrently(n int, f func(i int)) {
	var calls sync.WaitGroup
	for i := range n {
		calls.Go(func() { f(i) })
	}
	calls.Wait()
}

// This runs whole brokers with their drivers, on in-memory disks and connections and a simulated
// clock. The leader of the control plane crashes together with a tenth of the nodes, all in one zone. They come back,
// one of them with an empty disk.
func TestManyBrokersSurviveLossOfSeveral(t *testing.T) {
	inSite(t, func(t *testing.T, inner *site) {
		s := &largeSite{site: inner, cut: map[string]bool{}}
		s.join = peers("n0")
		for i := range *brokerCount {
			s.names = append(s.names, fmt.Sprint("n", i))
			s.launch(i)
		}
		status := s.awaitHealthy(s.brokers["n0"])
		var victims, survivors []int
		leader := slices.IndexFunc(status.Nodes, func(n health.NodeStatus) bool { return n.Role == health.RoleLeader })
		zone := status.Nodes[leader].Attributes["zone"]
		for i, n := range status.Nodes {
			at := slices.Index(s.names, n.Name)
			if i == leader || n.Attributes["zone"] == zone && n.Role == health.RoleLearner && len(victims) < len(s.names)/10 {
				victims = append(victims, at)
			} else {
				survivors = append(survivors, at)
			}
		}
		survivor := func(i int) *node.Broker { return s.brokers[s.names[survivors[i%len(survivors)]]] }

		topics := 3 * len(s.names)
		concurrently(topics, func(i int) {
			b := s.brokers[s.names[i%len(s.names)]]
			create(t, b, fmt.Sprint("t", i), nil)
			if err := produce(b, fmt.Sprint("t", i), "first"); err != nil {
				t.Error(err)
			}
		})
		s.crash(victims)
		virtual.Sleep(2 * time.Second) // the crash is detected, so that no write has an unknown outcome
		concurrently(topics, func(i int) {
			if err := produce(survivor(i), fmt.Sprint("t", i), "second"); err != nil {
				t.Errorf("topic %d without %d nodes: %v", i, len(victims), err)
			}
		})

		s.linksMu.Lock()
		clear(s.cut)
		s.linksMu.Unlock()
		s.join = peers(s.names[survivors[0]])
		delete(s.disks, s.names[victims[0]])
		for _, i := range victims {
			s.launch(i)
		}
		s.awaitHealthy(survivor(0))
		concurrently(topics, func(i int) {
			got, _ := readAll(t, s.brokers[s.names[victims[i%len(victims)]]], fmt.Sprint("t", i), logreader.Start{}, 0)
			same(t, got, []string{"first", "second"})
		})
		concurrently(len(s.names), func(i int) { s.stop(s.names[i]) })
	})
}

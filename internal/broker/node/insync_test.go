//go:build ci

package node_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/health"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/testing/testscale"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// awaitInSync waits for a node as a rolling upgrade does, and returns the cluster's status at that moment.
func (s *site) awaitInSync(name string) health.ClusterStatus {
	s.t.Helper()
	if err := s.awaitJoin(name); err != nil {
		s.t.Fatalf("%s has not joined: %v", name, err)
	}
	for deadline := time.Now().Add(time.Minute); ; tasks.Pause(s.t.Context(), 20*time.Millisecond) {
		err := s.brokers[name].Health.InSync(s.t.Context())
		if err == nil {
			break
		}
		if time.Now().After(deadline) {
			s.t.Fatalf("%s is not in sync: %v", name, err)
		}
	}
	status, err := s.brokers[name].Health.ClusterStatus(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	return status
}

// startAt starts a node at a peer address that no join list has.
func (s *site) startAt(name, host string) {
	s.startWith(name, func(c *node.ClusterConfig) {
		_ = c.Listener.Close()
		c.Listener, c.Peer = s.Listen(host+peerPort), host+peerPort
	})
}

// Three nodes with one configuration start in a random order and are restarted at random moments while they form the
// cluster. Then each loses its disk or its address, as soon as the previous one is in sync.
func TestRandomStartsAndDiskLossesKeepOneCluster(t *testing.T) {
	t.Parallel()
	for seed := range testscale.Pick[uint64](1, 12) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inSite(t, func(t *testing.T, s *site) {
				random := rand.New(rand.NewPCG(seed, 0))
				pause := func() { // often none, so that nodes also start at once
					tasks.Pause(t.Context(), time.Duration(random.IntN(2)*random.IntN(3500))*time.Millisecond)
				}
				names := []string{"n1", "n2", "n3"}
				s.join = peers(names...)
				for _, i := range random.Perm(3) {
					s.start(names[i])
					pause()
				}
				for range random.IntN(4) {
					name := names[random.IntN(3)]
					s.stop(name)
					pause()
					s.start(name)
					pause()
				}
				cluster := s.joined(names...)
				topics := someTopics(t, s.brokers["n2"], 2)
				s.awaitInSync("n1")
				for _, i := range random.Perm(3) {
					name := names[i]
					if random.IntN(3) == 0 {
						s.stop(name)
						pause()
						s.startAt(name, "moved")
						s.awaitInSync(name)
						hasTopics(t, s.brokers[name], topics)
					}
					s.wipe(name)
					pause()
					s.start(name)
					status := s.awaitInSync(name)
					if status.Cluster != cluster || len(status.Nodes) != 3 || status.UnhealthyTopics > 0 {
						t.Fatalf("%s is in sync after losing its disk, but cluster %s has the status %+v", name, cluster, status)
					}
					for _, n := range status.Nodes {
						if n.Role < health.RoleVoter {
							t.Fatalf("%s is in sync, but %s has the role %v", name, n.Name, n.Role)
						}
					}
				}
				hasTopics(t, s.brokers["n1"], topics)
				if n := s.logged("founded a new cluster"); n > 1 {
					t.Errorf("%d log lines report a new cluster", n)
				}
			})
		})
	}
}

func TestInSyncNeedsMajorityButNotDeadNodes(t *testing.T) {
	t.Parallel()
	inSite(t, func(t *testing.T, s *site) {
		s.join = peers("n1", "n2", "n3")
		s.start("n1", "n2", "n3")
		s.joined("n1", "n2", "n3")
		topics := someTopics(t, s.brokers["n1"], 2)
		s.stop("n1", "n2", "n3")

		s.start("n2")
		virtual.Sleep(2 * time.Second)
		limited, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if ready, inSync := s.brokers["n2"].Ready(), s.brokers["n2"].Health.InSync(limited); ready != nil || inSync == nil {
			t.Fatalf("a member without a majority must be ready but not in sync, got %v and %v", ready, inSync)
		}

		s.start("n3") // n1 never returns
		s.awaitInSync("n2")
		hasTopics(t, s.brokers["n3"], topics)
		if status := s.awaitInSync("n3"); status.UnhealthyTopics == 0 {
			t.Errorf("the status does not show the replicas of the dead node: %+v", status)
		}
	})
}

func TestNodeInSyncIgnoresCopiesOfOtherNodes(t *testing.T) {
	t.Parallel()
	inSite(t, func(t *testing.T, s *site) {
		s.join = peers("n1", "n2", "n3")
		s.start("n1", "n2", "n3")
		s.joined("n1", "n2", "n3")
		s.awaitInSync("n1")
		s.stop("n3")
		virtual.Sleep(5 * time.Second)
		for _, name := range someTopics(t, s.brokers["n1"], 3) {
			if err := s.brokers["n1"].Topics.Admin().SplitTopic(t.Context(), name, nil); err != nil { // seals a segment that n3 lacks
				t.Fatal(err)
			}
		}
		s.startWith("n3", func(c *node.ClusterConfig) {
			c.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
				nc, err := s.Dial(ctx, network, addr)
				return slowReader{nc}, err
			}
		})
		healthy, copying, ctx := s.brokers["n2"], s.brokers["n3"], t.Context()
		deadline := time.Now().Add(20 * time.Second)
		for healthy.Health.NodeInSync(ctx) != nil || healthy.Health.InSync(ctx) == nil {
			if tasks.Pause(ctx, 20*time.Millisecond); time.Now().After(deadline) {
				t.Fatal("the healthy node was never ready while the other one copied")
			}
		}
		s.awaitInSync("n3")
		if err := copying.Health.NodeInSync(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// slowReader delays what a node receives on the connections that it dials, so that copying takes time.
type slowReader struct{ net.Conn }

func (c slowReader) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	<-time.After(50 * time.Millisecond)
	return n, err
}

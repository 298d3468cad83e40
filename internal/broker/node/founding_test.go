//go:build ci

package node_test

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/testing/pipenet"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// site is a set of nodes on an in-memory network. A node's name is also its host name.
type site struct {
	*pipenet.Network
	t *testing.T
	// join, foundWith and secure configure the nodes that start from now on.
	join      []string
	foundWith int
	secure    bool

	disks   map[string]vfs.FS
	brokers map[string]*node.Broker

	logMu sync.Mutex
	log   strings.Builder
}

const peerPort = ":4601"

// peers returns the peer addresses of nodes.
func peers(names ...string) (addrs []string) {
	for _, name := range names {
		addrs = append(addrs, name+peerPort)
	}
	return addrs
}

func inSite(t *testing.T, f func(t *testing.T, s *site)) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{t: t, disks: map[string]vfs.FS{}, brokers: map[string]*node.Broker{}, Network: pipenet.New()}
		t.Cleanup(func() {
			if t.Failed() {
				t.Log(s.log.String())
			}
		})
		f(t, s)
	})
}

// Write collects the logs of all nodes.
func (s *site) Write(b []byte) (int, error) {
	s.logMu.Lock()
	defer s.logMu.Unlock()
	return s.log.Write(b)
}

// logged counts the log lines that contain all the texts.
func (s *site) logged(texts ...string) (n int) {
	s.logMu.Lock()
	defer s.logMu.Unlock()
	for line := range strings.Lines(s.log.String()) {
		if !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(line, text) }) {
			n++
		}
	}
	return n
}

func (s *site) start(names ...string) {
	for _, name := range names {
		s.startWith(name, func(*node.ClusterConfig) {})
	}
}

func (s *site) startWith(name string, change func(*node.ClusterConfig)) {
	l := s.Listen(name + peerPort)
	if s.disks[name] == nil {
		s.disks[name] = vfs.NewMem()
	}
	s.brokers[name] = open(s.t, s.disks[name], func(c *node.Config) {
		c.MaintenanceInterval, c.Log = time.Second, slog.New(slog.NewTextHandler(s, nil)).With("at", name)
		c.Cluster = &node.ClusterConfig{
			Name: name, Listener: l, Peer: l.Addr().String(), Client: name + ":4600", Secret: []byte("a secret of the tests"), Dial: s.Dial,
			Secure: s.secure, Join: s.join, FoundWith: s.foundWith, FoundAfter: membership.DefaultFoundAfter,
		}
		change(c.Cluster)
	})
}

func (s *site) stop(names ...string) {
	for _, name := range names {
		_ = s.brokers[name].Close()
	}
}

func (s *site) wipe(names ...string) {
	s.stop(names...)
	for _, name := range names {
		delete(s.disks, name)
	}
}

// awaitJoin returns when a node has joined a cluster, or why it has not.
func (s *site) awaitJoin(name string) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), 20*time.Second)
	defer cancel()
	return s.brokers[name].Joined(ctx)
}

// joined waits until the nodes are members of the same cluster, and returns its ID.
func (s *site) joined(names ...string) (cluster string) {
	s.t.Helper()
	for _, name := range names {
		b := s.brokers[name]
		if err := s.awaitJoin(name); err != nil || b.Ready() != nil {
			s.t.Fatalf("%s has not joined: %v, ready: %v", name, err, b.Ready())
		}
		list, _ := b.Roster.Brokers()
		if cluster != "" && list.Cluster != cluster {
			s.t.Fatalf("%s is in cluster %s, and %s in %s", names[0], cluster, name, list.Cluster)
		}
		cluster = list.Cluster
	}
	tasks.Pause(s.t.Context(), 2*time.Second) // new members become voters
	return cluster
}

// waiting checks that the nodes are still in no cluster long after they could have founded one.
func (s *site) waiting(names ...string) {
	s.t.Helper()
	virtual.Sleep(2 * membership.DefaultFoundAfter)
	for _, name := range names {
		if list, _ := s.brokers[name].Roster.Brokers(); list.Cluster != "" || s.brokers[name].Ready() == nil {
			s.t.Fatalf("%s is in cluster %q, ready: %v", name, list.Cluster, s.brokers[name].Ready())
		}
	}
}

// firstWithoutJoin starts three nodes of which the first has no join list.
func (s *site) firstWithoutJoin() (cluster string) {
	s.join = peers("n1")
	s.start("n2", "n3")
	s.join = nil
	s.start("n1")
	return s.joined("n1", "n2", "n3")
}

func withAndWithoutTLS(t *testing.T, f func(t *testing.T, s *site)) {
	for name, secure := range map[string]bool{"plain": false, "tls": true} {
		t.Run(name, func(t *testing.T) {
			inSite(t, func(t *testing.T, s *site) {
				s.secure = secure
				f(t, s)
			})
		})
	}
}

func TestIdenticalConfigurationFoundsOneCluster(t *testing.T) {
	t.Parallel()
	withAndWithoutTLS(t, func(t *testing.T, s *site) {
		s.join = peers("n1", "n2", "n3")
		s.start("n3", "n1")
		s.waiting("n1", "n3") // n2 could have the data of an earlier cluster
		s.start("n2")
		cluster := s.joined("n1", "n2", "n3")
		topics := someTopics(t, s.brokers["n2"], 1)
		for _, name := range []string{"n1", "n2", "n3"} {
			eventually(t, "three copies of everything", func() bool {
				status, err := s.brokers[name].Health.ClusterStatus(t.Context())
				return err == nil && status.UnhealthyTopics == 0
			})
			s.wipe(name)
			s.start(name)
			if got := s.joined(name); got != cluster {
				t.Fatalf("%s is in cluster %s after losing its disk, want %s", name, got, cluster)
			}
			hasTopics(t, s.brokers[name], topics)
		}
		if n := s.logged("founded a new cluster"); n != 1 {
			t.Errorf("%d log lines report a new cluster, want 1", n)
		}
	})
}

func TestFounderKnowsClientAddressesBeforeOthersJoin(t *testing.T) {
	inSite(t, func(t *testing.T, s *site) {
		s.join = peers("n1", "n2", "n3")
		s.start("n1", "n2", "n3")
		if err := s.awaitJoin("n1"); err != nil {
			t.Fatal(err)
		}
		if got := s.brokers["n1"].Roster.ClientAddresses(); !slices.Contains(got, "n2:4600") || !slices.Contains(got, "n3:4600") {
			t.Errorf("client addresses: %v", got)
		}
	})
}

func TestEmptyMajorityDoesNotFoundBesideSurvivor(t *testing.T) {
	inSite(t, func(t *testing.T, s *site) {
		s.join = peers("n1", "n2", "n3")
		s.start("n1", "n2", "n3")
		s.joined("n1", "n2", "n3")
		s.wipe("n1", "n2")
		s.stop("n3")
		s.start("n1", "n2")
		s.waiting("n1", "n2")

		s.stop("n1", "n2")
		s.foundWith = 2
		s.start("n3", "n1", "n2")
		s.waiting("n1", "n2")
		if err := s.brokers["n3"].Ready(); err != nil {
			t.Errorf("a member that restarted without a quorum is not ready: %v", err)
		}
		s.stop("n3") // the empty nodes have seen the cluster, and remember it
		s.waiting("n1", "n2")
	})
}

func TestFoundWithToleratesMissingNode(t *testing.T) {
	inSite(t, func(_ *testing.T, s *site) {
		s.join, s.foundWith = peers("n1", "n2", "n3"), 2
		s.start("n1")
		s.waiting("n1")
		s.start("n2")
		s.joined("n1", "n2")
		s.start("n3")
		s.joined("n1", "n2", "n3")
	})
}

func TestDifferentJoinListsFoundNothing(t *testing.T) {
	inSite(t, func(t *testing.T, s *site) {
		s.join = peers("n1", "n2")
		s.start("n1")
		s.join = peers("n2", "n1")
		s.start("n2")
		s.waiting("n1", "n2")
		if s.logged("give all nodes the same list") == 0 {
			t.Error("log does not explain the mismatched node lists")
		}
	})
}

func TestSingleJoinAddressFoundsOnlyIfOwn(t *testing.T) {
	inSite(t, func(_ *testing.T, s *site) {
		s.join = peers("n1")
		s.startWith("n1", func(c *node.ClusterConfig) { c.Join = peers("balancer") })
		s.Alias("balancer"+peerPort, "n1"+peerPort)
		s.waiting("n1")
		s.stop("n1")
		s.start("n1", "n2")
		s.joined("n1", "n2")
	})
}

func TestFounderWithoutJoinRejoinsAfterDiskLoss(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, s *site) {
		cluster := s.firstWithoutJoin()
		topics := someTopics(t, s.brokers["n1"], 1)
		s.wipe("n1")
		s.start("n1")
		if got := s.joined("n1"); got != cluster {
			t.Fatalf("n1 is in cluster %s, want %s", got, cluster)
		}
		hasTopics(t, s.brokers["n1"], topics)
	})
}

// A node that receives no invitation with its name behaves as if its peers were too old to send invitations.
func TestUninvitedFounderRefusesToStart(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, s *site) {
		s.firstWithoutJoin()
		s.wipe("n1")
		s.startWith("n1", func(c *node.ClusterConfig) { c.Secret = []byte("the secret of another cluster") })
		if err := s.awaitJoin("n1"); err == nil || !strings.Contains(err.Error(), "set join") {
			t.Fatalf("with another secret: %v", err)
		}
		s.stop("n1")
		s.startWith("n1", func(c *node.ClusterConfig) { c.Name = "other" })
		if err := s.awaitJoin("n1"); err == nil || !strings.Contains(err.Error(), "set join") {
			t.Fatalf("with another name: %v", err)
		}
		s.stop("n1")
		s.join = peers("n2")
		s.start("n1")
		s.joined("n1", "n2")
	})
}

func TestHealthChecksDoNotDelayFounding(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, s *site) {
		s.start("n1")
		for range 20 {
			c, err := s.Dial(t.Context(), "tcp", "n1"+peerPort)
			if err != nil {
				t.Fatal(err)
			}
			_, _ = c.Read(make([]byte, 1024))
			_ = c.Close()
			tasks.Pause(t.Context(), membership.DefaultFoundAfter/10)
		}
		if err := s.brokers["n1"].Ready(); err != nil {
			t.Error(err)
		}
	})
}

func TestSecondClusterIsLoggedOnBothSides(t *testing.T) {
	inSite(t, func(t *testing.T, s *site) {
		s.firstWithoutJoin()
		s.wipe("n1")
		s.stop("n2", "n3")
		s.start("n1") // nothing shows that there was a cluster
		s.joined("n1")
		s.start("n2", "n3")
		s.joined("n2", "n3")
		for _, name := range []string{"n1", "n2", "n3"} {
			if n := s.logged("level=ERROR", "TWO CLUSTERS", "at="+name); n != 1 {
				t.Errorf("%s logged the other cluster %d times, want 1", name, n)
			}
		}
	})
}

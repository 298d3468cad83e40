//go:build ci

package node_test

import (
	"context"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

func TestLostNodeIsForgottenOnceUnused(t *testing.T) {
	t.Parallel()
	const forgetAfter = 3 * time.Second
	inSite(t, func(t *testing.T, s *site) {
		s.join = peers("n1", "n2", "n3")
		for _, name := range []string{"n1", "n2", "n3"} {
			s.startWith(name, func(c *node.ClusterConfig) { c.ForgetAfter = forgetAfter })
		}
		s.joined("n1", "n2", "n3")
		b := s.brokers["n1"]
		create(t, s.brokers["n3"], "only", map[string]string{"replicas": "1"})
		sealSegments(t, s.brokers["n3"], "only", 1)
		s.stop("n3")
		virtual.Sleep(3 * time.Second)
		if err := b.Nodes.ForceRemoveNode(t.Context(), "n3"); err != nil {
			t.Fatal(err)
		}
		entries := func() int {
			virtual.Sleep(3 * forgetAfter)
			return len(b.Topics.Nodes())
		}
		if n := entries(); n != 3 {
			t.Fatalf("the catalog has %d nodes while a segment names the lost one, want 3", n)
		}
		if err := b.Topics.Admin().DeleteTopic(t.Context(), "only"); err != nil {
			t.Fatal(err)
		}
		if n := entries(); n != 2 {
			t.Fatalf("the catalog has %d nodes, want the lost one forgotten", n)
		}
		s.start("n3")
		if err := s.awaitJoin("n3"); status.CodeOf(err) != status.NodeLost {
			t.Errorf("rejoin of a forgotten node = %v, want node_lost", err)
		}
	})
}

// Only the link between the two replicas fails. The copy is assigned before either goes out of service, and is retried
// before the probation ends.
func TestFailedCopyIsRetriedWhenLinkReturns(t *testing.T) {
	t.Parallel()
	inSite(t, func(t *testing.T, s *site) {
		var broken atomic.Bool
		broken.Store(true)
		s.join = peers("n1")
		start := func(name, other string) {
			s.startWith(name, func(c *node.ClusterConfig) {
				c.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
					if broken.Load() && addr == other+peerPort {
						return nil, syscall.EHOSTUNREACH
					}
					return s.Dial(ctx, network, addr)
				}
			})
		}
		start("n1", "")
		start("n2", "n3")
		s.joined("n1", "n2")
		source := s.brokers["n2"]
		create(t, source, "t", map[string]string{"replicas": "1"})
		records := sealSegments(t, source, "t", 1)
		start("n3", "n2")
		if err := s.awaitJoin("n3"); err != nil {
			t.Fatal(err)
		}
		copier := s.brokers["n3"]
		if err := source.Nodes.DrainNode(t.Context(), "n1", true); err != nil {
			t.Fatal(err)
		}
		if _, err := source.Topics.Admin().AlterTopic(t.Context(), "t", map[string]string{"replicas": "2"}); err != nil {
			t.Fatal(err)
		}
		for began := time.Now(); s.logged("at=n3", "failed to copy missing segment") < 5; virtual.Sleep(time.Second) {
			if time.Since(began) > 3*time.Minute {
				t.Fatal("the copy did not fail five times")
			}
		}
		broken.Store(false) // the next attempt is 16 s away
		virtual.Sleep(4 * time.Second)
		if missing := copier.Missing(); len(missing) > 0 {
			t.Fatalf("segments %v are still missing", missing)
		}
		if got, _ := readAll(t, copier, "t", logreader.Start{}, 0); len(got) != records {
			t.Errorf("%d records, want %d", len(got), records)
		}
	})
}

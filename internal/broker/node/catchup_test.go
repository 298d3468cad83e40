//go:build ci

package node_test

import (
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/testing/faultbucket"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// sharedLog collects the lines of a broker's log.
type sharedLog struct {
	mu    sync.Mutex
	lines strings.Builder
}

func (l *sharedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lines.Write(p)
}

func (l *sharedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lines.String()
}

// The node's catalog lists a sealed segment that it has yet to upload, and whose file it has lost. The topic is deleted while it is down.
func TestRestartedNodeRunsNoJobOnOldCatalog(t *testing.T) {
	inCluster(t, 0, func(t *testing.T, c *testCluster) {
		bucket, log := faultbucket.New(), &sharedLog{}
		c.configure = func(cfg *node.Config) { cfg.Bucket = bucket }
		c.grow(3)
		m := c.nodes[2]
		create(t, m.Broker, "t", map[string]string{"local-bytes": "1"})
		bucket.Fail(objstore.ErrUnavailable, objstore.OpPut)
		produceAll(t, m.Broker, "t", numbers(0, 5))
		if _, err := topicT(t, m.Broker).SealSegments(t.Context()); err != nil {
			t.Fatal(err)
		}
		virtual.Sleep(time.Second)
		sealed := topicT(t, m.Broker).Info().Ranges[0].Segments[0].ID
		if err := m.LoseSegment(sealed); err != nil {
			t.Fatal(err)
		}
		c.partition(m)
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		bucket.Inject(nil)
		if err := c.nodes[0].Topics.Admin().DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}

		c.configure = func(cfg *node.Config) { cfg.Bucket, cfg.Log = bucket, slog.New(slog.NewTextHandler(log, nil)) }
		c.begin(2)
		virtual.Sleep(3 * time.Second)
		c.partition(&member{peer: "none"})
		c.joined(2)
		virtual.Sleep(time.Second)
		for line := range strings.Lines(log.String()) {
			if strings.Contains(line, "topic=") {
				t.Errorf("the node has worked on the deleted topic: %s", line)
			}
		}

		create(t, m.Broker, "t", map[string]string{"local-bytes": "1"})
		produceAll(t, m.Broker, "t", numbers(0, 5))
		if _, err := topicT(t, m.Broker).SealSegments(t.Context()); err != nil {
			t.Fatal(err)
		}
		eventually(t, "an upload after the node has caught up", func() bool { return strings.ContainsAny(segmentStates(t, m.Broker), "ur") })
	})
}

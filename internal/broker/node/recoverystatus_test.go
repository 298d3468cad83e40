//go:build ci

package node_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/testing/faultbucket"
	"github.com/quirelog/quire/internal/testing/virtual"
)

func TestPartialManifestsAreReportedAndKeepLastCompleteOne(t *testing.T) {
	inCluster(t, 0, func(t *testing.T, c *testCluster) {
		bucket := faultbucket.New()
		c.configure = func(cfg *node.Config) { cfg.Bucket = bucket }
		c.grow(3)
		down := c.nodes[2]
		create(t, down.Broker, "scratch", map[string]string{"replicas": "1"})
		produceAll(t, down.Broker, "scratch", []string{"a"})
		for _, m := range c.nodes[:2] {
			defer runManifests(t, m.Manifests, manifestInterval)()
		}
		virtual.Sleep(3 * manifestInterval)
		stopped := time.Now()
		_ = down.Close()
		// Wait for pruning, which removes the oldest manifests first.
		for most, now := 0, 0; now >= most; virtual.Sleep(manifestInterval) {
			if most, now = now, len(bucket.Keys("recovery/")); time.Since(stopped) > 10*time.Minute {
				t.Fatalf("%d manifests, and none was pruned", now)
			}
		}
		for _, m := range c.nodes[:2] {
			s, err := m.Health.ClusterStatus(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			named := slices.ContainsFunc(s.Problems(), func(p *quirev1.Problem) bool {
				return p.Kind == "recovery_partial" && strings.Contains(p.Cause, "scratch")
			})
			if r := s.Bucket.Recovery; !named || s.Bucket.Healthy || time.UnixMicro(r.CompleteUs).Sub(stopped).Abs() > manifestInterval {
				t.Errorf("%s reports %v and the problems %v", m.Host.NodeName(), s.Bucket, s.Problems())
			}
		}
		list, _, err := archive.RecoveryOf(bucket, c.nodes[0].BucketRecord().Owner).List(t.Context())
		if err != nil || list[0].Partial() || !list[1].Partial() {
			t.Fatalf("want only the oldest manifest to be complete, got %+v, %v", list, err)
		}
		c.start(2)
		eventually(t, "a complete manifest", func() bool {
			s, err := c.nodes[1].Health.ClusterStatus(t.Context())
			return err == nil && s.Bucket.Healthy && s.Bucket.Recovery.StaleTopicCount == 0
		})
	})
}

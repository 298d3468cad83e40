//go:build ci

package node_test

import (
	"fmt"
	"testing"

	"github.com/quirelog/quire/internal/broker/health"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/status"
)

// startInZones starts one broker in each of the given zones.
func (c *testCluster) startInZones(zones ...string) {
	c.t.Helper()
	for _, zone := range zones {
		c.nodes = append(c.nodes, &member{fs: faultfs.New(faultfs.Config{}), zone: zone})
		c.start(len(c.nodes) - 1)
	}
}

// A topic that requires three zones cannot be created with only two. If a zone is lost later, the topic
// continues with the remaining replicas through rolls, splits and merges, and the status reports it. In soft
// mode, the third replica is placed in another zone until the lost one returns.
func TestTopicsRespectZoneSpread(t *testing.T) {
	inCluster(t, 0, func(t *testing.T, c *testCluster) {
		c.startInZones("a", "b")
		demand := map[string]string{"replicas": "3", "spread-min": "3"}
		_, err := c.nodes[1].Tenants.CreateTopic(t.Context(), "hard", catalog.Log, demand)
		if status.CodeOf(err) != status.TooFewZones {
			t.Fatalf("requiring three zones with two available = %v, want too_few_zones", err)
		}
		c.startInZones("c", "a")
		b := c.nodes[0].Broker
		create(t, c.nodes[2].Broker, "hard", demand) // led by the node that will stop
		create(t, b, "soft", map[string]string{"replicas": "3", "spread-min": "3", "spread-mode": "soft"})
		unhealthy := func(topic string) (h health.TopicHealth) {
			s, err := b.Health.ClusterStatus(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			for _, a := range s.Unhealthy {
				if a.Topic == topic {
					h = a
				}
			}
			h.Segments, h.UnderReplicatedSegments = 0, 0
			return h
		}
		for _, topic := range []string{"hard", "soft"} {
			if h := unhealthy(topic); h != (health.TopicHealth{}) {
				t.Errorf("with four nodes in three zones: %+v", h)
			}
		}

		if err := c.nodes[2].Close(); err != nil {
			t.Fatal(err)
		}
		eventually(t, "a zone is missing", func() bool { return unhealthy("hard").Zones == 2 })
		for i, change := range []func(topic string) error{
			func(topic string) error { return b.Topics.Admin().RestripeTopic(t.Context(), topic) },
			func(topic string) error { return b.Topics.Admin().SplitTopic(t.Context(), topic, nil) },
			func(topic string) error { return b.Topics.Admin().MergeTopic(t.Context(), topic) },
		} {
			for _, topic := range []string{"hard", "soft"} {
				if err := change(topic); err != nil {
					t.Fatalf("change %d of %s: %v", i, topic, err)
				}
				if err := produce(b, topic, fmt.Sprint("v", i)); err != nil {
					t.Fatalf("%s after change %d: %v", topic, i, err)
				}
			}
			ranges := 1 + i%2
			want := health.TopicHealth{
				Topic: "hard", Ranges: ranges, UnderReplicated: ranges, Copies: 2, Wanted: 3, TooFewZones: ranges, Zones: 2, ZonesWanted: 3,
			}
			eventually(t, fmt.Sprintf("%+v after change %d", want, i), func() bool { return unhealthy("hard") == want })
			eventually(t, fmt.Sprint("three copies in two zones after change ", i), func() bool {
				h := unhealthy("soft")
				return h.Copies == 3 && h.TooFewZones == ranges && h.Zones == 2
			})
		}

		c.start(2)
		eventually(t, "the zone is back", func() bool { return unhealthy("hard").TooFewZones+unhealthy("soft").TooFewZones == 0 })
	})
}

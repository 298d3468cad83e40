//go:build ci

package node_test

import (
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// A group or queue makes these calls with its lock held, and stays loaded for a while after its topic is deleted. If one of them
// waited for the cluster, so would the broker's handover and the maintenance of all its other queues.
func TestCutOffBrokerAnswersForDeletedTopicAtOnce(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		m := c.nodes[1]
		create(t, m.Broker, "t", nil)
		cursor, err := m.Logs.Resolve(t.Context(), "t", logreader.Start{})
		if err != nil {
			t.Fatal(err)
		}
		if err := m.Topics.Admin().DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		c.partition(m)
		for name, findsNothing := range map[string]func() bool{
			"TrimFilter": func() bool { return m.Logs.TrimFilter("t") == nil },
			"Removals":   func() bool { return m.Logs.Removals("t") == logreader.Removals{} },
			"SourceOf":   func() bool { return m.Logs.SourceOf("t", keyindex.Place{}) == logreader.Source{} },
			"Normalize": func() bool {
				_, err := m.Logs.Normalize("t", cursor)
				return status.CodeOf(err) == status.TopicNotFound
			},
		} {
			began := time.Now()
			if !findsNothing() {
				t.Errorf("%s does not treat the topic as deleted", name)
			}
			if waited := time.Since(began); waited > 0 {
				t.Errorf("%s waited for %v", name, waited)
			}
		}
	})
}

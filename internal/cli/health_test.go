package cli

import (
	"testing"

	"github.com/quirelog/quire/client"
)

func TestClusterStatusFailsOnlyForOutage(t *testing.T) {
	voter, dead := client.Node{Alive: true, Role: "voter"}, client.Node{Role: "voter"}
	for name, c := range map[string]struct {
		status client.ClusterStatus
		outage bool
	}{
		"single broker": {client.ClusterStatus{Led: true}, false},
		"degraded":      {client.ClusterStatus{Cluster: "c", Led: true, Nodes: []client.Node{voter, voter, dead}, Unhealthy: []client.TopicHealth{{UnderReplicated: 1}}}, false},
		"election":      {client.ClusterStatus{Cluster: "c", VotersWanted: 3, Nodes: []client.Node{voter, voter, dead}}, false},
		"no majority":   {client.ClusterStatus{Cluster: "c", VotersWanted: 3, Nodes: []client.Node{voter, dead, dead}}, true},
		"blocked":       {client.ClusterStatus{Cluster: "c", Led: true, Nodes: []client.Node{voter}, Unhealthy: []client.TopicHealth{{Blocked: 1}}}, true},
		"not joined":    {client.ClusterStatus{Cluster: "0"}, true},
	} {
		if err := outageOf(&c.status); (err != nil) != c.outage {
			t.Errorf("%s: got %v, want an outage: %v", name, err, c.outage)
		}
	}
}

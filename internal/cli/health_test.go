package cli

import (
	"strings"
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/view"
)

func TestClusterStatusFailsOnlyForOutage(t *testing.T) {
	voter, dead := view.Node{Alive: true, Role: "voter"}, view.Node{Role: "voter"}
	for name, c := range map[string]struct {
		status view.Cluster
		outage bool
	}{
		"single broker": {view.Cluster{Led: true}, false},
		"degraded":      {view.Cluster{Cluster: "c", Led: true, Nodes: []view.Node{voter, voter, dead}, Unhealthy: []view.TopicHealth{{ThinRanges: 1}}}, false},
		"election":      {view.Cluster{Cluster: "c", VotersWanted: 3, Nodes: []view.Node{voter, voter, dead}}, false},
		"no majority":   {view.Cluster{Cluster: "c", VotersWanted: 3, Nodes: []view.Node{voter, dead, dead}}, true},
		"blocked":       {view.Cluster{Cluster: "c", Led: true, Nodes: []view.Node{voter}, Unhealthy: []view.TopicHealth{{BlockedRanges: 1}}}, true},
		"not joined":    {view.Cluster{Cluster: "0"}, true},
	} {
		if err := outageOf(&c.status); (err != nil) != c.outage {
			t.Errorf("%s: got %v, want an outage: %v", name, err, c.outage)
		}
	}
}

func TestStatusDistinguishesUnpromotedFromDeadVoters(t *testing.T) {
	leader := client.Node{Name: "n1", Alive: true, Role: "leader"}
	voter, dead, learner := client.Node{Alive: true, Role: "voter"}, client.Node{Role: "voter"}, client.Node{Alive: true, Role: "learner"}
	for want, nodes := range map[string][]client.Node{
		"3 of 5 voters are alive\n": {leader, voter, voter, dead, dead},
		"3 of 5 voters are alive; 2 nodes must still be promoted to voter\n": {leader, voter, voter, learner, learner},
	} {
		var stdout strings.Builder
		status := &client.ClusterStatus{Cluster: "c", Led: true, VotersWanted: 5, Nodes: nodes}
		err := (&app{stdout: &stdout}).printHealth(status, view.ClusterSummary{Voters: 3, VotersWanted: 5})
		if err != nil || !strings.Contains(stdout.String(), want) {
			t.Errorf("got %q and %v, want %q", &stdout, err, want)
		}
	}
}

func TestShrinkingBelowDefaultReplicasWarns(t *testing.T) {
	n1, n2, n3, leaving := client.Node{Name: "n1"}, client.Node{Name: "n2"}, client.Node{Name: "n3"}, client.Node{Name: "n4"}
	for want, nodes := range map[string][]client.Node{
		"": {n1, n2, n3, leaving},
		"WARNING: only 2 nodes remain, so topics with replicas=auto keep 2 replicas instead of 3": {n1, n2, leaving},
		"WARNING: only 1 node remains, so topics with replicas=auto keep 1 replica instead of 3":  {n1, {Name: "n2", Draining: true}},
	} {
		var stderr strings.Builder
		(&app{stderr: &stderr}).warnIfTooFewNodes(&client.ClusterStatus{Nodes: nodes}, "n4", "add a node")
		if got, _, _ := strings.Cut(stderr.String(), ", and"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

package health

import (
	"strings"
	"testing"
)

func TestUnderReplicationNamesItsCause(t *testing.T) {
	up := NodeStatus{Name: "a", Alive: true}
	for want, other := range map[string]NodeStatus{
		"copies on b are unavailable": {Name: "b"},
		"the disks of b are full":     {Name: "b", Alive: true, DiskFull: true},
		"but only 1 can hold them":    {Name: "b", Alive: true, Draining: true},
		"still copying":               {Name: "b", Alive: true, Missing: 1},
	} {
		s := ClusterStatus{Nodes: []NodeStatus{up, other}, Unhealthy: []TopicHealth{{Topic: "t", Wanted: 2, UnderReplicatedSegments: 1}}}
		if got := s.topicProblems(); len(got) != 1 || !strings.Contains(got[0].Cause, want) {
			t.Errorf("problems = %v, want the cause %q", got, want)
		}
	}
}

func TestSilentNodeIsNamedInsteadOfMissingCopies(t *testing.T) {
	s := ClusterStatus{
		Nodes: []NodeStatus{{Name: "a", Alive: true}, {Name: "b", Alive: true}}, silent: []string{"b"},
		Unhealthy: []TopicHealth{{Topic: "t", Wanted: 2, UnderReplicatedSegments: 1}},
	}
	if got := s.topicProblems(); len(got) != 1 || !strings.HasPrefix(got[0].Cause, "b did not respond") || strings.Contains(got[0].Summary, "fewer") {
		t.Errorf("problems = %v", got)
	}
}

func TestUncompactedTopicsAreNamedWithTheCommand(t *testing.T) {
	s := ClusterStatus{uncompacted: []string{"a"}}
	if got := s.Problems(); len(got) != 1 || got[0].Critical || !strings.Contains(got[0].Remedy, "`quire topic set a compact=true`") {
		t.Errorf("problems = %v", got)
	}
	s.uncompacted = append(s.uncompacted, "b")
	if got := s.Problems(); len(got) != 1 || !strings.HasPrefix(got[0].Summary, "topics a, b have") {
		t.Errorf("problems = %v", got)
	}
}

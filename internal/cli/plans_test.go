package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/view"
)

func TestStatusSeparatesPendingFromUnavailableCopies(t *testing.T) {
	var out strings.Builder
	(&app{stdout: &out}).printPlans(&client.ClusterStatus{Nodes: []client.Node{
		{Name: "n1", Alive: true, Draining: true, Leads: 1, Copies: 1, CopyBytes: 5},
		{Name: "n2", Alive: true, Missing: 2, MissingBytes: 7},
		{Name: "n3", Missing: 1, MissingBytes: 9},
	}})
	want := "node n1: draining; still leads 1 range and holds 1 segment with 5 B\n" +
		"copies: live nodes have yet to copy 2 segments with 7 B\n" +
		"copies: n3 is down with 1 sealed segment (9 B); start it, or run `quire cluster remove n3` to re-create its copies elsewhere\n"
	if out.String() != want {
		t.Errorf("got:\n%swant:\n%s", &out, want)
	}
}

func TestStatusListsOnlyWorstTopics(t *testing.T) {
	s := &client.ClusterStatus{Cluster: "c", Topics: 2000, UnhealthyTopics: 1500}
	for i := range 1000 {
		s.Unhealthy = append(s.Unhealthy, client.TopicHealth{Topic: fmt.Sprint("topic-", i), Copies: 2, CopiesWanted: 3})
	}
	var out strings.Builder
	if err := (&app{stdout: &out}).printStatus(s, &view.Cluster{}); err != nil {
		t.Fatal(err)
	}
	text := out.String()
	if strings.Count(text, "topic-") != 20 || !strings.Contains(text, "1500 of 2000 are degraded") || !strings.Contains(text, "and 1480 more") {
		t.Errorf("want 20 of 1500 degraded topics, got:\n%s", text)
	}
}

func TestStallIsReportedOnceItPersists(t *testing.T) {
	w := stallWatcher{kind: "drain_stalled", node: "n1"}
	for i, step := range []struct {
		node, summary string
		reported      bool
	}{
		{"n2", "a", false},
		{"n2", "a", false}, // another drain
		{"n1", "a", false},
		{"n1", "b", false},
		{"n1", "b", true},
		{"n1", "b", false},
		{"n2", "a", false},
		{"n1", "b", false},
		{"n1", "b", true}, // it has stalled again
	} {
		p := w.observe([]client.Problem{{Kind: "drain_stalled", Node: step.node, Summary: step.summary}})
		if (p != nil) != step.reported {
			t.Errorf("poll %d reported %v, want a report: %v", i, p, step.reported)
		}
	}
}

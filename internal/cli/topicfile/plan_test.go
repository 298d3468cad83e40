package topicfile

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// clusterWith returns a standalone broker that has the topics of a file.
func clusterWith(t *testing.T, text string) *Cluster {
	c := &Cluster{Tenant: "default", Level: feature.Latest, Topics: map[catalog.Name]*Existing{}, Nodes: &Nodes{}}
	for _, topic := range parse(t, text) {
		c.Topics[c.Resolve(topic.Name)] = &Existing{Topic: topic}
	}
	return c
}

func TestPlanListsOnlyDifferences(t *testing.T) {
	c := clusterWith(t, "topics: {same: , other: , a: {ack: primary, queues: {same: , other: , q: {backoff: 1s}}}}")
	plan, err := NewPlan(parse(t, "topics: {default/default/same: , new: {max-ranges: 2}, a: {queues: {same: , q: , new: }}}"), c)
	var got []string
	for _, c := range plan.Changes {
		got = append(got, fmt.Sprint(c.Create, " ", c.Target, " ", c.Settings))
	}
	want := "true topic new [{max-ranges 512 2}]; false topic a [{ack primary quorum}]; " +
		"false queue q of a [{backoff 1s 0}]; true queue new of a []"
	if err != nil || strings.Join(got, "; ") != want {
		t.Errorf("got %q, %v; want %s", got, err, want)
	}
	if got := fmt.Sprint(plan.Unlisted); got != "[queue other of a topic other]" {
		t.Errorf("unlisted: %s", got)
	}
}

func TestPlanWarnsOfMoreReplicasThanNodes(t *testing.T) {
	c := clusterWith(t, "topics:")
	c.Nodes.Attributes = make([]map[string]string, 3)
	plan, err := NewPlan(parse(t, "topics: {five: {replicas: 5}, three: {replicas: 3}, auto: }"), c)
	if err != nil || len(plan.Changes) != 3 {
		t.Fatalf("got %+v, %v", plan, err)
	}
	for _, change := range plan.Changes {
		if warned := strings.Contains(fmt.Sprint(change.Warnings), "but the cluster has 3"); warned != (change.Topic == "five") {
			t.Errorf("%s has the warnings %q", change.Target, change.Warnings)
		}
	}
}

func TestChangesThatDeleteRecordsAreMarked(t *testing.T) {
	for _, tc := range []struct {
		old, next string
		deletes   bool
	}{
		{"", "retention-age: 7d", true},
		{"retention-age: 7d", "retention-age: 6d", true},
		{"retention-age: 7d", "retention-age: 8d", false},
		{"retention-age: 7d", "", false},
		{"", "retention-bytes: 1TiB", true},
		{"retention-bytes: 2", "retention-bytes: 1", true},
		{"retention-bytes: 2", "retention-bytes: 3", false},
		{"retention-age: 1d", "retention-age: 2d, retention-bytes: 1", true},
		{"retention-age: 1m", "retention-age: 1m, segment-age: 1m", true},
		{"retention-bytes: 1", "retention-bytes: 1, segment-bytes: 1MiB", true},
		{"", "segment-age: 1m, segment-bytes: 1MiB", false},
		{"retention-age: 1d, retention-hold-bytes: 1GiB", "retention-age: 1d", true},
		{"retention-age: 1d", "retention-age: 1d, retention-hold-bytes: 1GiB", false},
		{"retention-hold-bytes: 1GiB", "", false},
		{"type: counter, retention-hold-bytes: 2", "type: counter, retention-hold-bytes: 1", true},
		{"type: cache, compact-after: 1h", "type: cache", true},
		{"type: cache", "type: cache, compact-after: 1h", false},
		{"type: cache", "type: cache, when-full: evict", true},
		{"type: cache, when-full: evict", "type: cache", false},
		{"", "max-value-bytes: 1, duplicate-window: 0, max-ranges: 1", false},
	} {
		plan, err := NewPlan(parse(t, "topics: {t: {"+tc.next+"}}"), clusterWith(t, "topics: {t: {"+tc.old+"}}"))
		if err != nil || len(plan.Destructive()) == 1 != tc.deletes || plan.Changes[0].Stage == Destructive != tc.deletes {
			t.Errorf("from {%s} to {%s}: got %+v, %v; want deletes=%v", tc.old, tc.next, plan, err, tc.deletes)
		}
	}
	if plan, _ := NewPlan(parse(t, "topics: {new: {retention-age: 1s}}"), clusterWith(t, "topics:")); len(plan.Destructive()) > 0 {
		t.Error("a new topic has no records to delete")
	}
}

func TestPlanFailsWhereClusterWouldReject(t *testing.T) {
	old := catalog.Name{Tenant: "default", Namespace: "default", Topic: "old"}
	for _, tc := range []struct {
		topic   string
		prepare func(*Cluster)
		code    status.Code
	}{
		{"default/default/first:", nil, status.InvalidArgument},
		{"old: {type: cache}", nil, status.ConditionFailed},
		{"old: {key-index: true}", nil, status.ConditionFailed},
		{"acme/default/t:", nil, status.TenantNotFound},
		{"t: {replicas: 3}", nil, status.NotSupported},
		{"old: {local-age: 1h}", nil, status.NotSupported},
		{"t: {spread-min: 2}", func(c *Cluster) { c.Nodes.Attributes = []map[string]string{{"zone": "a"}, {"zone": "a"}, {}} }, status.TooFewZones},
		{"t: {type: cache, when-full: evict}", func(c *Cluster) { c.Level = 7 }, status.NotSupported},
		{"t: {queues: {q: {max-backoff: 1m}}}", func(c *Cluster) { c.Level = 9 }, status.NotSupported},
		{"t:", func(c *Cluster) { c.Quota, c.QuotaUsed = 2, 1 }, status.Quota},
		{"old: {max-ranges: 1}", func(c *Cluster) { c.Unmanaged = map[catalog.Name]bool{old: true} }, status.NotPermitted},
		{"old: {queues: {q: }}", func(c *Cluster) { c.Topics[old].QueuesHidden = true }, status.NotPermitted},
		{"old: {queues: {g: }}", func(c *Cluster) { c.Topics[old].Groups = map[string]bool{"g": true} }, status.ConditionFailed},
		{"old: {queues: {q: {order: key}}}", func(c *Cluster) { c.Topics[old].Backlogs = map[string]Backlog{"q": {1, 1}} }, status.ConditionFailed},
	} {
		c := clusterWith(t, "topics: {old: {queues: {q: }}}")
		if tc.prepare != nil {
			tc.prepare(c)
		}
		plan, err := NewPlan(parse(t, "topics:\n  first:\n  "+tc.topic), c)
		if status.CodeOf(err) != tc.code || !strings.Contains(err.Error(), "line 3: ") || len(plan.Changes) > 0 {
			t.Errorf("%s: got %v, want %s in line 3", tc.topic, err, tc.code)
		}
	}
}

func TestUnverifiedChangesComeFirst(t *testing.T) {
	c := clusterWith(t, "topics: {old: {queues: {q: }}}")
	c.Nodes, c.Topics[c.Resolve("old")].Backlogs = nil, map[string]Backlog{"q": {Records: 1}}
	plan, err := NewPlan(parse(t, "topics: {a: , b: {replicas: 5}, old: {queues: {r: , q: {order: key}}}}"), c)
	var got []Stage
	for _, c := range plan.Changes {
		got = append(got, c.Stage)
	}
	if want := []Stage{Topics, Unverified, Queues, Unverified}; err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}

func TestPlanAdoptsPartitionsButNeverRemovesThem(t *testing.T) {
	plan, err := NewPlan(parse(t, "topics: {t: {partitions: 1}}"), clusterWith(t, "topics: {t: }"))
	if err != nil || plan.Changes[0].Stage != Unverified || len(plan.Changes[0].Warnings) != 1 {
		t.Errorf("an adoption got %+v, %v", plan, err)
	}
	for _, next := range []string{"partitions: 1", ""} {
		if _, err := NewPlan(parse(t, "topics: {t: {"+next+"}}"), clusterWith(t, "topics: {t: {partitions: 2}}")); status.CodeOf(err) != status.ConditionFailed {
			t.Errorf("a change to {%s} got %v, want condition_failed", next, err)
		}
	}
}

func TestPlanKeepsKafkaConfigsUnlessFileListsThem(t *testing.T) {
	const existing = "topics: {t: {partitions: 2, kafka-configs: 'cleanup.policy=compact,delete;flush.ms=5'}}"
	exported, err := Format(parse(t, existing))
	if err != nil {
		t.Fatal(err)
	}
	for file, want := range map[string]string{
		string(exported):                                      "",
		"topics: {t: {partitions: 2}}":                        "",
		"topics: {t: {partitions: 2, retention-age: 1d}}":     "map[retention-age:1d]",
		"topics: {t: {partitions: 2, kafka-configs: 'none'}}": "map[kafka-configs:none]",
	} {
		plan, err := NewPlan(parse(t, file), clusterWith(t, existing))
		got := ""
		for _, c := range plan.Changes {
			got += fmt.Sprint(c.Values())
		}
		if err != nil || got != want {
			t.Errorf("%s: got %s, %v; want %s", file, got, err, want)
		}
	}
	if got := parse(t, string(exported))[0].Settings; got != parse(t, existing)[0].Settings {
		t.Errorf("%s reads as %+v", exported, got)
	}
}

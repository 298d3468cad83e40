package catalog

import (
	"slices"
	"testing"
)

// Both the excerpt stored in a backup and the catalog restored from it must satisfy all invariants.
func TestExcerptMovesToAnotherStore(t *testing.T) {
	s := example(t)
	before := snapshot(s)
	topics := slices.Collect(s.After(Name{}))
	e := s.Excerpt(topics)
	if err := e.Check(); err != nil {
		t.Fatal(err)
	}
	for _, topic := range topics {
		for _, r := range topic.Ranges {
			if r.Open == nil {
				continue
			}
			end := r.Open.Base + 7
			if err := e.End(topic.ID, r.ID, Seal{End: end, Digest: 5, Users: 6, LastTime: r.LastTime}); err != nil {
				t.Fatal(err)
			}
			now, _ := mustTopic(t, e, topic).Range(r.ID)
			if last := now.Segments[len(now.Segments)-1]; last.ID != r.Open.ID || now.Open.Base != end || now.Open.Chain != 5 {
				t.Errorf("range %v: last sealed segment %+v does not match open segment %+v", r.ID, last, now.Open)
			}
		}
		for _, r := range mustTopic(t, e, topic).Ranges {
			if len(r.Segments) < 2 {
				continue
			}
			if err := e.TrimThrough(topic.ID, r.ID, r.Segments[0].ID); err != nil {
				t.Fatal(err)
			}
			if now, _ := mustTopic(t, e, topic).Range(r.ID); now.Start != r.Segments[1].Base {
				t.Errorf("range %v begins at %d", r.ID, now.Start)
			}
		}
	}
	moved := e.Moved(Owner{Store: identity(0x77), Process: identity(0x78)})
	if err := moved.SkipIssuedIDs(Restore{}); err != nil {
		t.Fatal(err)
	}
	for _, state := range []*State{e, moved} {
		if err := state.Check(); err != nil {
			t.Fatal(err)
		}
		if loaded, err := load(snapshot(state)); err != nil || !slices.EqualFunc(snapshot(loaded), snapshot(state), slices.Equal) {
			t.Errorf("snapshot does not round-trip: %v", err)
		}
	}
	for topic := range moved.After(Name{}) {
		for _, r := range topic.Ranges {
			old, _ := mustTopic(t, s, topic).Range(r.ID)
			if r.Open != nil && r.Epoch <= old.Epoch+1<<32 {
				t.Errorf("range %v resumes at epoch %d, too close to the old cluster's epoch %d", r.ID, r.Epoch, old.Epoch)
			}
			for _, g := range r.All() {
				if !g.OnlyOn(identity(0x77)) {
					t.Errorf("segment %v is on %v", g.ID, g.Replicas)
				}
			}
		}
	}
	if len(moved.Nodes()) > 0 || !moved.Cluster().IsZero() {
		t.Errorf("the new cluster is %v with %d nodes", moved.Cluster(), len(moved.Nodes()))
	}
	if !slices.EqualFunc(before, snapshot(s), slices.Equal) {
		t.Error("source catalog was modified")
	}
}

func mustTopic(t *testing.T, s *State, of *Topic) *Topic {
	t.Helper()
	topic, ok := s.Topic(of.ID)
	if !ok {
		t.Fatalf("topic %s is gone", of.Name)
	}
	return topic
}

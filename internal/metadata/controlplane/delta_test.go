package controlplane

import (
	"slices"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
)

func TestRecentChangesListEachTopicOnce(t *testing.T) {
	var r recentChanges
	if _, known := r.since(0); known {
		t.Error("the changes since the zero version are known")
	}
	start := r.version()
	for _, c := range []Change{{Topic: ident.TopicID{2}}, {Nodes: true}, {Topic: ident.TopicID{1}}, {Topic: ident.TopicID{2}}} {
		r.add(c)
	}
	if ids, known := r.since(start); !known || !slices.Equal(ids, []ident.TopicID{{1}, {2}}) {
		t.Errorf("changed topics = %v, %v, want topics 1 and 2", ids, known)
	}
	if ids, known := r.since(r.version()); !known || len(ids) > 0 {
		t.Errorf("changes since the current version = %v, %v, want none", ids, known)
	}
}

func TestDroppedChangesAreReportedAsUnknown(t *testing.T) {
	var r recentChanges
	before := r.version()
	r.add(Change{All: true})
	if _, known := r.since(before); known {
		t.Error("the changes of a snapshot are known")
	}
	oldest := r.version()
	for range maxRecentChanges {
		r.add(Change{Topic: ident.TopicID{1}})
	}
	recent := r.version()
	r.add(Change{Topic: ident.TopicID{2}})
	if _, known := r.since(oldest); known {
		t.Error("more changes than the limit are known")
	}
	if ids, known := r.since(recent); !known || !slices.Equal(ids, []ident.TopicID{{2}}) {
		t.Errorf("changed topics = %v, %v, want topic 2", ids, known)
	}
}

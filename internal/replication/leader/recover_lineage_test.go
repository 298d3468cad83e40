package leader

import (
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/producers"
)

func TestRecoveryVisitsEachEmptyAncestorOnce(t *testing.T) {
	topic := &catalog.Topic{Ranges: []*catalog.Range{{ID: 1, KeyRange: keyspace.Full()}}}
	for range 12 { // split and merge
		parent, full := topic.Ranges[len(topic.Ranges)-1], keyspace.Full()
		id := parent.ID
		parent.Children = []ident.RangeID{id + 1, id + 2}
		topic.Ranges = append(topic.Ranges,
			&catalog.Range{ID: id + 1, KeyRange: keyspace.KeyRange{Last: 99}, Parents: []ident.RangeID{id}, Children: []ident.RangeID{id + 3}},
			&catalog.Range{ID: id + 2, KeyRange: keyspace.KeyRange{First: 100, Last: full.Last}, Parents: []ident.RangeID{id}, Children: []ident.RangeID{id + 3}},
			&catalog.Range{ID: id + 3, KeyRange: full, Parents: parent.Children})
	}
	built := 0
	x := Recovery{Topic: topic, Range: topic.Ranges[len(topic.Ranges)-1], Charge: func(*producers.State) { built++ }}
	if _, err := x.Producers(); err != nil || built != len(topic.Ranges) {
		t.Errorf("built %d states for %d ranges, with the error %v", built, len(topic.Ranges), err)
	}
}

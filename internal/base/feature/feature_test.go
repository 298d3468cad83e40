package feature

import (
	"testing"

	"github.com/quirelog/quire/status"
)

func TestTableDescribesEveryFeatureInOrder(t *testing.T) {
	previous := Level(1)
	for f, row := range Table() {
		if row.Description == "" || row.Level < previous {
			t.Errorf("feature %d is %+v after level %d", f, row, previous)
		}
		previous = row.Level
	}
	if previous != Latest {
		t.Errorf("the table ends at level %d, want %d", previous, Latest)
	}
}

func TestLevelHasItsOwnAndEarlierFeatures(t *testing.T) {
	for _, c := range []struct {
		level   Level
		feature Feature
		has     bool
	}{{0, Initial, true}, {0, MessageIDs, false}, {6, Transactions, false}, {7, Transactions, true}, {Latest + 1, Transactions, true}} {
		err := c.level.Require(c.feature, "this")
		if c.level.Has(c.feature) != c.has || (err == nil) != c.has || err != nil && status.CodeOf(err) != status.NotSupported {
			t.Errorf("%+v: Has returned %v, and Require %v", c, c.level.Has(c.feature), err)
		}
	}
}

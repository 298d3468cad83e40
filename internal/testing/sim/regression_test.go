package sim

import (
	"testing"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

// These seeds failed only with a full minute of faults.
func TestLongRunRegressions(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		seed  uint64
		topic catalog.TopicType
		what  string
	}{
		{8601035, catalog.Cache, "the oracle wanted the record of an expired value"},
		{9100045, catalog.Counter, "a leader with an old grant recovered an index from a newer catalog"},
		{8601027, catalog.Cache, "only a removed voter knew that its removal was committed"},
		{9200066, catalog.Cache, "a segment was opened on a lost disk and a vacant slot"},
		{34000146, catalog.Cache, "the oracle did not count the zone of a store that was lost since the placement"},
	} {
		if _, err := Run(Config{Seed: c.seed, Type: c.topic}); err != nil {
			t.Errorf("%s: %v", c.what, err)
		}
	}
}

// Each of these seeds once exposed the bug described next to it.
func TestRegressionSeeds(t *testing.T) {
	for _, c := range []struct {
		seed  uint64
		topic catalog.TopicType
		what  string
	}{
		{2663, catalog.Log, "a leader whose empty segment another one had replaced took itself for the leader for ever"},
		{3284, catalog.Log, "a segment that retention had taken was still to be brought to a store that had missed it"},
		{300292, catalog.Counter, "a leader of the control plane left it, and alone knew that; the one that was left waited for its vote for ever"},
	} {
		if _, err := Run(Config{Seed: c.seed, Faults: shortFaults, Type: c.topic}); err != nil {
			t.Errorf("%s: %v", c.what, err)
		}
	}
}

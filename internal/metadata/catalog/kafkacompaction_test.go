package catalog

import (
	"strings"
	"testing"
)

func TestAlteredConvertsOnlyOnRequest(t *testing.T) {
	pairs := func(text string) map[string]string {
		values := map[string]string{"partitions": "1"}
		for pair := range strings.FieldsSeq(text) {
			name, value, _ := strings.Cut(pair, "=")
			values[name] = value
		}
		return values
	}
	const marked, stored = "retention-age=36500d", "kafka-configs=cleanup.policy=compact;delete.retention.ms=5000;min.compaction.lag.ms=60000"
	for _, tc := range []struct {
		before, change, want string
		awaits               bool
	}{
		{"", "compact=false", "kafka-configs=none", false},
		{marked, "segment-age=1m", "compact=false", true},
		{stored, "retention-age=1d", "compact=false compact-after=0", true},
		{marked, "compact=true", "compact=true compact-within=16h", false},
		{stored, "compact=true", "compact-after=1m tombstone-age=5s", false},
		{stored, "compact=true compact-after=0", "compact-after=0 tombstone-age=5s", false},
		{stored + " tombstone-age=1h", "compact=true", "tombstone-age=1h", false},
		{stored + " compact=true", "compact=true", "compact-after=0", false},
		{stored + " compact=true compact-after=1m", "compact=false", "compact-after=0 retention-age=0", false},
		{marked + " compact=true", "compact=false", marked, false},
		{marked, "compact=false", marked, false},
	} {
		s, err := ParseSettings(pairs(tc.before))
		if err == nil {
			s, err = s.Altered(pairs(tc.change))
		}
		if err != nil || s.CheckFor(Log) != nil || s.AwaitsCompaction() != tc.awaits {
			t.Errorf("%+v: got %+v, %v", tc, s, err)
		}
		for name, want := range pairs(tc.want) {
			if got := s.Values()[name]; got != want {
				t.Errorf("%+v: got %s=%s", tc, name, got)
			}
		}
	}
}

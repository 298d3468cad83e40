package kafkaimport

import (
	"strconv"
	"strings"
	"time"
)

// tombstoneRetention is how long a source topic keeps a tombstone at least. An import that falls further behind may have
// copied a key's value, and never see its deletion.
type tombstoneRetention struct {
	// limited is false for a topic that is not compacted, or whose configs are unknown.
	limited bool
	millis  int64
}

func tombstoneRetentionOf(configs map[string]*string) tombstoneRetention {
	policy, retention := configs["cleanup.policy"], configs["delete.retention.ms"]
	if policy == nil || retention == nil || !strings.Contains(*policy, "compact") {
		return tombstoneRetention{}
	}
	millis, err := strconv.ParseInt(*retention, 10, 64)
	return tombstoneRetention{err == nil, millis}
}

// exceededBy reports whether a tombstone of the given age may have been removed.
func (t tombstoneRetention) exceededBy(age time.Duration) bool {
	return t.limited && age.Milliseconds() > t.millis
}

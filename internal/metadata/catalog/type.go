package catalog

import "github.com/quirelog/quire/status"

// TopicType determines what compaction may drop: nothing from a log, superseded values from a cache, and
// already summed deltas from a counter.
type TopicType uint8

// Topic types. The numeric values are persisted.
const (
	Log     TopicType = 1
	Cache   TopicType = 2
	Counter TopicType = 3
)

// ParseTopicType is the inverse of TopicType.String.
func ParseTopicType(s string) (TopicType, error) {
	for t := Log; t <= Counter; t++ {
		if t.String() == s {
			return t, nil
		}
	}
	return 0, status.New(status.InvalidArgument, "invalid topic type %s: must be log, cache or counter", quote(s))
}

// Valid reports whether t is a known topic type.
func (t TopicType) Valid() bool { return Log <= t && t <= Counter }

func (t TopicType) String() string {
	switch t {
	case Log:
		return "log"
	case Cache:
		return "cache"
	case Counter:
		return "counter"
	default:
		return "unknown"
	}
}

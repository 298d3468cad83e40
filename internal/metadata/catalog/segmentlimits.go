package catalog

import (
	"strings"
	"time"
)

const (
	// MinSegmentBytes is the smallest segment size that a setting can impose.
	MinSegmentBytes   = 64 << 10
	defaultSegmentAge = time.Hour
	// A partition's segment below quietSegmentBytes stays open for quietSegmentAge, since each sealed one takes room in the catalog.
	quietSegmentBytes = 64 << 20
	quietSegmentAge   = day
)

// SegmentLimit returns the size at which a segment is full. It is capped at a quarter of the retention limit, or of a partition's share of
// it, so that the retained bytes stay close to that limit.
func (s *Settings) SegmentLimit() uint64 {
	if s.RetentionBytes == 0 {
		return s.SegmentBytes
	}
	return min(s.SegmentBytes, max(s.PerPartition(s.RetentionBytes)/4, MinSegmentBytes))
}

// RollAge returns the age at which a non-empty segment of the given size is sealed. It is capped at a quarter of the retention age.
func (s *Settings) RollAge(bytes uint64) time.Duration {
	age := s.SegmentAge
	if s.Partitions > 0 && bytes < quietSegmentBytes && age == defaultSegmentAge && !strings.Contains(string(s.KafkaConfigs), "segment.ms=") {
		if age = quietSegmentAge; s.LocalAge > 0 {
			age = min(age, max(s.LocalAge/4, defaultSegmentAge))
		}
	}
	if s.RetentionAge > 0 {
		age = min(age, max(s.RetentionAge/4, time.Second))
	}
	return age
}

package health

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/tiering"
)

// bucketTotals describes where the segments of all tiered topics are stored.
type bucketTotals struct {
	tiering.Usage
	// slowest is the topic whose upload backlog exceeds its maximum age first, and deadline is when it does. slowest is
	// nil if no topic has a backlog.
	slowest  *catalog.Topic
	deadline ident.Timestamp
}

// bucketSummary maintains bucketTotals as a part of a replicationSummary. The zero value is empty.
type bucketSummary struct {
	sum tiering.Usage
	// backlog holds tiering.Usage.BacklogSince for each topic with a backlog. Unlike the sums, the minimum of these
	// times cannot be updated by subtraction when a topic changes.
	backlog map[*catalog.Topic]ident.Timestamp
}

// count adds a topic if sign is 1, and subtracts the same catalog entry if sign is -1.
func (s *bucketSummary) count(t *catalog.Topic, sign int) {
	u, one := tiering.UsageOf(t), uint64(sign) // wraps around for -1, and so do the sums
	s.sum.Add(tiering.Usage{
		Topics: sign * u.Topics, LocalBytes: one * u.LocalBytes, BucketBytes: one * u.BucketBytes,
		ReleasedBytes: one * u.ReleasedBytes, BacklogSegments: one * u.BacklogSegments, BacklogBytes: one * u.BacklogBytes,
	})
	switch {
	case u.BacklogSince == 0:
	case sign < 0:
		delete(s.backlog, t)
	case s.backlog == nil:
		s.backlog = map[*catalog.Topic]ident.Timestamp{t: u.BacklogSince}
	default:
		s.backlog[t] = u.BacklogSince
	}
}

// totals returns the current totals. Its cost is proportional to the number of topics with an upload backlog.
func (s *bucketSummary) totals() bucketTotals {
	b := bucketTotals{Usage: s.sum}
	for t, since := range s.backlog {
		b.Add(tiering.Usage{BacklogSince: since})
		deadline := since + ident.Timestamp((t.Settings.SegmentAge + maxBacklogAge).Microseconds())
		if b.slowest == nil || deadline < b.deadline || deadline == b.deadline && t.Name.Compare(b.slowest.Name) < 0 {
			b.slowest, b.deadline = t, deadline
		}
	}
	return b
}

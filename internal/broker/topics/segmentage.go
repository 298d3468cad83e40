package topics

import (
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/timeofday"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// segmentAges dates the segments of a topic that has an age limit. No other lock is taken while mu is held.
type segmentAges struct {
	mu sync.Mutex
	timeofday.Ages[segmentEnd]
}

// segmentEnd identifies the last record of a segment, which may still be open.
type segmentEnd struct {
	id  ident.SegmentID
	end ident.Offset
}

// SegmentWritten returns when a sealed segment of a topic was last written, by the present cluster time. That differs from
// its last append time if a clock has been set since then.
func (b *Manager) SegmentWritten(topic ident.TopicID, g *catalog.SealedSegment) ident.Timestamp {
	b.mu.RLock()
	t := b.topics[topic]
	b.mu.RUnlock()
	if t == nil {
		return b.clock.Timestamp()
	}
	return t.segmentWritten(g)
}

func (t *Topic) segmentWritten(g *catalog.SealedSegment) ident.Timestamp {
	return t.date(segmentEnd{g.ID, g.End}, g.LastTime)
}

// dateSegments starts the ageing of all sealed segments, since one with a future append time ages only once it is dated.
func (t *Topic) dateSegments(info *catalog.Topic) {
	for _, cr := range info.Ranges {
		for i := range cr.Segments {
			t.segmentWritten(&cr.Segments[i])
		}
	}
}

func (t *Topic) date(last segmentEnd, appendTime ident.Timestamp) ident.Timestamp {
	history, elapsed := t.b.clock.History()
	t.ages.mu.Lock()
	defer t.ages.mu.Unlock()
	before := t.ages.Len()
	written := t.ages.Date(history, elapsed, last, appendTime)
	if t.ages.Len() > before {
		t.ages.prune(t.Info(), last)
	}
	return written
}

// prune forgets the segments that are gone once they outnumber the others. It keeps the newest entry.
func (a *segmentAges) prune(info *catalog.Topic, newest segmentEnd) {
	segments := len(info.Ranges)
	for _, cr := range info.Ranges {
		segments += len(cr.Segments)
	}
	if a.Len() <= 2*segments {
		return
	}
	keep := map[segmentEnd]bool{newest: true}
	for _, cr := range info.Ranges {
		for i := range cr.Segments {
			keep[segmentEnd{cr.Segments[i].ID, cr.Segments[i].End}] = true
		}
	}
	a.Retain(keep)
}

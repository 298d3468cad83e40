package topics

import (
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/timeofday"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// segmentAges dates the segments of a topic that has an age limit. No other lock is taken while mu is held.
type segmentAges struct {
	t *Topic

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
	return t.ages.written(g)
}

func (a *segmentAges) written(g *catalog.SealedSegment) ident.Timestamp {
	return a.date(segmentEnd{g.ID, g.End}, g.LastTime)
}

// dateAll starts the ageing of all sealed segments, since one with a future append time ages only once it is dated.
func (a *segmentAges) dateAll(info *catalog.Topic) {
	for _, cr := range info.Ranges {
		for i := range cr.Segments {
			a.written(&cr.Segments[i])
		}
	}
}

func (a *segmentAges) date(last segmentEnd, appendTime ident.Timestamp) ident.Timestamp {
	history, elapsed := a.t.b.clock.History()
	a.mu.Lock()
	defer a.mu.Unlock()
	before := a.Len()
	written := a.Date(history, elapsed, last, appendTime)
	if a.Len() > before {
		a.prune(a.t.Info(), last)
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

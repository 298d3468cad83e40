package rewriteplan

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/timeofday"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

const (
	// grace is how long a record is kept even without compact-after, so that readers that keep up see every change.
	grace = 10 * time.Second
	// minSealBytes is the size below which the open segment is sealed for a compaction only because of its age.
	minSealBytes = 256 << 10
)

// Partition is what decides whether a partition is compacted or purged.
type Partition struct {
	Topic  *catalog.Topic
	Active *catalog.Range
	// OpenBytes is the size of the open segment, or 0 if it has no user records. OpenSince is its first append time.
	OpenBytes uint64
	OpenSince ident.Timestamp
	// Holds has the offsets from which groups and queues still need the ranges.
	Holds map[ident.RangeID]ident.Offset
	Txns  Txns
	Now   ident.Timestamp
	// Written returns when a segment was last written, by the present cluster time.
	Written func(*catalog.SealedSegment) ident.Timestamp
}

// Span is the oldest sealed segments of a range.
type Span struct {
	Range    *catalog.Range
	Segments []catalog.SealedSegment
}

// Due is the work that a partition needs.
type Due struct {
	// Seal is set if the open segment must be sealed, so that a later pass can compact it.
	Seal bool
	// Spans holds the segments of the pass that is due, oldest first, or nil. End is the Kafka offset after them.
	Spans []Span
	End   uint64
	// Tombstones is the Kafka offset below which that pass drops tombstones.
	Tombstones uint64
	// Horizon is set if tombstones wait for a new horizon, which the driver sets once no node has the replaced segments.
	Horizon bool
}

// Due returns the work that the partition needs now.
func (p *Partition) Due() (d Due) {
	s, state := &p.Topic.Settings, p.Active.Compacted()
	lag := max(s.CompactAfter, min(grace, s.CompactWithin()/2))
	m := p.measure(lag)
	mostlyNew := func(bytes uint64) bool { return bytes*100 >= uint64(s.CompactPercent())*(bytes+m.clean) }
	d.Horizon = state.Tombstones && (state.Horizon == 0 || timeofday.IsAhead(state.HorizonTime, p.Now))
	if state.Horizon > 0 && p.Now.Sub(state.HorizonTime) >= s.TombstoneAge() {
		d.Tombstones = state.Horizon
	}
	if m.dirty > 0 && (mostlyNew(m.dirty) || p.Now.Sub(m.dirtySince) >= s.CompactWithin()) || d.Tombstones > 0 && m.end >= state.Clean {
		d.Spans, d.End = m.spans, m.end
	}
	if p.OpenBytes > 0 && d.Spans == nil { // or segments would pile up while passes fail
		d.Seal = p.Now.Sub(p.OpenSince) >= max(s.CompactWithin()-lag, s.CompactWithin()/2) ||
			!m.waiting && p.OpenBytes >= minSealBytes && mostlyNew(m.dirty+p.OpenBytes)
	}
	return d
}

// measurement describes the segments that may be compacted.
type measurement struct {
	spans []Span
	end   uint64
	// clean and dirty are the sizes of the compacted segments and the others. No record of the latter is older than dirtySince.
	clean, dirty uint64
	dirtySince   ident.Timestamp
	// waiting is set if further sealed segments are too young, held for readers, or undecided.
	waiting bool
}

func (p *Partition) measure(lag time.Duration) measurement {
	m, clean := measurement{dirtySince: p.Topic.Created}, p.Active.Compacted().Clean
	for _, r := range p.Topic.Chain(p.Active) {
		hold, held := p.Holds[r.ID]
		m.spans, m.end = append(m.spans, Span{Range: r}), r.KafkaOffset(r.UserBefore)
		for i := range r.Segments {
			g := &r.Segments[i]
			written := p.Written(g)
			if m.waiting = p.Now.Sub(written) < lag || held && g.End > hold || !p.Txns.IsDecided(r, g); m.waiting {
				return m
			}
			m.spans[len(m.spans)-1].Segments, m.end = r.Segments[:i+1], r.KafkaOffset(g.UserBefore+g.Users)
			if m.end > clean {
				m.dirty, m.dirtySince = m.dirty+g.Bytes, min(m.dirtySince, written)
			} else {
				m.clean, m.dirtySince = m.clean+g.Bytes, written
			}
		}
	}
	return m
}

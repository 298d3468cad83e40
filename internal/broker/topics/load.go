package topics

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
)

// Load is the write load of a range, as measured by its leader.
type Load struct {
	// Rate is the write rate in bytes per second.
	Rate uint64
	// HotKey is a key with so large a share of the writes that a split would not help, or nil. HotPercent is
	// that share.
	HotKey     []byte
	HotPercent int
}

// DrainUsedTopics returns the topics whose ranges have served requests on this broker since the previous call.
func (b *Manager) DrainUsedTopics() []*Topic { return b.used.drain() }

// CountRequests adds n appends or key operations to the load of a range that this broker leads.
func (r *Range) CountRequests(n int) {
	r.requests.Add(uint64(n))
	r.b.used.add(r.t)
}

// Load returns the last measured load, or the zero Load if there is none.
func (r *Range) Load() Load {
	if l := r.load.Load(); l != nil {
		return *l
	}
	return Load{}
}

// SetLoad records a load that was measured locally or reported by the leader.
func (r *Range) SetLoad(l Load) {
	if l.Rate > 0 || r.Load().Rate > 0 { // skip the store if the range is still idle, as most are
		r.load.Store(&l)
	}
}

// Totals returns the number of bytes that this broker has seen committed to the range, and of the requests that it has served.
func (r *Range) Totals() planner.Totals {
	return planner.Totals{Bytes: r.highWatermark.writtenBytes(), Requests: r.requests.Load()}
}

// RefreshLoad fetches the high watermark and the load from the range's leader.
func (r *Range) RefreshLoad(ctx context.Context) error { return r.highWatermark.sync(ctx) }

// SplitByLoad splits r at the position that halves its recent writes. If one key dominates so that a split
// would not help, it returns that key and its percentage of the writes instead.
func (t *Topic) SplitByLoad(ctx context.Context, r *Range) (hotKey []byte, percent int, err error) {
	cr := r.Catalog()
	if cr.Open == nil {
		return nil, 0, nil
	}
	load := t.log.Segments().RecentLoad(cr)
	at, ok := planner.Halve(load.Positions)
	if !ok {
		at, ok = r.keyRange.Middle()
	}
	if total := load.Total(); !ok || !planner.Worthwhile(load.Positions, load.Keyless, at) {
		return load.HotKey, 100 * load.Hot / max(total, 1), nil
	}
	return nil, 0, t.splitAt(ctx, func(s *topicState) (*Range, ident.Position) {
		if s.activeRange(at) != r {
			return nil, 0
		}
		return r, at
	}, true)
}

// MergeWithNext merges r with the next range in key order.
func (t *Topic) MergeWithNext(ctx context.Context, r *Range) error {
	return t.mergePair(ctx, func(s *topicState) []*Range {
		for i, first := range s.activeRanges[:len(s.activeRanges)-1] {
			if first == r {
				return s.activeRanges[i : i+2]
			}
		}
		return nil
	})
}

// loadToPB adds the range's load to a response for another broker.
func (r *Range) loadToPB(m *peerpb.ReachResponse) {
	l := r.Load()
	m.Rate, m.HotKey, m.HotPercent = l.Rate, l.HotKey, uint32(l.HotPercent)
}

// loadFromPB records the load reported in a leader's response.
func (r *Range) loadFromPB(m *peerpb.ReachResponse) {
	r.SetLoad(Load{Rate: m.Rate, HotKey: m.HotKey, HotPercent: int(m.HotPercent)})
}

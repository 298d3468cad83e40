package topics

import "context"

// Stats summarizes the size and load of a topic.
type Stats struct {
	Records, Bytes uint64
	// Ranges is the number of active ranges, and Rate is their total write rate in bytes per second.
	Ranges int
	Rate   uint64
	// Stale is set if a leader did not respond, so that the figures may be too low.
	Stale bool
}

// Stats asks the leaders of the topic's ranges for their sizes and loads. It uses the last known figures for those
// that have not responded when ctx is done.
func (t *Topic) Stats(ctx context.Context) Stats {
	s := Stats{Stale: t.reads().SyncWatermarks(ctx) != nil}
	state := t.state.Load()
	for _, cr := range state.Info.Ranges {
		s.Records += t.readableRecords(cr)
		s.Bytes += t.rangeBytes(cr)
	}
	for _, r := range state.activeRanges {
		s.Ranges++
		s.Rate += r.Load().Rate
	}
	return s
}

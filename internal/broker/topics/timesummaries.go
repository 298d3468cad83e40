package topics

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/replication/leader"
)

const (
	// maxSummarizedBytes is how much of one topic is read before its summaries are stored and the next topic has its turn.
	maxSummarizedBytes = 256 << 20
	// maxSummaryBackoffTicks limits a topic's pause after failures, in maintenance intervals.
	maxSummaryBackoffTicks = 64
)

// SummarizeTimes stores a time summary in the catalog for each sealed segment of the partitioned topics, until ctx is done. Seeks by
// time are exact without the summaries, but have to read the segments that lack one.
//
// newPacer returns a function to call before each read. A pacer pauses in proportion to the time since its last call, so each
// turn of a topic needs a new one, or the idle time between two turns would count as work.
func (b *Manager) SummarizeTimes(ctx context.Context, newPacer func() func(context.Context)) {
	s := summarizer{b: b, newPacer: newPacer, pending: map[ident.TopicID]*summaryRetry{}}
	for range tasks.Every(ctx, b.cfg.MaintenanceInterval) {
		for b.allowsTimeSummaries() && s.visitTopics(ctx) {
		}
	}
}

// summarizer is the state of SummarizeTimes.
type summarizer struct {
	b        *Manager
	newPacer func() func(context.Context)
	version  controlplane.Version
	// pending holds the topics that may have segments without a summary, including those that another node should summarize.
	pending map[ident.TopicID]*summaryRetry
}

// summaryRetry is a topic's state after failures.
type summaryRetry struct {
	pause time.Duration
	until time.Time
	// failures counts the failed reads of each segment. Such a segment comes last, so that it does not block the others.
	failures map[ident.SegmentID]int
}

// unsummarized is a sealed segment without a time summary.
type unsummarized struct {
	*catalog.SealedSegment
	in *catalog.Range
	// open is the open segment of its partition.
	open *catalog.OpenSegment
}

// visitTopics gives each pending topic a turn, and reports whether any summaries were stored.
func (s *summarizer) visitTopics(ctx context.Context) (progress bool) {
	delta := s.b.ChangesSince(s.version)
	s.version = delta.Version
	for _, info := range delta.Topics {
		if info.Partitioned() && s.pending[info.ID] == nil {
			s.pending[info.ID] = new(summaryRetry)
		}
	}
	for _, id := range slices.SortedFunc(maps.Keys(s.pending), func(a, b ident.TopicID) int { return slices.Compare(a[:], b[:]) }) {
		retry := s.pending[id]
		if time.Now().Before(retry.until) {
			continue
		}
		var info *catalog.Topic
		s.b.control.View(func(c *catalog.Catalog) { info, _ = c.Topic(id) })
		list := missingSummaries(info)
		if len(list) == 0 {
			delete(s.pending, id)
			continue
		}
		stored, err := s.summarize(ctx, id, slices.DeleteFunc(list, s.isRemote), retry)
		progress = progress || stored
		switch {
		case ctx.Err() != nil:
			return false
		case err == nil:
			retry.pause = 0
		default:
			interval := s.b.cfg.MaintenanceInterval
			retry.pause = backoff.Policy{Min: interval, Max: maxSummaryBackoffTicks * interval}.Next(retry.pause)
			if retry.until = time.Now().Add(retry.pause); retry.pause > interval { // the first failure may be a race with retention
				s.b.log.Warn("failed to index the record times of a segment; seeks by time may be slow", "topic", info.Name.Short(), "err", err)
			}
		}
	}
	return progress
}

// missingSummaries returns the segments of a topic's partitions that have records but no summary. info is nil for a deleted
// topic.
func missingSummaries(info *catalog.Topic) (list []unsummarized) {
	if info == nil {
		return nil
	}
	for _, active := range info.Partitions() {
		for _, cr := range info.ReadableChain(active) {
			for i := range cr.Segments {
				if g := &cr.Segments[i]; g.Times == nil && g.Users > 0 && g.End > cr.First().Offset {
					list = append(list, unsummarized{g, cr, active.Open})
				}
			}
		}
	}
	return list
}

// isRemote reports whether another node summarizes a segment. That falls to its first live replica, or to that of the partition's open
// segment if it is only in the bucket or none of its replicas is alive. Nodes that disagree merely duplicate the work.
func (s *summarizer) isRemote(g unsummarized) bool {
	self := s.b.owner.Store
	for _, replicas := range [][]ident.StoreID{g.Replicas, g.open.Replicas} {
		for _, store := range replicas {
			if store == self || !store.IsZero() && s.b.members.Alive(store) {
				return store != self
			}
		}
	}
	return true
}

// summarize reads as many of the segments as one command can hold, and stores their summaries. It starts with those on the nodes,
// which may soon be only in the bucket, and among them with the newest, which may still be in the page cache.
func (s *summarizer) summarize(ctx context.Context, topic ident.TopicID, list []unsummarized, retry *summaryRetry) (stored bool, err error) {
	log := s.b.Stream(topic)
	if log == nil {
		return false, nil // the topic is not served yet
	}
	failures := map[ident.SegmentID]int{} // without the segments that need no more work
	for _, g := range list {
		if n := retry.failures[g.ID]; n > 0 {
			failures[g.ID] = n
		}
	}
	retry.failures = failures
	slices.SortFunc(list, func(a, b unsummarized) int {
		return cmp.Or(cmp.Compare(failures[a.ID], failures[b.ID]),
			cmp.Compare(min(len(b.Replicas), 1), min(len(a.Replicas), 1)), cmp.Compare(b.ID, a.ID))
	})
	cmd := catalog.NoteTimes{Topic: topic}
	blocks, bytes, pace := 0, uint64(0), s.newPacer()
	for _, g := range list {
		if blocks+catalog.MaxSegmentTimeBlocks > catalog.MaxNotedTimeBlocks || bytes >= maxSummarizedBytes {
			break
		}
		var summary []catalog.TimeBlock
		if summary, err = log.Segments().SummarizeTimes(ctx, g.in, g.SealedSegment, pace); err != nil {
			failures[g.ID]++
			break
		}
		cmd.Segments = append(cmd.Segments, catalog.SegmentTimes{Range: g.in.ID, Segment: g.ID, Blocks: summary})
		blocks, bytes = blocks+len(summary), bytes+g.Bytes
	}
	if len(cmd.Segments) == 0 {
		return false, err
	}
	if err := s.b.pinTimeSummaries(ctx); err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, leader.AppendTimeout)
	defer cancel()
	res, rejected := s.b.Propose(ctx, cmd)
	return rejected == nil && !res.Repeated, cmp.Or(rejected, err)
}

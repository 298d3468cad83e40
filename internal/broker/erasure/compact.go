package erasure

import (
	"fmt"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

const (
	// maxQueuedRanges limits the ranges that wait for their turn to be compacted for an erasure, ahead of those that
	// need it to free space.
	maxQueuedRanges = 32
	// maxRetained limits the entries that a node reports about data that stays.
	maxRetained = 100
)

// progress is the state of the second step on one node.
type progress struct {
	// finished lists the ranges that have nothing left to erase; see unitsOf. They stay that way for the same cutoff,
	// whichever node leads them later.
	finished []ident.RangeID
	retained []*quirev1.RetainedData
	// working counts the ranges that are making progress, and topic names one of them. queued counts those that need a compaction.
	working, queued int
	topic           string
	// failure is the error of one of the remaining ranges.
	failure error
}

func (p *progress) finish(t *catalog.Topic, unit ident.RangeID, retained string) {
	p.finished = append(p.finished, unit)
	n, name := len(p.retained), t.Name.Short()
	if retained != "" && n < maxRetained && (n == 0 || p.retained[n-1].Topic != name) {
		p.retained = append(p.retained, &quirev1.RetainedData{Topic: name, Reason: retained})
	}
}

func (p *progress) work(t *catalog.Topic) { p.working, p.topic = p.working+1, t.Name.Short() }

func (p *progress) fail(t *catalog.Topic, err error) {
	p.failure = fmt.Errorf("topic %s: %w", t.Name.Short(), err)
}

// pending describes the remaining work, or returns "" if there is none.
func (p *progress) pending() string {
	switch {
	case p.failure != nil:
		return p.failure.Error()
	case p.working > 1:
		return fmt.Sprintf("compacting topic %s and %d more ranges", p.topic, p.working-1)
	case p.working > 0:
		return "compacting topic " + p.topic
	}
	return ""
}

// compact starts the work that removes the records which were obsolete at the cutoff from the ranges that this node leads,
// and returns its progress. It does not block.
func (e *Eraser) compact(cutoff ident.Timestamp, storesOnly bool) (p progress) {
	for _, info := range e.topics.list(e.cfg.Control, storesOnly) {
		for _, cr := range unitsOf(info) {
			if _, local := e.leaderOf(cr); !local {
				continue
			}
			t := e.cfg.Topics.Served(info.ID)
			switch {
			case t == nil:
			case info.Type.Compacts():
				eraseRange(t, cr, cutoff, &p)
			case info.HoldsRedisStreams():
				e.streams.erase(t, cr.ID, cutoff, &p)
			default:
				checkTrimmed(info, cr.ID, &p)
			}
		}
	}
	return p
}

func eraseRange(t *topics.Topic, cr *catalog.Range, cutoff ident.Timestamp, p *progress) {
	r, info := t.ActiveRange(cr.KeyRange.First), t.Info()
	switch state, err := r.Erase(cutoff, p.queued < maxQueuedRanges); {
	case err != nil:
		p.fail(info, err)
	case state == topics.Erased:
		p.finish(info, r.ID(), "")
	case state == topics.Held:
		p.finish(info, r.ID(), "compact-after or retention-hold-bytes keeps old values for readers: lower these settings to erase them")
	case state == topics.Erasing:
		p.queued++
		fallthrough
	default:
		p.work(info)
	}
}

// checkTrimmed reports on a trimmed log, whose leader deletes the segments below the floors by itself.
func checkTrimmed(t *catalog.Topic, unit ident.RangeID, p *progress) {
	var last ident.Timestamp // the end of the newest segment that is trimmed in part
	for _, cr := range t.Ranges {
		switch {
		case len(cr.Segments) == 0:
		case cr.Segments[0].End <= cr.Floor.Offset:
			p.work(t)
			return
		case cr.Floor.UserBefore > cr.UserBefore:
			last = max(last, cr.Segments[0].LastTime)
		}
	}
	if last == 0 {
		p.finish(t, unit, "")
		return
	}
	next := last.Time().UTC().Truncate(time.Second).Add(time.Second).Format(time.RFC3339)
	p.finish(t, unit, "some trimmed records share a segment with newer ones: to erase both, trim the topic with --before "+next)
}

// keptByLog explains why a log has records that its users consider deleted, or returns "".
func keptByLog(t *catalog.Topic) string {
	switch name := t.Name.Short(); {
	case len(t.Erasures) > 0:
		return "an erasure of keys is not finished: see `quire topic erasures " + name + "`"
	case t.Settings.Compact:
		return "overwritten and deleted values stay until the topic's next compaction, and deleted keys for tombstone-age after it: " +
			"`quire topic erase-key` removes a key now"
	case t.Settings.AwaitsCompaction():
		return "the topic is not compacted, so it keeps overwritten and deleted values: run `quire topic set " + name + " compact=true`, or `quire topic erase-key`"
	}
	return ""
}

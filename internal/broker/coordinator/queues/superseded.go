package queues

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/state/schedule"
)

// supersededPauseFactor is how many times longer than a search for superseded jobs the pause before the next one lasts.
const supersededPauseFactor = 20

// supersededJobs ends the jobs whose records the compaction of a partition has removed, as after a trim. Without it, a retry would block
// the record that supersedes it until it is due.
//
// The catalog does not list those records, so each replacement of segments starts a search that looks the jobs up in the log. Until then,
// payloads.read keeps the copies in runs from being delivered. Leased and redriven jobs and dead letters stay.
type supersededJobs struct {
	q      *instance
	runs   *runStore
	merger *merger
	reader *logReader

	// The fields below are guarded by q.mu. searched is the topic's replacementCount before the last complete search.
	task      backgroundTask
	searched  uint64
	notBefore time.Time
}

// replacementCount returns a number that increases whenever segments of a topic have been replaced. t may be nil.
func replacementCount(t *catalog.Topic) (n uint64) {
	for i := 0; t != nil && i < len(t.Ranges); i++ {
		if n += t.Ranges[i].Replacements; t.Ranges[i].Replacing != nil {
			n--
		}
	}
	return n
}

// mayBeSuperseded reports whether the record at p is in the compacted part of a partition. t may be nil.
func mayBeSuperseded(t *catalog.Topic, p keyindex.Place) bool {
	if t == nil || !t.Settings.Compact {
		return false
	}
	r, ok := t.Range(p.Range)
	return ok && r.Replaced(p.Offset)
}

// findSuperseded returns those of the records that compaction has removed.
func (q *instance) findSuperseded(ctx context.Context, places []keyindex.Place) (gone map[keyindex.Place]bool, _ error) {
	if len(places) == 0 {
		return nil, nil
	}
	found := make([]bool, len(places))
	if err := q.b.RecordsAt(ctx, q.topic, places, func(i int, _ *batch.Header, _ *batch.View) { found[i] = true }); err != nil {
		return nil, err
	}
	t := q.svc.topicOf(q.key) // after the read, because a copy outlives retention
	for i, p := range places {
		if !found[i] && mayBeSuperseded(t, p) {
			gone = with(gone, p, true)
		}
	}
	return gone, nil
}

// maintain starts a search if one is due. The caller must hold q.mu.
func (sj *supersededJobs) maintain(t *catalog.Topic) {
	if !t.Settings.Compact || time.Now().Before(sj.notBefore) || replacementCount(t) == sj.searched {
		return
	}
	sj.task.start(sj.q, "failed to end the jobs that compaction has removed", func(ctx context.Context) error {
		began := time.Now()
		complete, err := sj.search(ctx, t)
		sj.q.mu.Lock()
		defer sj.q.mu.Unlock()
		if err == nil {
			sj.notBefore = time.Now().Add(supersededPauseFactor * time.Since(began))
		}
		if complete {
			sj.searched = replacementCount(t)
		}
		return err
	})
}

// search drops the superseded jobs. It is not complete if it has found any in a run, because a merge may have moved them meanwhile.
func (sj *supersededJobs) search(ctx context.Context, t *catalog.Topic) (complete bool, _ error) {
	q := sj.q
	if err := sj.reader.awaitFetch(ctx); err != nil {
		return false, err
	}
	if err := sj.dropOpen(ctx, t); err != nil {
		return false, err
	}
	q.mu.Lock()
	m := q.state.Schedule.Manifest()
	q.mu.Unlock()
	complete = true
	for _, id := range m.RunIDs() {
		places, err := m.Places(sj.runs.plainSource(ctx), id, func(e *schedule.Entry) bool { return !e.Redriven && mayBeSuperseded(t, e.Place) })
		if isLostPage(err) { // most likely the run has been merged
			complete = false
			continue
		}
		var gone map[keyindex.Place]bool
		if err == nil {
			gone, err = q.findSuperseded(ctx, places)
		}
		if len(gone) > 0 {
			complete, err = false, sj.merger.rewrite(ctx, id, func(e *schedule.Entry) bool { return !e.Redriven && gone[e.Place] })
		}
		if err != nil {
			return false, err
		}
	}
	return complete, nil
}

func (sj *supersededJobs) dropOpen(ctx context.Context, t *catalog.Topic) error {
	q := sj.q
	q.mu.Lock()
	open := slices.DeleteFunc(q.state.Payloads(), func(p rq.Payload) bool { return p.Redriven || !mayBeSuperseded(t, p.Place) })
	q.mu.Unlock()
	gone, err := q.findSuperseded(ctx, placesOf(open))
	if len(gone) == 0 {
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, p := range open {
		if job, _ := q.state.Job(q.now(), q.b.Now(), p.Place); gone[p.Place] && job.Waits() && !job.Redriven {
			q.prefetch.take(p.Place)
			q.state.Forget(p.Place)
			q.countMissed(1)
		}
	}
	q.own.MarkUnsaved()
	sj.reader.useFreedSlots()
	q.notify()
	return nil
}

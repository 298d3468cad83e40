package queues

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/backlog"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// Each step of a count takes at most countStepTimeout, and at most 1/countStepShare of the caller's remaining time, which
// may have to cover many queues.
const (
	countStepTimeout = time.Second
	countStepShare   = 8
)

// jobCounter completes the censuses of a queue's shards with what is on disk. It never fails, because the numbers matter
// most during an outage: what it cannot read in time is estimated.
type jobCounter struct {
	svc   *Service
	key   []byte
	topic string
	// generation is the queue's rq.Control.Generation.
	generation uint64
	shards     []rq.Census
	// busy reports whether the queue has leases.
	busy func() bool
}

// CountJobs returns the numbers of a queue, given its stored position and the lag of that. It does not load the queue.
func (svc *Service) CountJobs(ctx context.Context, key []byte, topic string, p *backlog.Position, unread logreader.Lag) rq.Totals {
	jc := jobCounter{svc: svc, key: key, topic: topic, generation: p.Generation, shards: p.Shards}
	askLeases := sync.OnceValues(func() (uint64, bool) { return jc.askLeases(ctx) })
	jc.busy = func() bool {
		leases, _ := askLeases()
		return leases > 0
	}
	onDisk := jc.count(ctx, unread)
	t := rq.Tally(p.Shards, onDisk, 0)
	if t.Due() == 0 {
		return t
	}
	leases, ok := askLeases()
	onDisk.Estimated = onDisk.Estimated || !ok
	t = rq.Tally(p.Shards, onDisk, leases)
	t.Since = cmp.Or(t.Since, p.StoredAt) // a job whose time is unknown was most likely due by then
	return t
}

// CountsMessage returns the counts as clients get them.
func CountsMessage(c rq.Counts) *quirev1.QueueCounts {
	return &quirev1.QueueCounts{Ready: c.Ready, Leased: c.Leased, Delayed: c.Delayed, Retrying: c.Retrying, Blocked: c.Blocked, Estimated: c.Estimated}
}

func countStep(ctx context.Context) (context.Context, context.CancelFunc) {
	limit := countStepTimeout
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/countStepShare)
	}
	return context.WithTimeout(ctx, limit)
}

// count returns the counts that rq.Tally needs from the disk.
func (jc *jobCounter) count(ctx context.Context, unread logreader.Lag) (c rq.Counts) {
	now := jc.svc.b.Now()
	for _, step := range []func(context.Context, ident.Timestamp) rq.Counts{
		jc.completeOpen, jc.countParked, jc.countKeyed,
		func(ctx context.Context, now ident.Timestamp) rq.Counts { return jc.countUnread(ctx, now, unread) },
	} {
		ctx, cancel := countStep(ctx)
		c.Add(step(ctx, now))
		cancel()
	}
	return c
}

// completeOpen adds two facts about the open records to a census: their due times, and whether a parked job blocks them.
func (jc *jobCounter) completeOpen(ctx context.Context, now ident.Timestamp) (c rq.Counts) {
	pages := jc.svc.uncachedPages(ctx, jc.key)
	for i := range jc.shards {
		checked, undated := jc.shards[i].CheckKeys(pages)
		c.Add(checked)
		c.Add(jc.readAge(ctx, now, undated))
		c.Add(jc.readAge(ctx, now, jc.shards[i].Undated))
	}
	return c
}

// readAge finds the earliest due time of some records in the log. They are in the order of their appends, so none after
// the first without a delay can be older.
func (jc *jobCounter) readAge(ctx context.Context, now ident.Timestamp, places []keyindex.Place) (c rq.Counts) {
	for undelayed := false; len(places) > 0 && !undelayed && !c.Estimated; places = places[1:] {
		if jc.svc.b.SourceOf(jc.topic, places[0]).Bucket {
			appended, _ := jc.svc.b.AppendTime(ctx, jc.topic, places[0]) // it does not wait, but knows no delay
			c.Add(rq.Counts{Since: appended, Estimated: true})
			break
		}
		err := jc.svc.b.RecordsAt(ctx, jc.topic, places[:1], func(_ int, h *batch.Header, v *batch.View) {
			undelayed = v.NotBefore <= h.AppendTime
			if undelayed || v.NotBefore > now { // the latter was run before its time
				c.NoteDue(h.AppendTime)
			} else {
				c.NoteDue(v.NotBefore)
			}
		})
		c.Estimated = err != nil
	}
	return c
}

func (jc *jobCounter) countParked(ctx context.Context, now ident.Timestamp) (c rq.Counts) {
	pages := jc.svc.uncachedPages(ctx, jc.key)
	for i := range jc.shards {
		c.Add(jc.shards[i].CountParked(pages, now))
	}
	return c
}

// countKeyed counts the jobs that wait under keys of their own: redriven ones, which are ready, and the delayed ones of
// a queue that has not migrated to runs. It reads one page of the latter's keys, which all shards share.
func (jc *jobCounter) countKeyed(ctx context.Context, now ident.Timestamp) (c rq.Counts) {
	total, migrated := uint64(0), true
	for i := range jc.shards {
		total, migrated = total+jc.shards[i].Keyed, migrated && jc.shards[i].Migrated
	}
	if total == 0 || migrated || !jc.svc.b.HasStateStore(delayedTopic) {
		return rq.Counts{Ready: total}
	}
	prefix := storeKeys{queue: jc.key, generation: jc.generation}.schedulePrefix()
	var keys [][]byte
	var next []byte
	store, err := jc.svc.b.StateStore(ctx, delayedTopic)
	if err == nil {
		keys, next, err = store.ScanKeys(ctx, prefix, nil)
	}
	if err != nil {
		return rq.Counts{Delayed: total, Estimated: true}
	}
	for _, key := range keys {
		switch {
		case len(key) != len(prefix)+dueSize+placeSize || jc.isOpen(placeOf(key)):
		case dueOf(key) > now:
			c.Delayed++
		default:
			c.Ready++
			c.NoteDue(dueOf(key))
		}
	}
	if next != nil {
		c.Delayed, c.Estimated = total-min(c.Ready, total), c.Delayed == 0
	}
	c.Delayed = min(c.Delayed, total)
	if c.Ready = total - c.Delayed; c.Ready == 0 {
		c.Since = 0 // the due keys belong to acknowledged jobs, and are about to be deleted
	}
	return c
}

func (jc *jobCounter) isOpen(p keyindex.Place) bool {
	return slices.ContainsFunc(jc.shards, func(s rq.Census) bool { return s.OpenCopies[p] })
}

func (jc *jobCounter) countUnread(ctx context.Context, now ident.Timestamp, lag logreader.Lag) rq.Counts {
	first := &jc.shards[0]
	u := backlog.UnreadJobs{Topic: jc.topic, From: first.Unread.From, Lag: lag, Ordered: first.Ordered, OmitsHeldKeys: first.OmitsHeldKeys}
	u.Held = func(keys []uint64) ([]bool, bool) { return jc.heldKeys(ctx, keys) }
	u.Overrides, u.Busy = map[keyindex.Place]rq.Override{}, jc.busy
	canceled := uint64(0)
	for i := range jc.shards {
		s := &jc.shards[i]
		if maps.Copy(u.Overrides, s.Overrides); i > 0 {
			u.From = u.From.With(s.Unread.From)
		}
		u.Lag.Records, canceled = u.Lag.Records+s.Unread.Skipped, canceled+s.Canceled
	}
	if u.Lag.Records == 0 {
		return rq.Counts{}
	}
	u.Lag.Records -= min(canceled, u.Lag.Records)
	u.Replacements = replacementCount(jc.svc.topicOf(jc.key))
	return jc.svc.backlog.Classify(ctx, &u, now)
}

// heldKeys implements backlog.HeldKeys.
func (jc *jobCounter) heldKeys(ctx context.Context, keys []uint64) (held []bool, exact bool) {
	held, exact = make([]bool, len(keys)), true
	pages := jc.svc.uncachedPages(ctx, jc.key)
	for i := range jc.shards {
		s := &jc.shards[i]
		for k, parked := range s.Parked.Holds(pages, keys, 1) {
			held[k], exact = held[k] || s.HeldKeys[keys[k]] || parked.Count > 0, exact && parked.Err == nil
		}
	}
	return held, exact
}

// askLeases returns the number of leases that the coordinators of the queue's shards hold, and whether all responded.
func (jc *jobCounter) askLeases(ctx context.Context) (total uint64, ok bool) {
	ctx, cancel := countStep(ctx)
	defer cancel()
	leases := make([]uint64, len(jc.shards))
	var asking errgroup.Group
	for number := range leases {
		asking.Go(func() (err error) {
			leases[number], err = jc.askShard(ctx, number)
			return err
		})
	}
	err := asking.Wait()
	for _, n := range leases {
		total += n
	}
	return total, err == nil
}

func (jc *jobCounter) askShard(ctx context.Context, number int) (_ uint64, err error) {
	svc := jc.svc
	to, ok := svc.sessions.TargetOf(jc.key)
	if !ok {
		return 0, coord.ErrDeleted
	}
	if to, err = svc.locateShard(ctx, to, rq.Part{Number: number, Of: len(jc.shards)}); err != nil {
		return 0, err
	}
	answer, err := svc.sessions.Send(ctx, &to, coord.TypeQueuePart, partRequest(&to, peerpb.QueuePartRequest_KIND_COUNT_LEASES))
	if err != nil {
		return 0, err
	}
	return answer.(*peerpb.QueuePartResponse).Leases, nil
}

// Leases implements session.LeaseHolder.
func (h *queue) Leases() int {
	h.q.mu.Lock()
	defer h.q.mu.Unlock()
	return h.q.state.Leased()
}

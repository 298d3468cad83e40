package queues

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/state/schedule"
)

// maxPulledFollowers limits the later jobs of its key that are pulled with a job. The unblocker makes any others due.
const maxPulledFollowers = rq.MaxReadAhead

// recaller reads a queue's runs. It brings jobs back into memory, when they are due or on request, and checks whether the
// keys of new records are held by jobs on disk.
type recaller struct {
	q    *instance
	runs *runStore
	// onRecalled is called with q.mu held when records have been added or checked.
	onRecalled func()
}

// startIfNeeded starts the work that does not wait for a claim. The caller must hold q.mu.
func (rc *recaller) startIfNeeded() {
	if rc.q.dispatcher.StartCheck() {
		rc.start(0)
	}
}

// start performs rq.Recall in the background.
func (rc *recaller) start(limit int) {
	q := rc.q
	q.env.Go(func() {
		_ = rc.runs.withManifest(q.env.Ctx, func(m schedule.Manifest, src schedule.Source) error { // fails only on shutdown
			if limit > 0 || m.Stale() {
				rc.takeDue(m, src, limit)
			}
			rc.checkKeys(src)
			return nil
		})
		q.mu.Lock()
		defer q.mu.Unlock()
		q.state.Schedule.EndRecall()
		rc.onRecalled()
	})
}

func (rc *recaller) takeDue(m schedule.Manifest, src schedule.Source, limit int) {
	q := rc.q
	items, edit := m.Take(src, q.b.Now(), limit)
	records := decodeInline(items)
	q.mu.Lock()
	defer q.mu.Unlock()
	rc.open(items, records, edit)
	_, before := m.Unreadable()
	if n, err := q.state.Schedule.Manifest().Unreadable(); err != nil && before == nil && q.own.Err() == nil && q.env.Ctx.Err() == nil {
		q.env.Log.Error("cannot read waiting jobs, which are postponed", "topic", q.topic, "queue", q.name, "jobs", n, "err", err)
	}
}

// decodeInline returns the records whose payloads came with their items. The others are nil.
func decodeInline(items []schedule.Item) []*quirev1.QueueRecord {
	records := make([]*quirev1.QueueRecord, len(items))
	for i := range items {
		if items[i].Payload != nil {
			records[i], _ = decodePayload(items[i].Payload) // the claim reads it again, and reports the error
		}
	}
	return records
}

// open makes open records of the items that an edit removes. The caller must hold q.mu.
func (rc *recaller) open(items []schedule.Item, records []*quirev1.QueueRecord, edit schedule.Edit) {
	q := rc.q
	q.state.Schedule.Recall(q.now(), items, edit)
	q.own.MarkUnsaved()
	topic, erased := q.svc.topicOf(q.key), q.erased.Load()
	for i, r := range records {
		if erased.has(items[i].Place, r.GetKey()) || mayBeSuperseded(topic, items[i].Place) {
			continue // payloads.read decides on it
		}
		// An idle queue would not release the payloads.
		if r != nil && !q.dispatcher.Reads.Resting() && !q.prefetch.full() {
			q.prefetch.adopt(items[i].Place, r)
		}
	}
}

func (rc *recaller) checkKeys(src schedule.Source) {
	q := rc.q
	q.mu.Lock()
	defer q.mu.Unlock()
	check, m := q.state.Schedule.StartCheck(), q.state.Schedule.Manifest()
	if len(check.Keys) == 0 {
		return
	}
	var holds []schedule.Hold
	q.unlocked(func() { holds = m.Holds(src, check.Keys, check.Limit) })
	q.state.Schedule.FinishCheck(check, holds, q.b.Now())
}

// find returns the job of the record at p if it waits in a run. The record is nil if only the log has it.
func (rc *recaller) find(ctx context.Context, p keyindex.Place) (item schedule.Item, r *quirev1.QueueRecord, found bool, err error) {
	err = rc.runs.withManifest(ctx, func(m schedule.Manifest, src schedule.Source) (err error) {
		if item, found, err = m.Find(src, p); found {
			r, err = readItem(src, &item)
		}
		return err
	})
	return item, r, found && err == nil, err
}

// pull makes the job of the record at p an open record that is due now, if it waits in a run. It then calls f with q.mu
// held, at which point the job is open unless the queue does not have it at all.
func (rc *recaller) pull(ctx context.Context, p keyindex.Place, f func()) error {
	q := rc.q
	return rc.runs.withManifest(ctx, func(_ schedule.Manifest, src schedule.Source) (err error) {
		q.mu.Lock()
		defer q.mu.Unlock()
		// The job can only have left memory again if the parker has added a run.
		for searched := -1; !q.state.Has(p) && searched != q.state.Schedule.Manifest().Runs(); {
			m, room := q.state.Schedule.Manifest(), q.dispatcher.FreeSlots()
			var items []schedule.Item
			var edit schedule.Edit
			if q.unlocked(func() { items, edit, err = takeWithFollowers(m, src, p, room) }); err != nil {
				return err
			}
			if searched = m.Runs(); len(items) > 0 {
				for i := range items {
					items[i].Due = min(items[i].Due, q.b.Now()) // their age counts from now
				}
				if rc.open(items, decodeInline(items), edit); len(items) >= min(room, maxPulledFollowers) {
					q.state.Schedule.FollowersLeftBehind()
				}
			}
		}
		f()
		rc.onRecalled()
		return nil
	})
}

// takeWithFollowers takes the job of the record at p. If other jobs are blocked behind it, it takes those too, as far as
// there is room, because they would otherwise wait for its former due time.
func takeWithFollowers(m schedule.Manifest, src schedule.Source, p keyindex.Place, room int) ([]schedule.Item, schedule.Edit, error) {
	item, found, err := m.Find(src, p)
	if !found {
		return nil, schedule.Edit{}, err
	}
	items := []schedule.Item{item}
	if item.HoldsKey && item.Kind != schedule.Blocked {
		if items, err = m.Holders(src, item.Key, min(room, maxPulledFollowers)); err != nil {
			return nil, schedule.Edit{}, err
		}
		if !slices.ContainsFunc(items, func(i schedule.Item) bool { return i.Position == item.Position }) {
			items = append(items, item)
		}
	}
	edit, err := m.Remove(items...)
	return items, edit, err
}

package queues

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/state/schedule"
	"github.com/quirelog/quire/status"
)

const (
	// salvageAfter is how long a page must have been missing or corrupt before the queue gives it up. That leaves time to
	// repair the store, which also keeps the jobs' attempts and the payloads that the log no longer has.
	salvageAfter = 5 * time.Minute
	// maxDamagedPages limits the pages that wait for that. Others are noted when they fail to be read again.
	maxDamagedPages = 4096
)

func isLostPage(err error) bool { return status.CodeOf(pageFailure(err)) == status.DataCorrupt }

// damagedPages lists the pages that were found missing or corrupt, oldest first. It is safe for concurrent use.
type damagedPages struct {
	mu    sync.Mutex
	pages []damagedPage
}

type damagedPage struct {
	id    schedule.PageID
	since time.Time
}

func (d *damagedPages) add(id schedule.PageID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.pages) < maxDamagedPages && !slices.ContainsFunc(d.pages, func(p damagedPage) bool { return p.id == id }) {
		d.pages = append(d.pages, damagedPage{id, time.Now()})
	}
}

func (d *damagedPages) oldest() (_ damagedPage, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.pages) == 0 {
		return damagedPage{}, false
	}
	return d.pages[0], true
}

func (d *damagedPages) removeOldest() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pages = slices.Delete(d.pages, 0, 1)
}

// salvager frees a queue of pages that are lost for good; see schedule.Manifest.Salvage. Their jobs are then read from the log,
// and count as missed if that no longer has them.
type salvager struct {
	q    *instance
	runs *runStore
}

// pending reports whether any page is damaged.
func (sv *salvager) pending() bool {
	_, ok := sv.runs.damaged.oldest()
	return ok
}

// needed reports whether it is time to give a page up.
func (sv *salvager) needed() bool {
	p, ok := sv.runs.damaged.oldest()
	return ok && time.Since(p.since) >= salvageAfter
}

func (sv *salvager) salvage(ctx context.Context) error {
	for sv.needed() {
		p, _ := sv.runs.damaged.oldest()
		_, err := sv.runs.plainSource(ctx).Page(p.id)
		if isLostPage(err) {
			err = sv.giveUp(ctx, p.id, err)
		}
		if err != nil {
			return err
		}
		sv.runs.damaged.removeOldest()
	}
	return nil
}

// giveUp changes the state so that it no longer needs a page. cause is why the page cannot be read.
func (sv *salvager) giveUp(ctx context.Context, id schedule.PageID, cause error) error {
	q := sv.q
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.state.Schedule.Needed()(id) {
		return nil
	}
	q.env.Log.Error("giving up a page of waiting jobs, and recovering them from the topic", "topic", q.topic, "queue", q.name, "err", cause)
	for q.state.Schedule.Manifest().Needs(id) {
		var err error
		if q.unlocked(func() { err = sv.step(ctx, id) }); err != nil {
			return err
		}
	}
	q.state.Schedule.DropPage(id.Ref())
	q.own.MarkUnsaved()
	return nil
}

// step moves some jobs of the damaged run to a new one. No job is recalled meanwhile.
func (sv *salvager) step(ctx context.Context, id schedule.PageID) error {
	return sv.runs.withManifest(ctx, func(m schedule.Manifest, _ schedule.Source) error {
		s, err := m.Salvage(sv.runs.plainSource(ctx), id, isLostPage)
		if err != nil {
			return err
		}
		if len(s.Entries) == 0 {
			return sv.commit(&s)
		}
		sv.q.erased.Load().stripPayloads(s.Entries)
		return sv.runs.write(ctx, s.Write, func() error { return sv.commit(&s) })
	})
}

func (sv *salvager) commit(s *schedule.Salvaged) error {
	q := sv.q
	q.mu.Lock()
	defer q.mu.Unlock()
	if err := q.own.Err(); err != nil {
		return err
	}
	if q.state.Schedule.Apply(s.Edit); s.Lost > 0 {
		q.env.Log.Error("waiting jobs are lost, and count as missed", "topic", q.topic, "queue", q.name, "jobs", s.Lost)
		q.state.Schedule.Trimmed()
		q.countMissed(s.Lost)
	}
	q.own.MarkUnsaved()
	q.notify()
	return nil
}

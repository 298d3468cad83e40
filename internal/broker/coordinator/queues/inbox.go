package queues

import (
	"cmp"
	"context"
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// inboxTimeout is how long a request waits for the inbox.
const inboxTimeout = 5 * time.Second

// inbox moves the jobs that are stored under keys of their own into runs, and then deletes the keys (decision 115). A redrive
// writes such keys, and older releases wrote one for each delayed job. Keys sort by due time, so due jobs are taken in first.
//
// One write of the state adds a run and lists its keys as superseded, so a crash leaves each job in exactly one place. Only the
// inbox's goroutine removes keys from that list, so it cannot mistake a key that it has read before its deletion for a new job.
type inbox struct {
	q      *instance
	runs   *runStore
	merger *merger

	// The fields below are guarded by q.mu.
	task backgroundTask
	// Scans of the redriven keys are numbered. requested is the last that was asked for, and finished the last that has ended.
	requested, finished uint64
	// readErr is why the last batch was not taken in. batches counts the attempts.
	readErr error
	batches uint64

	// Only the task uses the fields below.
	redriven, delayed inboxScan
	// inline holds the superseded keys that are known to have no overflow entry.
	inline map[rq.KeyedCopy]bool
}

// inboxScan is the progress of a scan of the redriven or the delayed keys.
type inboxScan struct {
	// after is the last key that was handled, or nil at the start. number is inbox.requested at that start.
	after  []byte
	number uint64
}

// expect makes the inbox scan for redriven jobs. The caller must hold q.mu.
func (ib *inbox) expect() { ib.requested++ }

// resume prepares the inbox of a queue that was just loaded.
func (ib *inbox) resume() {
	s := ib.q.state
	// Most queues have no redriven jobs, and their first claim should not wait for the catalog to confirm that the store is missing.
	if s.Scheduled > 0 || ib.q.letters.isKnown() {
		ib.expect()
	}
	ib.q.dispatcher.Arriving = ib.hasUnread()
}

func (ib *inbox) hasUnread() bool { return ib.finished < ib.requested || !ib.q.state.Schedule.Migrated }

func (ib *inbox) needed() bool {
	s := ib.q.state
	return (ib.hasUnread() || len(s.Schedule.Superseded) > 0) && !s.Deleting
}

// start begins the work, if there is any. The caller must hold q.mu.
func (ib *inbox) start() {
	if ib.needed() && ib.q.own.IsOpened() { // until then, stored transactions may still supersede keys
		ib.task.startWhile(ib.q, "failed to take redriven or delayed jobs into the schedule", ib.needed, ib.step)
	}
}

// awaitRedriven returns once the queue has taken in all jobs that were redriven before the call.
func (ib *inbox) awaitRedriven(ctx context.Context) error {
	ib.q.mu.Lock()
	defer ib.q.mu.Unlock()
	ib.expect()
	scan := ib.requested
	return ib.await(ctx, func() bool { return ib.finished >= scan })
}

// awaitDelayed returns once no delayed job of an older release is left to take in.
func (ib *inbox) awaitDelayed(ctx context.Context) error {
	ib.q.mu.Lock()
	defer ib.q.mu.Unlock()
	return ib.await(ctx, func() bool { return ib.q.state.Schedule.Migrated })
}

// await waits until done returns true, a batch fails or inboxTimeout has passed. It releases q.mu meanwhile.
func (ib *inbox) await(ctx context.Context, done func() bool) error {
	q, before := ib.q, ib.batches
	for until := time.Now().Add(inboxTimeout); !done(); {
		switch {
		case q.own.Err() != nil:
			return q.own.Err()
		case ib.batches > before && status.CodeOf(ib.readErr) == status.Unknown: // the request itself has changed nothing
			return status.New(status.Unavailable, "queue %q cannot move redriven or delayed jobs into its schedule: %w", q.name, ib.readErr)
		case ib.batches > before && ib.readErr != nil:
			return ib.readErr
		case !time.Now().Before(until):
			return status.New(status.Unavailable, "queue %q is still moving redriven or delayed jobs into its schedule: try again later", q.name)
		}
		ib.task.skipBackoff()
		ib.start()
		if err := q.awaitChange(ctx, time.Until(until)); err != nil {
			return err
		}
	}
	return nil
}

// step takes in one batch of keys, and deletes those that are superseded.
func (ib *inbox) step(ctx context.Context) error {
	q := ib.q
	q.mu.Lock()
	unread, redriven := ib.hasUnread(), ib.finished < ib.requested
	backlog := len(q.state.Schedule.Superseded) >= maxSuperseded
	q.mu.Unlock()
	if !unread {
		return ib.deleteSuperseded(ctx)
	}
	var err error
	if backlog {
		err = ib.deleteSuperseded(ctx)
	}
	moreDue := false
	if err == nil {
		moreDue, err = ib.takeBatch(ctx, redriven)
	}
	q.mu.Lock()
	ib.readErr, ib.batches = err, ib.batches+1
	q.dispatcher.Arriving = q.dispatcher.Arriving && err == nil && moreDue
	if !ib.hasUnread() && q.state.Scheduled > 0 { // the count was an estimate, or included the keys of finished jobs
		q.state.Scheduled = 0
		q.own.MarkUnsaved()
	}
	q.notify()
	q.mu.Unlock()
	return cmp.Or(err, ib.deleteSuperseded(ctx))
}

// describe reports the jobs that cannot be taken in. The caller must hold q.mu.
func (ib *inbox) describe(out *quirev1.DescribeQueueResponse) {
	switch n := ib.q.state.Scheduled; {
	case n == 0 || ib.readErr == nil:
	case lacksSpace(ib.readErr):
		out.OverQuota, out.QuotaError = out.OverQuota+n, coord.MessageOf(ib.readErr)
	default:
		addUnreadable(out, n, ib.readErr)
	}
}

// lacksSpace reports whether a write has failed because the disk or the key memory is full.
func lacksSpace(err error) bool {
	code := status.CodeOf(err)
	return code == status.DiskFull || code == status.LimitReached
}

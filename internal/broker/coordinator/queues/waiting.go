package queues

import (
	"cmp"
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/state/schedule"
)

// waitingJobs drives rq.Schedule. It only connects these parts, each of which calls those before it:
//
//	runStore   reads and writes pages, through the broker's pageCache
//	merger     merges runs
//	parker     writes waiting jobs to new runs
//	recaller   brings them back, and checks the keys of an ordered queue
//	inbox      moves redriven jobs from keys of their own into runs
//	sweeper    deletes pages
//	salvager   recovers the jobs of pages that are lost
//	unblocker  makes the jobs due that waited behind a trimmed one
//	runKeeper  runs the merger and the last three in the background
//
// The caller of its methods, except for describe, must hold q.mu.
type waitingJobs struct {
	q        *instance
	runs     runStore
	parker   parker
	recaller recaller
	inbox    inbox
	keeper   runKeeper
}

// init connects the parts. readMore is called with q.mu held when the log reader may be able to continue.
func (w *waitingJobs) init(q *instance, pl *payloads, readMore func()) {
	w.q, w.runs = q, runStore{q: q, reading: newRequestLock(), busy: map[schedule.RunID]bool{}}
	changed := func() {
		readMore()
		w.advance()
		q.notify()
	}
	mg := &merger{q: q, runs: &w.runs, unreadable: map[schedule.RunID]time.Time{}}
	w.parker = parker{q: q, runs: &w.runs, payloads: pl, merger: mg, onParked: changed, urgent: make(chan struct{}, 1)}
	w.recaller = recaller{q: q, runs: &w.runs, onRecalled: changed}
	w.inbox = inbox{q: q, runs: &w.runs, merger: mg, inline: map[rq.KeyedCopy]bool{}}
	w.keeper = runKeeper{
		q: q, merger: mg, sweeper: &sweeper{q: q, runs: &w.runs},
		salvager: &salvager{q: q, runs: &w.runs}, unblocker: &unblocker{q: q, runs: &w.runs, merger: mg},
	}
}

// advance starts the work that a change of the open records has made necessary. It is cheap if there is none.
func (w *waitingJobs) advance() {
	if !w.q.own.IsOpened() || w.q.own.Err() != nil {
		return
	}
	w.parker.start()
	w.recaller.startIfNeeded()
}

func (w *waitingJobs) maintain() {
	w.parker.maintain()
	w.advance()
	w.inbox.start()
	w.keeper.maintain()
}

// busy reports whether unloading the queue would interrupt work that is making progress.
func (w *waitingJobs) busy() bool { return w.keeper.busy() || w.inbox.task.progresses() }

// describe reports the jobs that cannot be written to runs, or read from them.
func (w *waitingJobs) describe(out *quirev1.DescribeQueueResponse) {
	w.parker.describe(out)
	w.q.mu.Lock()
	defer w.q.mu.Unlock()
	w.inbox.describe(out)
	if jobs, err := w.q.state.Schedule.Unreadable(w.q.b.Now()); err != nil {
		addUnreadable(out, jobs, pageFailure(err))
	}
}

func addUnreadable(out *quirev1.DescribeQueueResponse, jobs uint64, err error) {
	out.Holds = cmp.Or(out.Holds, &quirev1.QueueHolds{})
	out.Holds.Unreadable += jobs
	out.Holds.UnreadableError = cmp.Or(out.Holds.UnreadableError, coord.MessageOf(err))
}

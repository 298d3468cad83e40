package queues

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// scheduler handles the records that are stored under keys of their own, and loads them when rq.ScanTimer reports that one is
// due. Those are redriven records and, until all nodes can read runs, records with a long delay, which it also writes.
type scheduler struct {
	q         *instance
	scheduled *scheduleStore
	payloads  *payloads
	job       *moveJob
}

func (sc *scheduler) newJob(onIdle func()) *moveJob {
	return &moveJob{
		q: sc.q, outages: &sc.payloads.outages, failureMessage: "failed to write delayed records to the schedule",
		moveBatch: sc.copyToSchedule, reviewHeld: sc.unparkDue, onIdle: onIdle,
	}
}

// delay decides where a record waits if its earliest delivery time is in the future. It sets t.Delay to keep
// the record in memory, or t.Due to move it to the store of delayed records. The caller must hold q.mu.
func (sc *scheduler) delay(t *rq.FetchedRecord, notBefore, now ident.Timestamp) {
	wait := notBefore.Sub(now)
	switch {
	case wait <= 0:
	case sc.q.state.Ordered: // a record that waited in memory would block its key
		t.Due = notBefore
	case wait <= rq.MaxWaitInMemory && sc.q.state.Delayed() < rq.MaxWaitingInMemory:
		t.Delay = wait
	default:
		t.Due = notBefore
	}
}

// park passes newly read records with a long delay to the background job that copies them to the store of
// delayed records. The caller must hold q.mu.
func (sc *scheduler) park() {
	sc.job.submit(sc.q.state.DrainParking())
}

// copyToSchedule copies the first records of the given list to the store of delayed records, and returns how
// many it handled. It is idempotent.
func (sc *scheduler) copyToSchedule(places []keyindex.Place, reserve reserveFunc) (int, error) {
	q := sc.q
	schedule, err := q.b.StateStore(q.env.Ctx, scheduleTopic)
	if err != nil {
		return 0, err
	}
	records, due := make([]*quirev1.QueueRecord, len(places)), make([]ident.Timestamp, len(places))
	q.mu.Lock()
	for i, p := range places {
		records[i], due[i] = q.prefetch.take(p), q.state.ParksUntil(p)
	}
	q.mu.Unlock()
	if records, err = sc.payloads.fillMissing(q.env.Ctx, places, records, maxMoveBytes); err != nil {
		return 0, err
	}
	places = places[:len(records)]
	var values, changes []kv.Change
	for i, r := range records {
		if r == nil {
			continue
		}
		r.Attempt = q.state.ScheduleTag()
		if err := q.svc.encodeStored(q.keys.due(due[i], places[i]), r, r, &values, &changes); err != nil {
			return 0, err
		}
	}
	if err := reserve(values, changes); err != nil {
		return 0, err
	}
	if err := q.writeOverflow(schedule, values); err != nil {
		return 0, err
	}
	if err := q.writeCopies(schedule, changes); err != nil {
		return 0, err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for i, p := range places {
		switch {
		case records[i] == nil:
			sc.payloads.dropMissing(p)
		default:
			q.state.MarkParked(p)
			q.dispatcher.Scans.Add(due[i])
		}
	}
	return len(places), nil
}

// unparkDue makes delayed records claimable once they are due, if the job could not copy them to the schedule
// for lack of storage quota. An earlier coordinator may have copied them without saving its state, so any
// copies are deleted first. Otherwise the records would be delivered again after their ack.
func (sc *scheduler) unparkDue() error {
	q := sc.q
	var due []keyindex.Place
	var keys [][]byte
	q.mu.Lock()
	now := q.b.Now()
	for _, p := range sc.job.held {
		if at := q.state.ParksUntil(p); at > 0 && at <= now {
			due, keys = append(due, p), append(keys, q.keys.due(at, p))
			sc.scheduled.assumeOverflow(p)
		}
	}
	q.mu.Unlock()
	if len(due) == 0 {
		return nil
	}
	if err := q.own.ConfirmOwnership(q.env.Ctx); err != nil {
		return err
	}
	if err := sc.scheduled.delete(q.env.Ctx, keys); err != nil {
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, p := range due {
		q.state.Unpark(q.now(), p)
	}
	sc.job.held = slices.DeleteFunc(sc.job.held, func(p keyindex.Place) bool { return q.state.ParksUntil(p) == 0 })
	q.own.MarkUnsaved()
	q.notify()
	return nil
}

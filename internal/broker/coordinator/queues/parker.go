package queues

import (
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/state/schedule"
	"github.com/quirelog/quire/status"
)

const (
	// parkLinger is how long the parker waits for more jobs before it writes a small run.
	parkLinger = 50 * time.Millisecond
	// maxParkBytes limits the payloads of one run, apart from the last.
	maxParkBytes = 2 << 20
	// parkRetryInterval is the pause after a run could not be written.
	parkRetryInterval = time.Second
)

// parker writes the jobs that wait in memory to new runs; see rq.Schedule. It runs at most one goroutine.
type parker struct {
	q        *instance
	runs     *runStore
	payloads *payloads
	merger   *merger
	// onParked is called with q.mu held when records have left the queue's memory.
	onParked func()

	// The fields below are guarded by q.mu.
	running bool
	// urgent ends the linger.
	urgent chan struct{}
	// err is why the last run could not be written, and left is the number of jobs that it should have had.
	err  error
	left int
	// unreadable is true if some records could not be read for the last run.
	unreadable bool
}

// start parks records in the background, if any need it. The caller must hold q.mu.
func (pk *parker) start() {
	needed, urgent := pk.q.state.Schedule.NeedsPark()
	if urgent {
		select {
		case pk.urgent <- struct{}{}:
		default:
		}
	}
	if needed && !pk.running {
		pk.running = pk.q.env.Go(pk.run)
	}
}

func (pk *parker) run() {
	q := pk.q
	q.mu.Lock()
	defer q.mu.Unlock()
	defer func() { pk.running = false }()
	for more := false; q.own.Err() == nil && !q.state.Deleting && q.env.Ctx.Err() == nil; {
		needed, urgent := q.state.Schedule.NeedsPark()
		switch {
		case !needed && !more:
			return
		case pk.err != nil:
			q.unlocked(func() { _ = q.env.Await(q.env.Ctx, nil, parkRetryInterval) })
		case !urgent && !more:
			q.unlocked(func() { _ = q.env.Await(q.env.Ctx, pk.urgent, parkLinger) })
		}
		select {
		case <-pk.urgent:
		default:
		}
		more = pk.parkOnce()
	}
}

// parkOnce writes one run, and reports whether it has left jobs for the next. It releases q.mu meanwhile.
func (pk *parker) parkOnce() (more bool) {
	q := pk.q
	now := q.now() // before the cluster time, so that no due time is too early
	list := q.state.Schedule.PlanPark(now, q.b.Now())
	planned := len(list)
	var err error
	if overQuota := status.CodeOf(pk.err) == status.Quota; planned > 0 {
		q.unlocked(func() {
			if overQuota { // do not read the payloads while they cannot be stored
				if err = pk.reserve(0); err != nil {
					return
				}
			}
			if list, more = pk.fillPayloads(list); len(list) > 0 {
				err = pk.write(list)
			}
		})
	}
	if err != nil && pk.err == nil && status.CodeOf(err) != status.Quota && q.own.Err() == nil && q.env.Ctx.Err() == nil {
		q.env.Log.Warn("failed to write waiting jobs to the schedule", "topic", q.topic, "queue", q.name, "jobs", planned, "err", err)
	}
	pk.err, pk.left = err, planned
	if planned > 0 && err == nil {
		pk.onParked()
		q.unlocked(pk.merger.mergeSmallRuns)
	}
	return more && err == nil
}

// fillPayloads returns the jobs of the next run, with their payloads, and reports whether more would not fit.
//
// A record that cannot be read stays in memory. If the queue is short of space and the failure persists, as in an outage of
// the bucket, it is parked without its payload instead, and read from the log when it is due.
func (pk *parker) fillPayloads(list []rq.Departure) (out []rq.Departure, more bool) {
	q := pk.q
	places, records := make([]keyindex.Place, len(list)), make([]*quirev1.QueueRecord, len(list))
	q.mu.Lock()
	for i, taken := 0, 0; i < len(list); i++ {
		if places[i] = list[i].Place; taken < maxParkBytes {
			records[i] = q.prefetch.take(places[i])
			taken += records[i].SizeVT()
		}
	}
	withoutPayloads := pk.unreadable && q.state.FreeSlots() < rq.MaxReadAhead
	q.mu.Unlock()

	var missing []keyindex.Place
	var prev *rq.Departure
	keep := func(d *rq.Departure) {
		if d.CanFollow(prev) {
			out, prev = append(out, *d), d
		}
	}
	i, size, unreadable := 0, 0, false
	for i < len(list) && size < maxParkBytes {
		read, err := pk.payloads.fillMissing(q.env.Ctx, places[i:], records[i:], maxParkBytes-size)
		for j := 0; j < len(read) && size < maxParkBytes; i, j = i+1, j+1 {
			if read[j] == nil {
				missing = append(missing, places[i])
			} else if fillDeparture(&list[i], read[j]) == nil {
				size += len(list[i].Payload)
				keep(&list[i])
			}
		}
		if err == nil {
			continue
		}
		for end := i + max(pk.payloads.outages.countAffected(places[i:], records[i:]), 1); i < end; i++ {
			if unreadable = true; withoutPayloads && list[i].OnlyInLog {
				keep(&list[i])
			}
		}
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	pk.unreadable = unreadable
	for _, p := range missing {
		if q.state.Schedule.Waits(p) {
			pk.payloads.dropMissing(p)
			q.own.MarkUnsaved()
		}
	}
	return out, i < len(list)
}

// fillDeparture is like fillEntry, and adds the job's latest errors to its record.
func fillDeparture(d *rq.Departure, r *quirev1.QueueRecord) error {
	r.Errors = joinErrors(r.Errors, d.Errors)
	return fillEntry(&d.Entry, r)
}

// fillEntry sets the fields of e that come from its record.
func fillEntry(e *schedule.Entry, r *quirev1.QueueRecord) (err error) {
	e.Key = hashOf(r.Key, e.Place)
	e.Payload, err = r.MarshalVT()
	return err
}

// write stores the jobs as a run, and removes them from the queue's memory.
func (pk *parker) write(list []rq.Departure) error {
	q := pk.q
	entries, size := make([]schedule.Entry, len(list)), 0
	for i := range list {
		entries[i], size = list[i].Entry, size+len(list[i].Payload)+entryOverhead
	}
	if err := pk.reserve(size); err != nil {
		return err
	}
	var run schedule.Run
	return pk.runs.write(q.env.Ctx, func(sink schedule.Sink, id schedule.RunID) (err error) {
		run, err = schedule.Write(sink, id, entries)
		return err
	}, func() error {
		q.mu.Lock()
		defer q.mu.Unlock()
		if err := q.own.Err(); err != nil {
			return err
		}
		q.state.Schedule.CommitPark(list, run)
		for i := range list {
			if !q.state.Has(list[i].Place) {
				q.prefetch.take(list[i].Place)
			}
		}
		_ = q.own.Save() // until then the stored state needs the log, and retention may have to wait
		return nil
	})
}

// entryOverhead estimates the bytes that a job needs in a run, apart from its payload.
const entryOverhead = 40

// reserve charges a run to the storage quota. It may exceed the quota by a bounded amount if the jobs would otherwise keep
// new records out of the queue.
func (pk *parker) reserve(size int) error {
	q := pk.q
	q.mu.Lock()
	full := q.state.FreeSlots() == 0
	q.mu.Unlock()
	return q.env.Quotas.ReserveStorage(q.env.Ctx, q.topic, size, full)
}

// maintain retries failed writes. The caller must hold q.mu.
func (pk *parker) maintain() {
	q := pk.q
	q.state.Schedule.Maintain(q.now(), q.b.Now(), pk.err != nil)
}

// describe reports the jobs that stay in memory because a storage quota, the disk or the key memory is exhausted.
// It checks the quota itself, because no write has been tried yet if the jobs have just arrived.
func (pk *parker) describe(out *quirev1.DescribeQueueResponse) {
	pk.q.mu.Lock()
	s := pk.q.state
	n, err := s.Schedule.Parking(), pk.err
	if err != nil {
		n = min(pk.left, s.Open()-s.Ready()-s.Leased()) // some may have become due since the write failed
	}
	pk.q.mu.Unlock()
	if n == 0 {
		return
	}
	if err == nil {
		err = pk.reserve(0)
	}
	switch status.CodeOf(err) {
	case status.Quota, status.DiskFull, status.LimitReached:
		out.OverQuota, out.QuotaError = out.OverQuota+uint64(n), coord.MessageOf(err)
	}
}

package bench

import (
	"context"
	"sync"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// BacklogTimes reports how well a group scales on an existing backlog when each record takes a fixed time to
// process.
type BacklogTimes struct {
	// One is the throughput of a single group member, in records per second. Speedup is the throughput of all
	// members divided by that of a single member. FirstSecond is the same ratio for the first second after they
	// start joining.
	One         float64 `json:"one_member_per_second"`
	Speedup     float64 `json:"speedup"`
	FirstSecond float64 `json:"speedup_first_second"`
	// Started is the time until every member had received a record.
	Started float64 `json:"all_started_us"`
}

// singleMemberDuration is how long the single-member baseline runs.
const singleMemberDuration = 3 * time.Second

// backlog writes all records first, and then measures a group that consumes them.
func (r *run) backlog(ctx context.Context) error {
	r.progressf("writing %d records", r.Records)
	if _, err := (&load{run: r, records: r.Records, unpaced: true, times: NewLatencies()}).write(ctx); err != nil {
		return err
	}
	if r.result.Errors, _ = r.ledger.Errors(); r.result.Errors > 0 {
		return r.failures()
	}
	for range r.Members {
		if _, err := r.dial(ctx); err != nil {
			return err
		}
	}
	r.progressf("consuming with one member")
	alone := &workers{run: r, group: readerName + "-alone", members: 1, polls: NewLatencies(), limit: singleMemberDuration}
	if err := alone.work(ctx); err != nil {
		return err
	}
	r.progressf("consuming all records with %d members", r.Members)
	all := &workers{run: r, group: readerName, members: r.Members, polls: NewLatencies()}
	spent, err := r.measureUsage(ctx, func() error { return all.work(ctx) })
	if err != nil {
		return err
	}
	r.count(all.done, all.over.Sub(all.began))
	r.result.Latency = "per poll, including the commit of the previous poll"
	r.result.Quantiles = all.polls.Quantiles()
	one := float64(alone.done) / alone.over.Sub(alone.began).Seconds()
	r.result.BacklogTimes = &BacklogTimes{
		One: one, Speedup: r.result.PerSecond / one, FirstSecond: float64(all.first) / one, Started: micros(all.started.Sub(all.began)),
	}
	r.result.Verified = true
	spent()
	return nil
}

// workers is a consumer group that processes a backlog.
type workers struct {
	*run
	group   string
	members int
	polls   *Latencies
	// limit, if not 0, stops the run after that time even if records remain.
	limit time.Duration

	began time.Time
	mu    sync.Mutex
	seen  []bitmap
	last  map[string]uint64 // per key, the sequence number of the last record plus one
	// done counts all processed records, and "first" counts those processed in the first second. "started" is
	// the time by which every member had received a record, and "over" is the time at which the latest record
	// was processed.
	done, first   uint64
	started, over time.Time
}

// work starts all members at once and waits until they finish.
func (w *workers) work(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	w.seen, w.last, w.began = make([]bitmap, w.content.plan.Workers), map[string]uint64{}, time.Now()
	w.over = w.began
	var working sync.WaitGroup
	for i := range w.members {
		working.Go(func() {
			if err := w.member(ctx, i); err != nil {
				cancel(err)
			}
		})
	}
	working.Wait()
	return context.Cause(ctx)
}

// member runs group member i.
func (w *workers) member(ctx context.Context, i int) error {
	m, err := w.clients[w.Connections+i].Group(w.names[0], w.group).Join(ctx, client.PollMaxWait(pollWait))
	if err != nil {
		return err
	}
	got := time.Now()
	for first := true; ; {
		if w.finished() {
			if err := m.Commit(ctx); err != nil { // otherwise its records would be redelivered to other members
				return err
			}
			return m.Close()
		}
		began := time.Now()
		recs, err := m.Poll(ctx)
		if err != nil {
			return err
		}
		if len(recs) == 0 {
			if time.Since(got) > stallTimeout && w.idle() > stallTimeout {
				return status.New(status.Unavailable, "the group delivered no records for %s", stallTimeout)
			}
			continue
		}
		if got = time.Now(); first {
			first = false
			w.start(got)
		}
		w.polls.Add(i, got.Sub(began))
		for _, rec := range recs {
			time.Sleep(w.Work)
			if err := w.take(rec); err != nil {
				return err
			}
			if w.limit > 0 && time.Since(w.began) >= w.limit {
				return m.Close()
			}
		}
	}
}

func (w *workers) start(at time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.started = at
}

func (w *workers) finished() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.done == w.Records
}

// idle returns the time since any member last processed a record.
func (w *workers) idle() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Since(w.over)
}

// take counts a processed record and checks that it is neither a duplicate nor out of order for its key.
func (w *workers) take(rec record.Record) error {
	if w.Keyless {
		rec.Key = w.content.keyOf(rec.Value)
	}
	id, _, err := recognize(w.content, w.ledger, rec.Key, rec.Value)
	if err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.seen[id.Worker].has(id.N) {
		return violation("record %d of worker %d was delivered to two members", id.N, id.Worker)
	}
	w.seen[id.Worker].set(id.N)
	if !w.Keyless {
		if id.N < w.last[string(rec.Key)] {
			return violation("record %d of worker %d was delivered after a later record with the same key", id.N, id.Worker)
		}
		w.last[string(rec.Key)] = id.N + 1
	}
	w.done++
	if w.over = time.Now(); w.over.Sub(w.began) <= time.Second {
		w.first++
	}
	return nil
}

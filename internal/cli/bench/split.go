package bench

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
)

// split repeatedly splits a topic under load. Around each split it measures the longest gap between
// acknowledgements and between deliveries to a subscriber.
func (r *run) split(ctx context.Context) error {
	f := &fan{run: r, times: NewLatencies(), gate: NewGate(r.Ahead, r.Subscribers)}
	f.acked, f.took = newPauses(), newPauses()
	if err := f.subscribe(ctx); err != nil {
		return err
	}
	if err := r.floorBefore(ctx); err != nil {
		return err
	}
	r.progressf("writing with one reader and %d splits", r.Splits)
	x := &splitter{fan: f, calls: NewLatencies(), watched: []*pauses{f.acked, f.took}}
	if r.Mixed {
		a, err := r.attach(ctx)
		if err != nil {
			return err
		}
		x.attached, x.watched = a, append(x.watched, a.group.pauses, a.queue.pauses)
	}
	spent, err := r.measureUsage(ctx, func() error {
		splitting, stop := context.WithCancel(ctx)
		var splits sync.WaitGroup
		splits.Go(func() { x.err = x.run(splitting) })
		err := f.follow(ctx)
		stop()
		splits.Wait()
		return cmp.Or(err, x.err)
	})
	if r.Mixed {
		err = cmp.Or(err, x.attached.finish())
	}
	if err != nil {
		return err
	}
	r.result.Errors, _ = r.ledger.Errors()
	r.count(r.ledger.Acked(), f.over.Sub(f.began))
	r.result.Latency = "from sending a record until the reader receives it, sampled every 8th record"
	r.result.Quantiles = f.times.Quantiles()
	r.result.SplitTimes = x.times()
	spent()
	if err := r.floorAfter(ctx); err != nil {
		return err
	}
	if !r.Verify {
		return nil
	}
	if err := f.complete(); err != nil {
		return err
	}
	_, err = r.verify(ctx)
	return err
}

// SplitTimes reports the cost of splitting a topic under load.
type SplitTimes struct {
	// Splits is the number of completed splits.
	Splits int `json:"splits_made"`
	// SplitP50 and SplitP99 are the latencies of the split requests.
	SplitP50 float64 `json:"split_p50_us"`
	SplitP99 float64 `json:"split_p99_us"`
	// The WriterPause fields summarize the longest gap between acknowledgements around each split. The
	// ReaderPause fields do the same for deliveries to the subscriber.
	WriterPauseP50 float64 `json:"writer_pause_p50_us"`
	WriterPauseP99 float64 `json:"writer_pause_p99_us"`
	WriterPauseMax float64 `json:"writer_pause_max_us"`
	ReaderPauseP50 float64 `json:"reader_pause_p50_us"`
	ReaderPauseP99 float64 `json:"reader_pause_p99_us"`
	ReaderPauseMax float64 `json:"reader_pause_max_us"`
	// The remaining fields are set only with Mixed. Changes counts splits, reassignments and merges, and pauses
	// are then measured around all of them. GroupPause and QueuePause are the gaps in which no member or worker
	// received a record.
	Changes       int     `json:"changes_made,omitempty"`
	GroupPauseP50 float64 `json:"group_pause_p50_us,omitempty"`
	GroupPauseP99 float64 `json:"group_pause_p99_us,omitempty"`
	GroupPauseMax float64 `json:"group_pause_max_us,omitempty"`
	QueuePauseP50 float64 `json:"queue_pause_p50_us,omitempty"`
	QueuePauseP99 float64 `json:"queue_pause_p99_us,omitempty"`
	QueuePauseMax float64 `json:"queue_pause_max_us,omitempty"`
}

// splitter splits the topic at regular intervals during the load.
type splitter struct {
	*fan
	attached *attached
	calls    *Latencies
	watched  []*pauses
	// made counts the range splits. changed counts all splits, replica reassignments and merges.
	made, changed int
	err           error
}

// pauseWindow is how long after a split, reassignment or merge a stall of the writers or readers is still
// attributed to that change.
const pauseWindow = 30 * time.Millisecond

func (x *splitter) run(ctx context.Context) error {
	changes := []func(context.Context, string) error{x.splitOnce}
	if x.Mixed {
		changes = append(changes, x.clients[0].Admin().ReassignTopic, x.clients[0].Admin().MergeTopic)
	}
	all := x.Splits * len(changes)
	began, every := time.Now(), x.Duration/time.Duration(all+1)
	for x.changed < all {
		tasks.Pause(ctx, time.Until(began.Add(time.Duration(x.changed+1)*every)))
		for _, p := range x.watched {
			p.reset()
		}
		if err := changes[x.changed%len(changes)](ctx, x.names[0]); err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		x.changed++
		if tasks.Pause(ctx, min(pauseWindow, every/2)); ctx.Err() != nil {
			return nil
		}
		for _, p := range x.watched {
			p.each.Add(0, p.worst())
		}
	}
	return nil
}

func (x *splitter) splitOnce(ctx context.Context, topic string) error {
	began := time.Now()
	if err := x.clients[0].Admin().SplitTopic(ctx, topic, nil); err != nil {
		return err
	}
	x.calls.Add(0, time.Since(began))
	x.made++
	return nil
}

func (x *splitter) times() *SplitTimes {
	calls := x.calls.Quantiles()
	t := &SplitTimes{Splits: x.made, SplitP50: calls.P50, SplitP99: calls.P99}
	t.WriterPauseP50, t.WriterPauseP99, t.WriterPauseMax = x.acked.summary()
	t.ReaderPauseP50, t.ReaderPauseP99, t.ReaderPauseMax = x.took.summary()
	if x.Mixed {
		t.Changes = x.changed
		t.GroupPauseP50, t.GroupPauseP99, t.GroupPauseMax = x.attached.group.summary()
		t.QueuePauseP50, t.QueuePauseP99, t.QueuePauseMax = x.attached.queue.summary()
	}
	return t
}

// pauses tracks the longest interval between events, such as acknowledgements. Each event is reported by
// calling beat, which does nothing on a nil receiver.
type pauses struct {
	began         time.Time
	last, longest atomic.Int64
	// each is a histogram with one value per split, reassignment or merge: the longest stall around that
	// change.
	each *Latencies
}

func newPauses() *pauses { return &pauses{began: time.Now(), each: NewLatencies()} }

func (p *pauses) summary() (p50, p99, longest float64) {
	q := p.each.Quantiles()
	return q.P50, q.P99, q.Max
}

func (p *pauses) beat() {
	if p == nil {
		return
	}
	now := int64(time.Since(p.began))
	p.note(now - p.last.Swap(now))
}

func (p *pauses) note(pause int64) {
	for {
		longest := p.longest.Load()
		if pause <= longest || p.longest.CompareAndSwap(longest, pause) {
			return
		}
	}
}

func (p *pauses) reset() { p.longest.Store(0) }

// worst returns the longest interval between events since the last reset, including the interval still in
// progress.
func (p *pauses) worst() time.Duration {
	p.note(int64(time.Since(p.began)) - p.last.Load())
	return time.Duration(p.longest.Load())
}

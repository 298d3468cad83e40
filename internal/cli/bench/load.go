package bench

import (
	"context"
	"math"
	"math/bits"
	"sync"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// load is a write load. Its workers run until they have written their quota, the duration has passed, or the
// broker keeps failing.
type load struct {
	*run
	// records is the total number of records to write, or 0 for no limit.
	records uint64
	// unpaced ignores the Rate and Duration settings.
	unpaced bool
	times   *Latencies
	// gate, if not nil, is called before each record and may block.
	gate func(ctx context.Context) error
	// Two optional observers are notified of every acknowledgement: "acked" tracks the pauses between
	// acknowledgements, and "outage" measures the recovery time after a node is killed.
	acked  *pauses
	outage *outage

	ctx   context.Context
	began time.Time
}

// write runs the load and returns the time until the last response. Failed records are noted in the run's
// Ledger of record outcomes; the error is set only if ctx was canceled.
func (l *load) write(ctx context.Context) (time.Duration, error) {
	working, stop := context.WithCancel(ctx)
	defer stop()
	l.ctx, l.began = working, time.Now()
	over := make(chan struct{})
	go func() {
		defer close(over)
		select {
		case <-l.ledger.Full():
			stop()
		case <-working.Done():
		}
	}()
	var workers sync.WaitGroup
	for i := range l.content.plan.Workers {
		workers.Go(func() {
			w := l.worker(i)
			if l.Batched {
				w.batched()
			} else {
				w.unbatched()
			}
		})
	}
	workers.Wait()
	took := time.Since(l.began)
	stop()
	<-over
	return took, ctx.Err()
}

// worker is one writer.
type worker struct {
	*load
	index  int
	client *client.Client
	// quota is the number of records that this worker must write, and pace determines when it sends each one.
	quota uint64
	pace  pace
	value []byte
}

func (l *load) worker(i int) *worker {
	workers := uint64(l.content.plan.Workers)
	w := &worker{
		load: l, index: i, client: l.clients[i%len(l.clients)], quota: math.MaxUint64,
		value: make([]byte, l.Payload),
	}
	if l.records > 0 {
		w.quota = l.records / workers
		if uint64(i) < l.records%workers {
			w.quota++
		}
	}
	if !l.unpaced {
		w.pace = paceOf(i, int(workers), l.Rate)
	}
	return w
}

// pace is one worker's schedule at a fixed overall rate. Workers are staggered so that they do not all send at
// once. The zero value does not limit the rate.
type pace struct{ first, every time.Duration }

func paceOf(worker, workers int, rate float64) pace {
	if rate <= 0 {
		return pace{}
	}
	every := time.Duration(float64(workers) / rate * float64(time.Second))
	return pace{every * time.Duration(worker) / time.Duration(workers), every}
}

// wait blocks until operation n is due and returns its scheduled time. The caller passes the current time; both
// times are relative to the start of the load. ok is false if the channel is closed first.
func (p pace) wait(ended <-chan struct{}, n uint64, at time.Duration) (due time.Duration, ok bool) {
	if p.every == 0 {
		return at, true
	}
	due = p.first + time.Duration(n)*p.every
	if due <= at {
		return due, true
	}
	timer := time.NewTimer(due - at)
	defer timer.Stop()
	select {
	case <-timer.C:
		return due, true
	case <-ended:
		return due, false
	}
}

// next generates the worker's next record, reusing its value buffer. It also returns the send time, relative to
// the start of the load. At a fixed rate that is the scheduled time, so that latencies include any queueing
// delay.
func (w *worker) next(n uint64) (id ID, rec record.Record, at time.Duration, ok bool) {
	if n >= w.quota || w.ctx.Err() != nil {
		return id, rec, at, false
	}
	if w.gate != nil && w.gate(w.ctx) != nil {
		return id, rec, at, false
	}
	if at, ok = w.pace.wait(w.ctx.Done(), n, time.Since(w.began)); !ok {
		return id, rec, at, false
	}
	if w.Duration > 0 && !w.unpaced && at >= w.Duration+w.outage.overtime(w.index) {
		return id, rec, at, false
	}
	id = w.ledger.Sending(w.index)
	key := w.content.Record(id, w.value)
	if w.Keyless {
		key = nil
	}
	return id, record.Record{Key: key, Value: w.value, Time: w.began.Add(at)}, at, true
}

func (w *worker) topic(n uint64) string { return w.names[w.content.plan.Topic(w.index, n)] }

// unbatched writes records sequentially, one per request.
func (w *worker) unbatched() {
	for n := uint64(0); ; n++ {
		id, rec, at, ok := w.next(n)
		if !ok {
			return
		}
		if _, err := w.client.Produce(w.ctx, w.topic(id.N), rec); err != nil {
			w.ledger.Failed(id, err)
			if isFatal(err) {
				return
			}
			continue
		}
		w.recordAck(at)
	}
}

// recordAck records the acknowledgement of a record that was sent at the given time.
func (w *worker) recordAck(sent time.Duration) {
	w.acked.beat()
	w.outage.acked(w.index, w.began.Add(sent))
	w.times.Add(w.index, time.Since(w.began)-sent)
}

// batched writes through a producer.
func (w *worker) batched() {
	compression, _ := compressionOf(w.Compression) // already validated by Settings.complete
	buffer := max(w.Buffer/w.content.plan.Workers, 1)
	p := w.client.NewProducer(w.topic(0), client.ProducerBatchBytes(w.BatchBytes), client.ProducerLinger(w.Linger),
		client.ProducerMaxInFlight(w.InFlight), client.ProducerMaxBuffered(buffer), client.ProducerCompression(compression))

	// Callbacks run in record order, so a ring buffer is enough for the send times. It is larger than the
	// producer's buffer, so a slot is always free before it is reused.
	ring := make([]time.Duration, ringSize(buffer/w.Payload+2))
	mask := uint64(len(ring) - 1)
	answered := w.ledger.Sent(w.index)
	broken := make(chan struct{})
	done := func(err error) {
		id := ID{w.index, answered}
		answered++
		if err == nil {
			w.recordAck(ring[id.N&mask])
			return
		}
		w.ledger.Failed(id, err)
		if isFatal(err) {
			select {
			case <-broken:
			default:
				close(broken)
			}
		}
	}
	w.sendAll(p, ring, mask, broken, done)
	_ = p.Close(w.ctx) // failures are reported through the callbacks
}

// sendAll sends records until next returns false or the producer fails permanently.
func (w *worker) sendAll(
	p *client.Producer, ring []time.Duration, mask uint64, broken <-chan struct{}, done func(error),
) {
	for n := uint64(0); ; n++ {
		select {
		case <-broken:
			return
		default:
		}
		id, rec, at, ok := w.next(n)
		if !ok {
			return
		}
		ring[id.N&mask] = at
		if err := p.Send(w.ctx, rec, done); err != nil {
			w.ledger.Failed(id, err)
			return
		}
	}
}

// ringSize rounds n up to a power of two.
func ringSize(n int) int { return 1 << bits.Len(uint(n-1)) }

// isFatal reports whether a worker should stop after err.
func isFatal(err error) bool {
	switch status.CodeOf(err) {
	case status.Overloaded, status.DiskFull, status.Timeout, status.LimitReached:
		return false
	}
	return true
}

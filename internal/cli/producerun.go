package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// produceRun streams the records of one produce command to a topic and tracks their outcomes. Its memory use is
// bounded by the producer's buffer plus the few chunks in transit from the reading goroutine.
type produceRun struct {
	producer *client.Producer
	maxValue uint64
	with     *extras
	timeout  time.Duration
	// ids is nil unless the IDs of the records are printed.
	ids *idPrinter
	// throttled returns the time until which a quota delays the producer.
	throttled func() time.Time

	// stop cancels sending. It is called on the first error that would also affect later records.
	stop context.CancelCauseFunc

	mu sync.Mutex
	result
}

// result counts the outcomes of the records.
type result struct {
	sent  uint64
	acked uint64
	bytes uint64
	// last is the input line of the last record sent. stoppedEarly is set if sending stopped before the end of
	// the input.
	last         uint64
	stoppedEarly bool
	// failures holds the first few runs of records that were rejected or have an unknown outcome. failed counts
	// all such records.
	failures []failure
	failed   uint64
}

// unacked returns the number of records that were sent but not acknowledged.
func (r *result) unacked() uint64 { return r.sent - r.acked }

// failure is a run of records that were not acknowledged for one reason.
type failure struct {
	first, last uint64 // input line numbers
	records     uint64
	reason      string
	err         error
}

// maxFailures is the maximum number of failure runs that are reported individually.
const maxFailures = 10

func newProduceRun(
	c *client.Client, topic client.Topic, with *extras, timeout time.Duration,
) *produceRun {
	p := &produceRun{
		producer: c.NewProducer(topic.Name), maxValue: record.MaxValueBound,
		with: with, timeout: timeout, throttled: c.ThrottledUntil,
	}
	// Check value sizes locally, because one oversized value would make the broker reject its whole batch.
	if n, err := catalog.ParseSize(topic.Settings["max-value-bytes"]); err == nil {
		p.maxValue = n
	}
	return p
}

// run sends all records of the input and waits for their acknowledgements. An input error, a broker error or
// the cancellation of ctx stops the sending. run still waits for the records already sent, as long as responses
// keep arriving. tick is called after each chunk.
func (p *produceRun) run(ctx context.Context, in *input, tick func()) error {
	// Detach from ctx, so that buffered records are still flushed after a signal.
	waiting, giveUp := context.WithCancelCause(context.WithoutCancel(ctx))
	defer giveUp(nil)
	sending, stop := context.WithCancelCause(waiting)
	defer stop(nil)
	p.stop = stop
	unwatch := p.startWatchdog(giveUp)
	defer unwatch()

	err := p.sendAll(ctx, sending, in, tick)
	if e := p.producer.Close(waiting); err == nil && p.snapshot().failed == 0 {
		err = e
	}
	// Prefer the cause of a cancellation to the errors that resulted from it.
	for _, over := range []context.Context{waiting, sending} {
		if cause := context.Cause(over); cause != nil {
			return cause
		}
	}
	return err
}

// sendAll sends records until the input ends or fails, or until ctx or sending is canceled.
func (p *produceRun) sendAll(ctx, sending context.Context, in *input, tick func()) error {
	chunks := readChunks(ctx, in)
	for {
		select {
		case c, ok := <-chunks:
			if !ok {
				return nil
			}
			for _, it := range c.items {
				if err := p.send(sending, it); err != nil {
					p.markStoppedEarly()
					return err
				}
			}
			tick()
			if c.err != nil {
				return c.err
			}
		case <-sending.Done():
			p.markStoppedEarly()
			return nil
		case <-ctx.Done():
			p.markStoppedEarly()
			return status.New(status.Canceled, "stopped by a signal before the end of the input")
		}
	}
}

// markStoppedEarly records that part of the input was not sent.
func (p *produceRun) markStoppedEarly() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stoppedEarly = true
}

// send passes one record to the producer. An error specific to the record is counted as its outcome. Any other
// error is returned, and the record does not count as sent.
func (p *produceRun) send(ctx context.Context, it item) error {
	p.with.add(&it)
	rec := it.rec
	size := recordSize(&rec)
	var err error
	switch {
	case uint64(len(rec.Value)) > p.maxValue:
		err = status.New(status.RecordTooLarge, "the value is %d bytes, which exceeds the topic's limit of %d", len(rec.Value), p.maxValue)
	case p.ids != nil:
		done := func(res client.ProduceResult, err error) {
			if err == nil {
				p.ids.print(it.line, res)
			}
			p.recordOutcome(it.line, size, err)
		}
		if p.ids.flagsDuplicates {
			err = p.producer.SendWithResult(ctx, rec, done)
		} else {
			err = p.producer.SendWithID(ctx, rec, func(id string, err error) { done(client.ProduceResult{ID: id}, err) })
		}
	default:
		err = p.producer.Send(ctx, rec, func(err error) { p.recordOutcome(it.line, size, err) })
	}
	if err != nil && !isRecordError(err) {
		return err
	}
	p.mu.Lock()
	p.sent++
	p.last = it.line
	p.mu.Unlock()
	if err != nil {
		p.recordOutcome(it.line, size, err)
	}
	return nil
}

// recordSize returns the total size of the record's key, value and headers.
func recordSize(rec *record.Record) uint64 {
	size := len(rec.Key) + len(rec.Value)
	for _, h := range rec.Headers {
		size += len(h.Key) + len(h.Value)
	}
	return uint64(size)
}

// recordOutcome counts the outcome of one record.
func (p *produceRun) recordOutcome(line, size uint64, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		p.acked++
		p.bytes += size
		return
	}
	if !isRecordError(err) {
		p.stop(err)
	}
	p.failed++
	reason := err.Error()
	if n := len(p.failures); n > 0 && p.failures[n-1].reason == reason {
		p.failures[n-1].last = line
		p.failures[n-1].records++
	} else if n < maxFailures {
		p.failures = append(p.failures, failure{line, line, 1, reason, err})
	}
}

// isRecordError reports whether err is specific to one record, so that later records may still succeed.
func isRecordError(err error) bool {
	switch status.CodeOf(err) {
	case status.RecordTooLarge, status.InvalidArgument:
		return true
	}
	return false
}

// startWatchdog starts a goroutine that calls cancel if records are in flight and none completes within
// --timeout. Time spent throttled by a quota does not count. The returned function stops the goroutine.
func (p *produceRun) startWatchdog(cancel context.CancelCauseFunc) (stop func()) {
	done := make(chan struct{})
	var watching sync.WaitGroup
	watching.Go(func() {
		ticks := time.NewTicker(max(p.timeout/8, time.Millisecond))
		defer ticks.Stop()
		before, since := uint64(0), time.Now()
		for {
			select {
			case <-done:
				return
			case <-ticks.C:
			}
			now := p.snapshot()
			if settled := now.acked + now.failed; settled != before || settled >= now.sent {
				before, since = settled, time.Now()
			} else if min(time.Since(since), time.Since(p.throttled())) >= p.timeout {
				cancel(status.New(status.Timeout, "no record was acknowledged for %s", p.timeout))
				return
			}
		}
	})
	return func() {
		close(done)
		watching.Wait()
	}
}

// snapshot returns the current counts.
func (p *produceRun) snapshot() result {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.result
}

// reportFailures prints the unacknowledged records to w and returns the command's final error. err is the error
// returned by run.
func (p *produceRun) reportFailures(w io.Writer, err error) error {
	r := p.snapshot()
	if r.sent > 1 {
		r.printFailures(w)
	}
	if err == nil && r.failed > 0 {
		err = r.failures[0].err
	}
	if err == nil || status.CodeOf(err) == status.UsageError {
		return err
	}
	var coded *status.Error
	if r.unacked() > 0 && errors.As(withCode(err), &coded) {
		were := "were"
		if r.sent == 1 {
			were = "was"
		}
		err = status.New(coded.Code, "%d of %s %s not acknowledged: %s", r.unacked(), plural(r.sent, "record"), were, coded.Message)
	}
	return failed(err)
}

// printFailures prints which input lines were not acknowledged and why, and the last line sent if sending
// stopped early.
func (r *result) printFailures(w io.Writer) {
	more := r.failed
	for _, f := range r.failures {
		lines := fmt.Sprintf("line %d was", f.first)
		if f.records > 1 {
			lines = fmt.Sprintf("lines %d to %d were", f.first, f.last)
		}
		fmt.Fprintf(w, "quire: %s not acknowledged: %s\n", lines, oneLine(f.reason))
		more -= f.records
	}
	if more > 0 {
		fmt.Fprintf(w, "quire: and %s\n", plural(more, "more record"))
	}
	if r.stoppedEarly {
		fmt.Fprintf(w, "quire: nothing after line %d was sent\n", r.last)
	}
}

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// production streams records to a topic. Its memory is bounded: by the
// producer's buffer, and by the few chunks between reading and sending.
type production struct {
	producer *client.Producer
	maxValue uint64
	with     *extras
	patience time.Duration
	// throttled is until when a quota makes the producer wait.
	throttled func() time.Time

	// stop ends the sending at the first failure that further records would share.
	stop context.CancelCauseFunc

	mu sync.Mutex
	result
}

// result counts what became of the records.
type result struct {
	sent  uint64
	acked uint64
	bytes uint64
	// last is the line of the newest record that was sent; cut says that the
	// sending ended before the input did.
	last uint64
	cut  bool
	// failures are the first few reasons for which records were refused or
	// have an unknown outcome; failed counts all such records.
	failures []failure
	failed   uint64
}

// lost counts the records that were sent and not acknowledged.
func (r *result) lost() uint64 { return r.sent - r.acked }

// failure is a run of records that were not acknowledged for one reason.
type failure struct {
	first, last uint64 // their lines
	records     uint64
	reason      string
	err         error
}

// maxFailures is how many runs are named one by one.
const maxFailures = 10

func newProduction(
	c *client.Client, topic client.Topic, with *extras, patience time.Duration,
) *production {
	p := &production{
		producer: c.NewProducer(topic.Name), maxValue: record.MaxValueBound,
		with: with, patience: patience, throttled: c.ThrottledUntil,
	}
	// One value that the broker refuses would take its whole batch with it.
	if n, err := catalog.ParseSize(topic.Settings["max-value-bytes"]); err == nil {
		p.maxValue = n
	}
	return p
}

// run sends all of in and waits for the answers. An error of in, of ctx or
// of the broker ends the sending; the answers to what was sent are waited for
// all the same, as long as any come.
func (p *production) run(ctx context.Context, in *input, tick func()) error {
	// The farewell must outlive ctx: what was read is flushed after a signal.
	waiting, giveUp := context.WithCancelCause(context.WithoutCancel(ctx))
	defer giveUp(nil)
	sending, stop := context.WithCancelCause(waiting)
	defer stop(nil)
	p.stop = stop
	unwatch := p.watch(giveUp)
	defer unwatch()

	err := p.sendAll(ctx, sending, in, tick)
	if e := p.producer.Close(waiting); err == nil && p.snapshot().failed == 0 {
		err = e
	}
	// What is given up fails as well, and says less than why it was.
	for _, over := range []context.Context{waiting, sending} {
		if cause := context.Cause(over); cause != nil {
			return cause
		}
	}
	return err
}

// sendAll sends the records of in until it ends or fails, or ctx or sending does.
func (p *production) sendAll(ctx, sending context.Context, in *input, tick func()) error {
	chunks := read(ctx, in)
	for {
		select {
		case c, ok := <-chunks:
			if !ok {
				return nil
			}
			for _, it := range c.items {
				if err := p.send(sending, it); err != nil {
					p.cutShort()
					return err
				}
			}
			tick()
			if c.err != nil {
				return c.err
			}
		case <-sending.Done():
			p.cutShort()
			return nil
		case <-ctx.Done():
			p.cutShort()
			return status.New(status.Canceled, "stopped by a signal before the end of the input")
		}
	}
}

// cutShort notes that there is more input than was sent.
func (p *production) cutShort() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cut = true
}

// send hands one record to the producer. Only an error that the next records
// would share is returned; then this one was not sent either.
func (p *production) send(ctx context.Context, it item) error {
	p.with.add(&it)
	rec := it.rec
	size := weigh(&rec)
	var err error
	if uint64(len(rec.Value)) > p.maxValue {
		err = status.New(status.RecordTooLarge, "the value has %d bytes, the topic takes %d", len(rec.Value), p.maxValue)
	} else {
		err = p.producer.Send(ctx, rec, func(err error) { p.settle(it.line, size, err) })
	}
	if err != nil && !ofOneRecord(err) {
		return err
	}
	p.mu.Lock()
	p.sent++
	p.last = it.line
	p.mu.Unlock()
	if err != nil {
		p.settle(it.line, size, err)
	}
	return nil
}

// weigh counts the bytes in key, value and headers.
func weigh(rec *record.Record) uint64 {
	size := len(rec.Key) + len(rec.Value)
	for _, h := range rec.Headers {
		size += len(h.Key) + len(h.Value)
	}
	return uint64(size)
}

// settle notes the outcome of one record.
func (p *production) settle(line, size uint64, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		p.acked++
		p.bytes += size
		return
	}
	if !ofOneRecord(err) {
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

// ofOneRecord says that err is about the record itself, so that others may
// well be taken.
func ofOneRecord(err error) bool {
	switch status.CodeOf(err) {
	case status.RecordTooLarge, status.InvalidArgument:
		return true
	}
	return false
}

// watch gives up when answers are outstanding and none comes for the time
// that --timeout allows. It returns what ends the watch.
func (p *production) watch(giveUp context.CancelCauseFunc) (stop func()) {
	done := make(chan struct{})
	var watching sync.WaitGroup
	watching.Go(func() {
		ticks := time.NewTicker(max(p.patience/8, time.Millisecond))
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
			} else if min(time.Since(since), time.Since(p.throttled())) >= p.patience {
				giveUp(status.New(status.Timeout, "no record was acknowledged for %s", p.patience))
				return
			}
		}
	})
	return func() {
		close(done)
		watching.Wait()
	}
}

// snapshot is what is known now.
func (p *production) snapshot() result {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.result
}

// verdict names on w what was not acknowledged, and returns the error that the
// command ends with; err is what ended the sending.
func (p *production) verdict(w io.Writer, err error) error {
	r := p.snapshot()
	if r.sent > 1 {
		r.nameFailures(w)
	}
	if err == nil && r.failed > 0 {
		err = r.failures[0].err
	}
	if err == nil || status.CodeOf(err) == status.UsageError {
		return err
	}
	var coded *status.Error
	if r.lost() > 0 && errors.As(ours(err), &coded) {
		err = status.New(coded.Code, "%d of %d records were not acknowledged: %s", r.lost(), r.sent, coded.Message)
	}
	return failed(err)
}

// nameFailures says which lines were not acknowledged, and why, and where the sending
// ended if more was to come.
func (r *result) nameFailures(w io.Writer) {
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
		fmt.Fprintf(w, "quire: and %d more records\n", more)
	}
	if r.cut {
		fmt.Fprintf(w, "quire: nothing after line %d was sent\n", r.last)
	}
}

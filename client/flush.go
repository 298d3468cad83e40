package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quirelog/quire/status"
)

// ProduceError is what [Producer.Flush] and [Producer.Close] return when
// records were not written. errors.As finds the [*status.Error] of the first.
type ProduceError struct {
	// Failed is how many records failed since the last Flush, counting those
	// whose outcome is unknown.
	Failed uint64
	// First is why the first of them failed.
	First error
}

func (e *ProduceError) Error() string {
	if e.Failed == 1 {
		return "1 record was not acknowledged: " + e.First.Error()
	}
	return fmt.Sprintf("%d records were not acknowledged; the first: %v", e.Failed, e.First)
}

// Unwrap gives the error of the first record that failed.
func (e *ProduceError) Unwrap() error { return e.First }

// Flush sends what is gathered without waiting for more, and returns when
// every record that was sent before the call is answered and its callback has
// run. It gives a [*ProduceError] if records failed since the last Flush. When
// ctx ends first the records stay on their way.
//
// It waits through an outage as long as ctx allows: with [context.Background] until there is a broker again.
func (p *Producer) Flush(ctx context.Context) error { return p.flush(ctx, 0) }

// errIdle says that nothing was completed for too long.
var errIdle = errors.New("idle")

// flush is Flush. If idle is not 0, it ends with errIdle when nothing was completed for so long, but for a
// line that is slow or a quota.
func (p *Producer) flush(ctx context.Context, idle time.Duration) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err != nil {
		return p.err
	}
	target := p.accepted
	p.flushTo = max(p.flushTo, target)
	signal(p.wake)
	for p.completed < target {
		moved := p.whenMoved()
		p.mu.Unlock()
		over := false
		timer := deadlineIn(idle)
		select {
		case <-moved:
		case <-ctx.Done():
		case <-timer.c:
			cn := p.c.link.present()
			over = (cn == nil || !cn.out.sending()) && time.Since(p.c.ThrottledUntil()) >= idle
		}
		timer.stop()
		p.mu.Lock()
		if over && p.completed < target {
			return errIdle
		}
		if ctx.Err() != nil && p.completed < target {
			return contextError(ctx, fmt.Sprintf("waiting for %d records to be written", target-p.completed))
		}
	}
	return p.takeFailure()
}

// takeFailure gives what failed since it was last called. The caller holds the
// lock.
func (p *Producer) takeFailure() error {
	if p.failed == 0 {
		return nil
	}
	err := &ProduceError{Failed: p.failed, First: p.first}
	p.failed, p.first = 0, nil
	return err
}

// Close takes no more records, flushes like [Producer.Flush], and returns when
// the producer's goroutines have ended. When ctx ends first, what is left is
// given up: callbacks are told that batches not yet sent were not written, and
// of others that it is unknown. If ctx has ended before the call, as that of a program has
// after Ctrl-C, what is left has 5 s.
//
// If ctx has no deadline, what is left is given up as well when no record was answered for 15 s, so that a
// program ends also without a broker; with [WithReconnectTimeout] that time holds for an outage. The error is a
// [*ProduceError]: [status.Unavailable] of records that were not written, [status.Unknown] of those that may
// have been. To wait longer, call Flush before, or give ctx a deadline. Closing again waits and returns nil.
func (p *Producer) Close(ctx context.Context) error {
	p.mu.Lock()
	if p.closing || p.err != nil {
		p.mu.Unlock()
		<-p.done
		return nil
	}
	p.closing = true
	p.wakeWaiters()
	p.mu.Unlock()

	during := ctx
	if ctx.Err() != nil {
		late, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTime)
		defer cancel()
		during = late
	}
	var idle time.Duration
	if _, bounded := during.Deadline(); !bounded && p.c.cfg.reconnectTimeout.lasting == 0 {
		idle = p.c.cfg.reconnectTimeout.call
	}
	err := p.flush(during, idle)
	var cause error
	switch {
	case err == errIdle:
		cause, err = p.unserved(idle), nil // its records say so
	case during.Err() == nil:
		p.farewell(during)
	case during != ctx && err != nil:
		err = contextError(ctx, "closing a producer") // that it had more time is no matter of the caller's
	}
	p.cancel(cause)
	<-p.done
	p.mu.Lock()
	defer p.mu.Unlock()
	if lost := p.takeFailure(); lost != nil {
		return errors.Join(err, lost)
	}
	return err
}

// unserved is why a producer that is closed waits no longer.
func (p *Producer) unserved(idle time.Duration) error {
	why := p.c.link.trouble()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, k := range p.pending {
		if why == nil {
			why = k.refusal
		}
	}
	if why == nil {
		why = errors.New("the broker does not answer")
	}
	return &status.Error{
		Code:    status.Unavailable,
		Message: fmt.Sprintf("the producer was closed, and no record was answered for %v: %v", idle, why),
		Err:     ErrClosed,
	}
}

// lost is the error of a record that was never sent because its producer was
// closed.
func (p *Producer) lost() error {
	if p.c.ctx.Err() != nil {
		return closedError("client")
	}
	if cause := context.Cause(p.ctx); cause != nil && cause != context.Canceled {
		return cause
	}
	return &status.Error{
		Code:    status.Canceled,
		Message: "the producer was closed before the record was sent",
		Err:     ErrClosed,
	}
}

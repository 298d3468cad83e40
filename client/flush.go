package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quirelog/quire/status"
)

// ProduceError is returned by [Producer.Flush] and [Producer.Close] when records were not acknowledged. It
// wraps the [*status.Error] of the first failed record.
type ProduceError struct {
	// Failed is the number of records that failed since the last Flush, including those with an unknown
	// outcome.
	Failed uint64
	// First is the error of the first failed record.
	First error
}

func (e *ProduceError) Error() string {
	if e.Failed == 1 {
		return "1 record was not acknowledged: " + e.First.Error()
	}
	return fmt.Sprintf("%d records were not acknowledged; first error: %v", e.Failed, e.First)
}

// Unwrap returns the error of the first failed record.
func (e *ProduceError) Unwrap() error { return e.First }

// Flush sends buffered records immediately and waits until every record passed to Send before the call has
// completed and its callback has run. It returns a [*ProduceError] if any record failed since the last Flush.
// If ctx is done first, Flush returns an error and the producer keeps sending the records.
//
// Flush waits through an outage for as long as ctx allows. With [context.Background], it waits until a broker
// is available again.
func (p *Producer) Flush(ctx context.Context) error { return p.flush(ctx, 0) }

// errIdle indicates that a flush made no progress for too long.
var errIdle = errors.New("idle")

// flush implements Flush. If idle is non-zero, it returns errIdle when no record completes for that long,
// unless the connection is still sending or a quota is throttling the client.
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
		moved := p.progressChan()
		p.mu.Unlock()
		over := false
		timer := deadlineIn(idle)
		select {
		case <-moved:
		case <-ctx.Done():
		case <-timer.c:
			over = !p.sending() && time.Since(p.c.ThrottledUntil()) >= idle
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

// sending reports whether one of the producer's connections is still writing to its socket.
func (p *Producer) sending() bool {
	p.mu.Lock()
	conns := slices.Clone(p.conns)
	p.mu.Unlock()
	return slices.ContainsFunc(conns, func(cn *conn) bool { return !cn.broken() && cn.out.sending() })
}

// takeFailure returns and clears the failures recorded since the last call. The caller must hold p.mu.
func (p *Producer) takeFailure() error {
	if p.failed == 0 {
		return nil
	}
	err := &ProduceError{Failed: p.failed, First: p.first}
	p.failed, p.first = 0, nil
	return err
}

// Close stops accepting records, flushes like [Producer.Flush], and waits for the producer's goroutines to
// exit. If ctx is done first, the remaining records fail: unsent ones as not written, and sent ones with an
// unknown outcome. If ctx is already done when Close is called, for example after Ctrl-C, Close flushes for up
// to 5 seconds.
//
// If ctx has no deadline, Close also stops after 15 seconds without progress, so that a program can exit while
// no broker is available. With [WithReconnectTimeout], that timeout applies to an outage instead. Close then
// returns a [*ProduceError] that wraps [status.Unavailable] for records that were not written, or
// [status.Unknown] for records that may have been. To wait longer, call Flush first or give ctx a deadline.
//
// Further calls wait for the producer to stop and return nil.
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
		late, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
		defer cancel()
		during = late
	}
	var idle time.Duration
	if _, bounded := during.Deadline(); !bounded && p.c.cfg.reconnectTimeout.longRunning == 0 {
		idle = p.c.cfg.reconnectTimeout.call
	}
	err := p.flush(during, idle)
	var cause error
	switch {
	case err == errIdle:
		cause, err = p.idleError(idle), nil // reported through the failed records
	case during.Err() == nil:
		p.releaseSession(during)
	case during != ctx && err != nil:
		err = contextError(ctx, "closing a producer") // report the caller's context, not the grace period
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

// idleError returns the error for records that Close abandons after the idle timeout.
func (p *Producer) idleError(idle time.Duration) error {
	why := p.c.link.lastError()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, k := range p.pending {
		if why == nil {
			why = k.rejection
		}
	}
	if why == nil {
		why = errors.New("broker is not responding")
	}
	return &status.Error{
		Code:    status.Unavailable,
		Message: fmt.Sprintf("producer closed after waiting %v for an acknowledgement: %v", idle, why),
		Err:     ErrClosed,
	}
}

// unsentError returns the error for a record that was never sent because the producer or client was closed.
func (p *Producer) unsentError() error {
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

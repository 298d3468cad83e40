package client

import (
	"cmp"
	"context"
	"errors"
	"os"
	"time"
)

// Inline reads. When a connection carries one call at a time, the reader goroutine lends a read token to the
// callers, and each caller reads its own response. This avoids a goroutine switch, which is a quarter of the
// cost of a small call.
//
// Only the holder of the token may read. The reader goroutine takes it back when requests overlap, when a
// caller cannot finish with one complete frame, or when calls stop.

const (
	// lendAfter is the number of consecutive non-overlapping calls after which callers start reading their own
	// responses.
	lendAfter = 64
	// lendFor is how long the reader goroutine leaves reading to the callers after the last call. It limits the
	// time for which an idle connection goes unread.
	lendFor = 100 * time.Millisecond
)

// countLone updates the count of consecutive non-overlapping calls for a new request. If the request ends the
// streak, the reader goroutine is told to resume reading. The caller must hold cn.mu.
func (cn *conn) countLone(h handler) {
	if r, call := h.(*reply); call && len(cn.waiting) == 0 {
		cn.lone++
		r.lent = cn.lent
		return
	}
	if cn.lone >= lendAfter {
		signal(cn.recall)
	}
	cn.lone = 0
}

// lend pauses the reader goroutine and lets callers read their own responses, if the connection has been
// carrying one call at a time. It blocks until the reader goroutine is needed again, and returns any read error
// that a caller encountered.
func (cn *conn) lend() error {
	if cn.reader.Buffered() > 0 {
		return nil
	}
	cn.mu.Lock()
	calls, idle := cn.lone, len(cn.waiting) == 0
	cn.mu.Unlock()
	if calls < lendAfter || !idle || cn.nc.SetReadDeadline(time.Time{}) != nil {
		return nil
	}
	cn.lent <- nil
	ticks := time.NewTicker(lendFor / 2)
	defer ticks.Stop()
	for busy := true; busy; {
		select {
		case <-ticks.C:
			cn.mu.Lock()
			busy, calls = cn.lone > calls, cn.lone
			cn.mu.Unlock()
		case <-cn.recall:
			busy = false
		case <-cn.ended:
			busy = false
		}
	}
	err := <-cn.lent
	return cmp.Or(err, cn.interrupter.stop(cn.nc))
}

// await waits for the response r. If no other goroutine is reading the connection, the caller reads the
// response itself. await consumes r.done and returns true, or returns false if ctx is done first.
func (cn *conn) await(ctx context.Context, r *reply) bool {
	lent := r.lent
	select {
	case err := <-lent: // fast path: cheaper than the full select below
		cn.readFor(ctx, r, err)
		lent = nil
	default:
	}
	for ; !r.ended(); lent = nil {
		select {
		case <-r.done:
			return true
		case <-ctx.Done():
			return false
		case err := <-lent:
			cn.readFor(ctx, r, err)
		}
	}
	<-r.done
	return true
}

// readFor reads the response r on the caller's goroutine. The caller must have received the right to read from
// the lent channel, and err is the value that it received. readFor gives that right back when it is done.
func (cn *conn) readFor(ctx context.Context, r *reply, err error) {
	if err == nil && !r.ended() {
		err = cn.readOne(ctx)
	}
	if err != nil || !r.ended() || cn.reader.Buffered() > 0 {
		signal(cn.recall)
	}
	cn.lent <- err
}

// readOne dispatches the next frame if it arrives in one piece before ctx is done.
func (cn *conn) readOne(ctx context.Context) error {
	if err := cn.interrupter.watch(ctx, cn.nc); err != nil {
		return err
	}
	err := cn.reader.Wait()
	if errors.Is(err, os.ErrDeadlineExceeded) && ctx.Err() != nil {
		return nil
	}
	if _, whole := cn.reader.Peek(); err != nil || !whole {
		return err
	}
	return cn.readFrame()
}

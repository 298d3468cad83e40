package client

import (
	"cmp"
	"context"
	"errors"
	"os"
	"time"
)

// On a connection that has one call at a time, the reader lends its job to the callers. Each reads its own answer then, which
// saves the change of goroutine: a quarter of a small call.

const (
	// lendAfter is how many such calls in a row there have been before that.
	lendAfter = 64
	// lendFor is how long nobody reads a connection, at most, after the last call.
	lendFor = 100 * time.Millisecond
)

// countLone notes a request that is about to be made. The caller has the lock.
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

// lend has callers read, if it is time for that, and returns when the reader is needed again. The error is one that a caller met.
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

// await says whether a call has its answer before ctx ends, and takes its token.
func (cn *conn) await(ctx context.Context, r *reply) bool {
	lent := r.lent
	select {
	case err := <-lent: // the usual case costs less by itself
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

// readFor reads the answer of a caller who has the token err, and gives that back.
func (cn *conn) readFor(ctx context.Context, r *reply, err error) {
	if err == nil && !r.ended() {
		err = cn.readOne(ctx)
	}
	if err != nil || !r.ended() || cn.reader.Buffered() > 0 {
		signal(cn.recall)
	}
	cn.lent <- err
}

// readOne hands out the next frame, if that comes in one piece and before ctx ends.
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

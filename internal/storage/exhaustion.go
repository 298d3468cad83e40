package storage

import (
	"errors"
	"fmt"
	"time"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/internal/base/syserr"
	"github.com/quirelog/quire/status"
)

// isTransient reports whether err is a shortage of space, descriptors or memory, or errBusy, which can all end at any
// time. The operation is rejected or retried and the store keeps running. A failed sync is never transient (D5).
func isTransient(err error) bool {
	return (syserr.IsNoSpace(err) || syserr.IsExhausted(err) || errors.Is(err, errBusy)) && !isSyncError(err)
}

var errBusy = errors.New("another program may have the file open")

// asBusyError wraps an error from replacing a file with errBusy, if that can be its cause.
func asBusyError(err error) error {
	if syserr.IsBusy(err) {
		return fmt.Errorf("%w: %w", errBusy, err)
	}
	return err
}

var errNoSpace = errors.New("not enough free disk space")

// rejectionError returns the error for an operation on segment g that had no effect because a resource ran out.
// For the catalog's log (see Meta.Critical) the code is always disk_full, which the control plane recognizes as
// a definite rejection.
func (g *Segment) rejectionError(what string, cause error) error {
	if syserr.IsExhausted(cause) && !g.meta.Critical {
		return status.New(status.LimitReached, "%s segment %v: the process is out of file descriptors or memory: %w", what, g.meta.ID, cause)
	}
	return status.New(status.DiskFull, "%s segment %v: %w", what, g.meta.ID, cause)
}

// retryOverwrite is like Store.retryOnExhaustion, for writes that overwrite existing blocks. A copy-on-write
// file system needs free space even for those, so on a full disk it frees the store's reserved space and
// retries.
func (w *writer) retryOverwrite(f func() error) error {
	err := w.s.retryOnExhaustion(f)
	if syserr.IsNoSpace(err) && !isSyncError(err) && w.borrowBallast() {
		err = w.s.retryOnExhaustion(f)
	}
	return err
}

// borrowBallast frees the store's emergency reserve of disk space so that the current group commit can use it,
// until returnBallast is called. It reports whether there was a reserve to free.
func (w *writer) borrowBallast() bool {
	if !w.s.ballast.lend() {
		return false
	}
	w.borrowed = true
	return true
}

// borrowReserve frees the reserve file for the current group commit, and reports whether it had any space.
func (w *writer) borrowReserve() bool {
	if w.borrowedReserve || !w.s.reserve.lend() {
		return false
	}
	w.borrowedReserve = true
	return true
}

// returnBallast restores the store's emergency reserve of disk space, as far as free space allows, if the
// current group commit freed it.
func (w *writer) returnBallast() {
	if w.borrowed {
		w.s.logReserveError(w.s.ballast.reclaim())
	}
	if w.borrowedReserve {
		w.s.logReserveError(w.s.reserve.reclaim())
	}
	w.borrowed, w.borrowedReserve = false, false
}

func (s *Store) logReserveError(err error) {
	if err != nil {
		s.cfg.Log.Warn("cannot reserve disk space", "err", err)
	}
}

// retryOnExhaustion calls f, retrying with backoff while it fails for lack of memory or descriptors, until the
// store closes. It is for idempotent operations that cannot be rejected.
func (s *Store) retryOnExhaustion(f func() error) error {
	retry := backoff.Policy{Min: time.Millisecond, Max: spaceInterval}
	for pause := retry.Min; ; pause = retry.Next(pause) {
		err := f()
		if !syserr.IsExhausted(err) || isSyncError(err) {
			return err
		}
		s.cfg.Observer.Limit("memory")
		t := time.NewTimer(pause)
		select {
		case <-t.C:
		case <-s.closeRequested:
			t.Stop()
			return err
		}
	}
}

package client

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// GroupRecord is a record delivered by [Group.Process].
type GroupRecord struct {
	record.Record
	// ID identifies the record. It is the same for every delivery. See [Member.RecordID].
	ID string
	// Tx collects effects that are committed together with the record. All records of a batch share it, so it also
	// holds the effects of the earlier records. It must not be used after the handler has returned.
	Tx *Tx `json:"-"`
}

// OnGap makes [Group.Process] call f and continue when the group has missed records, instead of returning a
// [*GapError]. It has no effect on [Member.Poll].
func OnGap(f func(Gap)) MemberOption {
	return func(cfg *memberConfig) {
		if cfg.onGap = nil; f != nil {
			cfg.onGap = &f
		}
	}
}

// OnFailure makes [Group.Process] call f when its handler fails, panics or times out, instead of returning the error. The
// record's effects have been discarded by then. If f returns nil, the record is skipped, and effects that f has added to
// rec.Tx, such as an append to a topic of dead letters, commit with it. If f returns an error, Process returns that.
func OnFailure(f func(ctx context.Context, rec GroupRecord, err error) error) MemberOption {
	return func(cfg *memberConfig) {
		if cfg.onFailure = nil; f != nil {
			cfg.onFailure = &f
		}
	}
}

// MemberTimeout limits how long [Group.Process] lets its handler work on one record. It is like [ProcessTimeout]: the
// record then fails with [ErrHandlerTimeout]. The default, 0, means no limit.
func MemberTimeout(d time.Duration) MemberOption {
	return func(cfg *memberConfig) { cfg.worker.timeout = d }
}

// MemberShutdownTimeout limits how long [Group.Process] waits for the running handler once its context is done. It then
// cancels the handler's context, commits the earlier records, and returns within three more seconds. The default, 0,
// means no limit.
func MemberShutdownTimeout(d time.Duration) MemberOption {
	return func(cfg *memberConfig) { cfg.worker.shutdownTimeout = d }
}

// MemberOnWait is like [ProcessOnWait], for [Group.Process].
func MemberOnWait(f func(error)) MemberOption {
	return func(cfg *memberConfig) { cfg.worker.setOnWait(f) }
}

// MemberLogger is like [ProcessLogger], for [Group.Process].
func MemberLogger(logger *slog.Logger) MemberOption {
	return func(cfg *memberConfig) { cfg.worker.logger = logger }
}

// Process joins the group and calls handle for each record assigned to this member, until ctx is done. It handles
// one record at a time, in order for each key. For parallelism, call Process from several goroutines or programs:
// each call is a member with its own share of the keys.
//
// A record is committed only after handle has returned nil for it. If handle returns an error, Process commits the
// earlier records, leaves the group and returns that error. The group then delivers the failed record again. Use
// [OnFailure] to continue instead. A panic or [runtime.Goexit] in handle counts as an error, whose text has the
// panic's value and source line. Every failure is logged; see [MemberLogger].
//
// After a failure that is not the record's fault, such as a quota, a full disk or an outage, Process pauses and repeats
// the step that failed: the commit, or the call of handle. See [ErrRetryLater].
//
// Delivery is at least once. Process commits after each batch, which takes about a second at most unless a single
// record takes longer. Records handled since then are redelivered if the program crashes or the member is fenced.
// Effects that handle adds to [GroupRecord.Tx] are applied exactly once: they commit with the record, and are
// discarded if handle returns an error. For other effects, use [GroupRecord.ID] to detect redeliveries. A batch ends
// early when its transaction is full, and a record whose effects have a condition is committed alone; handle may then
// be called again for that record. If the broker rejects a transaction, Process returns the error.
//
// The session stays alive however long handle takes. The handler's context is canceled by [MemberTimeout] and
// [MemberShutdownTimeout], and if the client is closed or the membership is lost, in which case another member may
// have the record. After a lost membership, Process ignores the handler's error, calls [OnFenced] and rejoins.
//
// Process waits through outages. When ctx is done, it waits for the running handler, commits the handled records,
// leaves the group and returns nil, or an error if that commit fails. It also returns an error if the group or
// topic is deleted. If records are missing and [OnGap] is not set, it commits the position after the gap and
// returns a [*GapError].
func (g *Group) Process(
	ctx context.Context, handle func(context.Context, GroupRecord) error, opts ...MemberOption,
) (err error) {
	var cfg memberConfig
	for _, o := range opts {
		o(&cfg)
	}
	w, err := newWorker(ctx, cfg.worker, 1, "topic", g.topic, "group", g.name)
	if err != nil {
		return err
	}
	defer w.close()
	opts = append(slices.Clip(opts), func(cfg *memberConfig) { cfg.blocking = true })
	m, err := g.Join(withLongRunning(ctx, 0), opts...)
	for pauseToRetry(ctx, err) {
		m, err = g.Join(withLongRunning(ctx, 0), opts...)
	}
	if err != nil {
		return unlessDone(ctx, err)
	}
	m.worker = w
	defer func() {
		// Report an error from Close only if it left processed records uncommitted.
		if closeErr := m.Close(); closeErr != nil && m.done != m.committed {
			err = errors.Join(err, closeErr)
		}
	}()
	return m.process(ctx, handle)
}

// pauseToRetry reports whether a processing loop should continue after err, and backs off if so. StoreFailed is
// retried because that broker will be restarted. A join fails with MemberFenced if an outage outlasts the new
// session, and the next join starts another.
func pauseToRetry(ctx context.Context, err error) bool {
	code := status.CodeOf(err)
	transient := status.Lookup(code).Retryable || code == status.StoreFailed || code == status.MemberFenced
	if err == nil || ctx.Err() != nil || errors.Is(err, ErrClosed) || !transient {
		return false
	}
	tasks.Pause(ctx, firstBackoff)
	return true
}

// unlessDone returns err, or nil if ctx is done, since that is how a processing loop is stopped.
func unlessDone(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// process polls and handles records until ctx is done or an error is final. Each poll commits the previous batch.
func (m *Member) process(ctx context.Context, handle func(context.Context, GroupRecord) error) error {
	for ctx.Err() == nil {
		recs, err := m.Poll(ctx)
		gap, isGap := errors.AsType[*GapError](err)
		switch {
		case isGap && m.cfg.onGap != nil:
			(*m.cfg.onGap)(gap.Gap)
		case isGap:
			if commitErr := m.Commit(ctx); commitErr != nil {
				return errors.Join(err, commitErr)
			}
			return err
		case pauseToRetry(ctx, err):
		case err != nil:
			return unlessDone(ctx, err)
		default:
			handled, err := m.handleBatchGuarded(ctx, recs, handle)
			if markErr := m.markProcessed(handled, len(recs)); markErr != nil {
				return markErr
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// handleBatchGuarded is like handleBatch, but treats a panic or runtime.Goexit as an error of the current record. The
// batch runs on its own goroutine, which Goexit may end.
func (m *Member) handleBatchGuarded(
	ctx context.Context, recs []record.Record, handle func(context.Context, GroupRecord) error,
) (handled int, err error) {
	before, aborted := m.tx.mark(), make(chan error)
	go guardHandler(func() error {
		handled, err = m.handleBatch(ctx, len(recs), func(held context.Context, i int) error {
			handled, before = i, m.tx.mark()
			return m.handleRecord(held, GroupRecord{recs[i], m.RecordID(i), &m.tx}, i == 0, handle)
		})
		return nil
	}, func(cause error) { aborted <- cause })
	if cause := <-aborted; cause != nil {
		m.tx.rollBack(before)
		m.worker.log.recordFailed(m.RecordID(handled), cause)
		return handled, cause
	}
	return handled, err
}

// handleBatch calls handle for each of the n records of a poll and returns how many succeeded. It stops early, without
// an error, if ctx is done or the member may have lost its keys. The next poll finds out what happened.
func (m *Member) handleBatch(ctx context.Context, n int, handle func(held context.Context, i int) error) (handled int, err error) {
	held, release := m.whileMember(context.WithoutCancel(ctx))
	defer release()
	waiting := withLongRunning(ctx, 0)
	for i := range n {
		if ctx.Err() != nil || held.Err() != nil || m.checkMembership(waiting) != nil {
			return i, nil
		}
		if err := m.worker.checkAbandoned(); err != nil {
			return i, err
		}
		before := m.tx.mark()
		if err := handle(held, i); err != nil {
			if m.tx.rollBack(before); errors.Is(err, errTxFull) || errors.Is(err, errWorkerStopped) {
				return i, nil
			}
			return i, unlessDone(held, err)
		}
		if keep, more, err := m.admitRecord(before, i == 0); !more {
			if keep {
				i++
			}
			if err != nil {
				m.worker.log.transactionRejected(err)
			}
			m.txRecords = max(i, 1)
			return i, err
		}
	}
	return n, nil
}

// whileMember returns a context that is canceled when the membership ends or the member is closed.
func (m *Member) whileMember(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for {
			m.mu.Lock()
			lost, changed := m.membershipErr != nil, m.changed
			m.mu.Unlock()
			if lost {
				return
			}
			select {
			case <-changed:
			case <-m.alive.Done():
				return
			case <-ctx.Done():
				return
			}
		}
	}()
	return ctx, cancel
}

// markProcessed marks the first n records of the last poll as processed, for the next poll or Close to commit. It
// moves the member back to the first unprocessed record, so that the rest are never committed.
func (m *Member) markProcessed(n, polled int) error {
	m.polls.RLock()
	defer m.polls.RUnlock()
	if n < polled {
		it := recordIterator{walker: walker{topic: m.topic}}
		it.setDelivery(m.polled.delivery)
		for range n {
			if _, err := it.step(); err != nil {
				return err
			}
		}
		at, err := decodeCursor(it.pos.cursor())
		if err != nil {
			return err
		}
		// Keep only the key ranges that the member still owns. releaseKeys may have returned some to the group
		// since the poll.
		m.at = at.Share(m.at.KeyRanges())
	}
	if len(m.at.KeyRanges()) > 0 {
		m.done = m.at.Encode()
	}
	return nil
}

package client

import (
	"context"
	"errors"
	"time"

	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// begin starts a poll or commit. The returned context is canceled when ctx is done or the member is closed. The
// caller must call end when finished.
func (m *Member) begin(ctx context.Context) (during context.Context, end func(), err error) {
	m.mu.Lock()
	over := m.closed || m.alive.Err() != nil
	if !over {
		m.wg.Add(1)
	}
	m.mu.Unlock()
	if over {
		return nil, nil, m.closedErr()
	}
	m.polls.RLock()
	during, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(m.alive, cancel)
	return during, func() {
		m.polls.RUnlock()
		stop()
		cancel()
		m.wg.Done()
	}, nil
}

// closedErr returns the error for an operation on a closed member or client.
func (m *Member) closedErr() error {
	if m.c.ctx.Err() != nil {
		return closedError("client")
	}
	return closedError("member")
}

// Poll waits for records assigned to this member and returns them. It adapts their number to what the
// application processes in about a second, because they cannot be reassigned in the meantime.
//
// Calling Poll marks the records of the previous call as processed. It first commits them like [Member.Commit],
// even if ctx is done. If the member was fenced, those records are redelivered and Poll rejoins the group
// without an error; use [OnFenced] to observe this.
//
// Poll waits through outages for as long as ctx allows. If records are missing, it returns a [*GapError] and
// the next call continues after the gap. Other errors are final: ctx is done, the member is closed, or the
// group or topic was deleted. See [Member.Tx] for the errors of a transaction.
func (m *Member) Poll(ctx context.Context) ([]record.Record, error) { return m.PollMax(ctx, 0) }

// PollMax is like [Member.Poll] but returns up to n records regardless of processing time. If n is 0, it is
// equivalent to Poll.
func (m *Member) PollMax(ctx context.Context, n int) ([]record.Record, error) {
	during, end, err := m.begin(ctx)
	if err != nil {
		return nil, err
	}
	defer end()
	m.pollFailure = nil
	if n == 0 {
		n = m.sizer.next(time.Now())
	}
	for until := time.Now().Add(m.cfg.wait); ; {
		recs, err := m.poll(during, n, until)
		late := !m.cfg.blocking && time.Until(until) <= 0
		switch {
		case m.alive.Err() != nil:
			return nil, m.closedErr()
		case status.CodeOf(err) == status.MemberFenced:
			// The next iteration rejoins the group.
		case status.CodeOf(err) == status.ReaderNotFound:
			return nil, status.New(status.ReaderNotFound,
				"group %q of topic %q was deleted: join again to create a new group", m.group, m.topic)
		case late && ctx.Err() == nil && status.Lookup(status.CodeOf(err)).Retryable && !status.IsPermanent(err):
			m.pollFailure = err
			return nil, nil
		case len(recs) > 0 || err != nil || late:
			m.sizer.observe(len(recs), time.Now())
			return recs, err
		}
	}
}

// PollFailure returns the error that made the last poll return no records, such as an unreachable broker or bucket. It
// returns nil if there were simply no records to read. Polls return an empty result only with [PollMaxWait].
// PollFailure must not be called concurrently with a poll.
func (m *Member) PollFailure() error { return m.pollFailure }

// poll commits the processed records, applies any new assignment, and fetches.
func (m *Member) poll(ctx context.Context, n int, until time.Time) ([]record.Record, error) {
	if err := m.commit(withLongRunning(ctx, 0)); err != nil {
		_, shrunk := errors.AsType[*shrinkError](err)
		if code := status.CodeOf(err); !shrunk && code != status.MemberFenced && code != status.ConditionFailed {
			return nil, err
		}
	}
	if m.txRecords > 0 {
		n = min(n, m.txRecords)
	}
	changed, err := m.applyAssignment(m.pollContext(ctx, until))
	if err != nil {
		return nil, err
	}
	wait := pollWait
	if !m.cfg.blocking {
		wait = min(max(time.Until(until), 0), pollWait)
	}
	return m.fetch(m.pollContext(ctx, until), changed, fetchConfig{wait: wait, maxRecords: n, maxBytes: readStep, forGroup: true})
}

// pollContext returns a context whose requests wait for a broker until the poll's deadline, if it has one.
func (m *Member) pollContext(ctx context.Context, until time.Time) context.Context {
	if m.cfg.blocking {
		return withLongRunning(ctx, 0)
	}
	return withLongRunning(ctx, max(time.Until(until), time.Millisecond))
}

// applyAssignment rejoins if the member was fenced, and applies any pending assignment. It returns a channel
// that is closed on the next change.
func (m *Member) applyAssignment(ctx context.Context) (<-chan struct{}, error) {
	m.mu.Lock()
	gone := m.membershipErr
	m.mu.Unlock()
	if status.CodeOf(gone) == status.MemberFenced {
		m.fence(gone)
		gone = m.join(ctx)
	}
	if gone != nil {
		return nil, gone
	}
	m.mu.Lock()
	next, changed := m.next, m.changed
	m.mu.Unlock()
	if next == nil {
		return changed, nil
	}
	// The assignment received by the heartbeat may predate the last commit, so fetch the current one. Then
	// acknowledge it, so that the group can immediately reassign the keys that this member gave up.
	res, err := m.sync(ctx, &quirev1.SyncGroupRequest{Member: m.id, Turn: m.generation})
	if err == nil {
		m.at, err = decodeCursor(res.Cursor)
	}
	if err == nil {
		m.done, m.committed = res.Cursor, res.Cursor
		m.mu.Lock()
		m.generation, m.next = res.Turn, nil
		changed = m.changed
		m.mu.Unlock()
		res, err = m.sync(ctx, &quirev1.SyncGroupRequest{Member: m.id, Turn: m.generation, HeardTurn: m.generation})
	}
	if status.CodeOf(err) == status.MemberFenced {
		m.fence(err)
	}
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.noteAssignment(res)
	return changed, nil
}

func decodeCursor(token string) (cursors.Cursor, error) {
	c, err := cursors.Decode(token)
	if err != nil {
		err = status.New(status.ProtocolViolation, "broker sent an invalid cursor: %w", err)
	}
	return c, err
}

// pollWait is the longest that one fetch waits for a record.
const pollWait = 20 * time.Second

// fetch waits for records. It returns none if the assignment changes first.
func (m *Member) fetch(ctx context.Context, changed <-chan struct{}, cfg fetchConfig) ([]record.Record, error) {
	if len(m.at.KeyRanges()) == 0 {
		timer := time.NewTimer(cfg.wait)
		defer timer.Stop()
		select {
		case <-changed:
			return nil, nil
		case <-timer.C:
			return nil, nil
		case <-ctx.Done():
			return nil, contextError(ctx, "polling "+m.topic)
		}
	}
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	ended := make(chan struct{})
	defer close(ended)
	go func() {
		select {
		case <-changed:
			cancel()
		case <-ended:
		}
	}()
	d, err := m.c.fetch(waiting, m.topic, FromCursor(m.at.Encode()), cfg)
	if err != nil {
		if ctx.Err() == nil && waiting.Err() != nil {
			return nil, nil
		}
		return nil, err
	}
	at, err := decodeCursor(d.cursor)
	if d.gap != nil {
		at, err = decodeCursor(d.begin())
	}
	if err != nil {
		return nil, err
	}
	if d.gap != nil {
		m.at = at
		return nil, &GapError{*d.gap}
	}
	recs, err := m.polled.load(m.topic, &d)
	if err == nil && len(recs) > 0 {
		err = m.checkMembership(ctx)
	}
	if status.CodeOf(err) == status.MemberFenced {
		m.fence(err)
	}
	if err != nil {
		return nil, err
	}
	m.at = at
	m.uncommitted += len(recs)
	return recs, nil
}

// Commit marks all polled records as processed and returns once the group has stored the position. If ctx is
// already done, for example after Ctrl-C, Commit still tries for one second.
//
// It fails with [status.MemberFenced] if the member's session expired and its keys were reassigned. The
// uncommitted records are then redelivered, and the next poll rejoins the group.
//
// The effects in [Member.Tx] are committed with the position, all or nothing.
func (m *Member) Commit(ctx context.Context) error {
	during, end, err := m.begin(ctx)
	if err != nil {
		return err
	}
	defer end()
	if err = m.commit(during); err != nil && m.alive.Err() != nil {
		// The member is being closed, and Close commits the position instead.
		return m.closedErr()
	}
	return err
}

// commit marks the polled records as processed and sends the position to the group.
func (m *Member) commit(ctx context.Context) error {
	if len(m.at.KeyRanges()) == 0 && (m.fenceErr != nil || m.tx.empty()) {
		m.tx.Reset()
		return m.fenceErr
	}
	if !m.tx.empty() {
		// Leave m.polled.busy set until the effects are committed, so that releaseKeys does not commit the position of
		// these records without their effects.
		return m.commitTx(ctx)
	}
	m.polled.busy = keyspaceBitmap{}
	if m.done = m.at.Encode(); m.done == m.committed {
		return nil
	}
	return m.withFarewell(ctx, m.sendCommit)
}

// withFarewell calls send. If that fails because ctx is done, it calls send again for up to farewellTimeout.
func (m *Member) withFarewell(ctx context.Context, send func(context.Context) error) error {
	err := send(ctx)
	if err != nil && ctx.Err() != nil && m.alive.Err() == nil {
		late, cancel := context.WithTimeout(withLongRunning(m.alive, 0), farewellTimeout)
		defer cancel()
		if told := send(late); late.Err() == nil {
			return told
		}
	}
	return err
}

// sendCommit asks the group to store the cursor up to which the application has finished processing.
func (m *Member) sendCommit(ctx context.Context) error {
	res, err := m.sync(ctx, &quirev1.SyncGroupRequest{Member: m.id, Turn: m.generation, HeardTurn: m.generation, Cursor: m.done})
	if status.CodeOf(err) == status.MemberFenced {
		m.fence(err)
	}
	if err != nil {
		return err
	}
	m.committed, m.uncommitted = m.done, 0
	m.mu.Lock()
	defer m.mu.Unlock()
	m.noteAssignment(res)
	return nil
}

// fence discards the member's position after its keys were reassigned. It calls the OnFenced callback once for
// each lost membership.
func (m *Member) fence(err error) {
	reported, event := m.fenceErr != nil, Fenced{Uncommitted: m.uncommitted, Err: err}
	m.at, m.done, m.committed, m.fenceErr, m.uncommitted = cursors.Cursor{}, "", "", err, 0
	m.tx.Reset()
	m.mu.Lock()
	m.membershipErr = err
	m.mu.Unlock()
	if !reported && m.cfg.onFenced != nil {
		(*m.cfg.onFenced)(event)
	}
}

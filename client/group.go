package client

import (
	"cmp"
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// Member is a member of a consumer group. Each record of the topic goes to one member, and records with the
// same key go to the same member, in order, until the key is reassigned. The broker stores the group's
// progress.
//
// Create a Member with [Group.Join] and poll it from one goroutine. Close may be called from any goroutine.
//
// Delivery is at least once. Records that were polled but not committed are redelivered if the member closes or
// dies, or its session expires. Effects in [Member.Tx] are applied exactly once. For other effects, use
// [Member.RecordID] to detect redeliveries.
type Member struct {
	c            *Client
	topic, group string
	cfg          memberConfig
	worker       *worker // nil unless Group.Process drives the member

	// alive is canceled when the member or its client is closed. wg tracks the heartbeat goroutine and any
	// running poll or commit.
	alive context.Context
	stop  context.CancelFunc
	wg    sync.WaitGroup

	// polls is a lock that guards the member's read positions. A poll or commit holds it for reading (there is
	// only one at a time), and releaseKeys holds it for writing.
	//
	// The field "at" is the position polled so far. The field "done" is the cursor up to which the application
	// has finished processing, and "committed" is the cursor that the group has stored.
	polls           sync.RWMutex
	at              cursors.Cursor
	done, committed string
	// fenceErr is the error with which the group expelled (fenced) this member, so that its polled records
	// could not be committed. It is cleared when the member rejoins.
	fenceErr error
	// uncommitted is the number of records that were polled and are not committed yet.
	uncommitted int
	// pollFailure is the transient error that made the last poll return no records, or nil.
	pollFailure error
	polled      polledRecords
	sizer       pollSizer
	// tx holds the effects of the uncommitted records. transactions counts the transactions committed since the member
	// last joined. txRecords, unless it is 0, limits the records per poll so that their effects are likely to fit in
	// one transaction.
	tx           Tx
	transactions uint64
	txRecords    int

	mu     sync.Mutex
	closed bool
	id     uint64
	// generation identifies the assignment that the member has applied. next is a newer assignment that is yet
	// to be applied, or nil.
	generation uint64
	next       *quirev1.SyncGroupResponse
	// changed is closed and replaced when the assignment or the membership changes.
	changed chan struct{}
	// membershipErr is non-nil if the membership has ended. Either the member was fenced, and rejoins on the
	// next poll, or the group was deleted.
	membershipErr error
	// lastSync is the start time of the latest successful request to the group.
	lastSync time.Time
}

type memberConfig struct {
	name     string
	session  time.Duration
	from     From
	blocking bool // polls block until there are records
	wait     time.Duration
	worker   workerConfig

	// The callbacks are stored as pointers because a func field would make the struct incomparable with ==.
	onFenced  *func(Fenced)
	onGap     *func(Gap)
	onFailure *func(context.Context, GroupRecord, error) error
}

// defaultSession matches the broker's default session timeout.
const defaultSession = 10 * time.Second

// MemberOption configures [Group.Join] and [Group.Process].
type MemberOption func(*memberConfig)

// MemberName sets the name that `quire group describe` shows for the member. It must be at most 249 bytes of
// UTF-8, without control characters. The default is the host name and the process ID.
func MemberName(name string) MemberOption { return func(cfg *memberConfig) { cfg.name = name } }

// MemberSessionTimeout sets the session timeout: the time without a heartbeat after which the member's keys are
// reassigned. It must be between one second and one hour, and defaults to 10 seconds. Heartbeats are sent in the
// background, so slow processing does not expire the session.
func MemberSessionTimeout(d time.Duration) MemberOption {
	return func(cfg *memberConfig) { cfg.session = d }
}

// StartAt sets the starting position of the group if Join creates it. The default is the start of the topic.
func StartAt(from From) MemberOption { return func(cfg *memberConfig) { cfg.from = from } }

// PollMaxWait makes [Member.Poll] return an empty result if no records arrive within d, even if the reason is that no
// broker is reachable. Use [Member.PollFailure] to distinguish an outage from an idle topic. By default, Poll waits
// indefinitely. A poll that has records to commit waits for the commit for as long as its context allows.
// [Group.Process] ignores this option.
func PollMaxWait(d time.Duration) MemberOption {
	return func(cfg *memberConfig) { cfg.blocking, cfg.wait = false, max(d, 0) }
}

// Join adds a member to the group, creating the group if it does not exist. Close the member when done.
func (g *Group) Join(ctx context.Context, opts ...MemberOption) (*Member, error) {
	m := &Member{c: g.c, topic: g.topic, group: g.name, cfg: memberConfig{blocking: true}, changed: make(chan struct{})}
	for _, o := range opts {
		o(&m.cfg)
	}
	if err := m.join(ctx); err != nil {
		return nil, err
	}
	m.alive, m.stop = context.WithCancel(g.c.ctx)
	m.wg.Go(m.heartbeatLoop)
	return m, nil
}

// join registers with the group under a new member ID.
func (m *Member) join(ctx context.Context) error {
	id := rand.Uint64() | 1
	res, err := m.sync(ctx, &quirev1.SyncGroupRequest{
		Member: id, Join: true, Name: cmp.Or(m.cfg.name, defaultConsumer()),
		SessionMs: uint32(millis(m.cfg.session)), Start: startOf(m.cfg.from),
	})
	if err != nil {
		return err
	}
	m.at, m.done, m.committed, m.fenceErr = cursors.Cursor{}, "", "", nil
	m.transactions = 0
	m.mu.Lock()
	defer m.mu.Unlock()
	m.id, m.generation, m.next, m.membershipErr = id, 0, nil, nil
	m.wake()
	m.noteAssignment(res)
	return nil
}

// sync sends a SyncGroup request and, if it succeeds, updates lastSync.
func (m *Member) sync(ctx context.Context, req *quirev1.SyncGroupRequest) (*quirev1.SyncGroupResponse, error) {
	if req.Topic, req.Group = m.topic, m.group; req.Cursor != "" {
		req.Transactions = m.transactions
	}
	began := time.Now()
	var res quirev1.SyncGroupResponse
	err := m.c.request(ctx, req, &res, "reading "+m.topic+" as group "+m.group)
	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil && began.After(m.lastSync) {
		m.lastSync = began
	}
	return &res, err
}

// checkMembership confirms that the member has not been fenced. It contacts the broker only if the session may
// have expired.
func (m *Member) checkMembership(ctx context.Context) error {
	m.mu.Lock()
	silence := time.Since(m.lastSync)
	m.mu.Unlock()
	if silence < cmp.Or(m.cfg.session, defaultSession) {
		return nil
	}
	_, err := m.sync(ctx, &quirev1.SyncGroupRequest{Member: m.id, Turn: m.generation, HeardTurn: m.generation})
	return err
}

// noteAssignment stores the assignment in res if it is new. The caller must hold m.mu.
func (m *Member) noteAssignment(res *quirev1.SyncGroupResponse) {
	switch {
	case res.Cursor == "":
	case res.Turn != m.generation:
		m.next = res
		m.wake()
	case m.next != nil && m.next.Turn < m.generation:
		// That assignment came in a late response. The broker would answer every heartbeat that names it at once.
		m.next = nil
	}
}

func (m *Member) wake() {
	close(m.changed)
	m.changed = make(chan struct{})
}

// heartbeatWait is how long the broker may hold a heartbeat while it waits for a new assignment.
const heartbeatWait = 3 * time.Second

// heartbeatLoop keeps the session alive and receives new assignments until the member is closed.
func (m *Member) heartbeatLoop() {
	for ctx := m.alive; ctx.Err() == nil; {
		m.mu.Lock()
		req := &quirev1.SyncGroupRequest{Member: m.id, Turn: m.generation, HeardTurn: m.generation, WaitMs: uint32(heartbeatWait.Milliseconds())}
		if m.next != nil {
			req.HeardTurn = m.next.Turn
		}
		gone, changed := m.membershipErr, m.changed
		m.mu.Unlock()
		if m.releaseKeys(ctx); gone != nil {
			select {
			case <-changed:
			case <-ctx.Done():
			}
			continue
		}
		res, err := m.sync(ctx, req)
		m.mu.Lock()
		switch {
		case req.Member != m.id: // the member has rejoined, so the response is stale
		case err == nil:
			m.noteAssignment(res)
		case status.CodeOf(err) == status.MemberFenced, status.CodeOf(err) == status.ReaderNotFound:
			m.membershipErr = err
			m.wake()
		}
		m.mu.Unlock()
		if err != nil {
			tasks.Pause(ctx, 100*time.Millisecond)
		}
	}
}

// closeTimeout limits the final commit of a member, and the final flush of a producer whose caller's context is
// already done.
const closeTimeout = 5 * time.Second

// Close commits the records marked as processed by [Member.Commit] or a later [Member.Poll], and leaves the
// group so that the member's keys are reassigned immediately. The records of the last poll are redelivered
// unless they were committed. A blocked Poll and all later polls and commits fail with [ErrClosed].
//
// Close takes no context, because it is often called after the program's context is canceled. It waits up to 5
// seconds for the broker. If it fails, uncommitted records are redelivered. Further calls do nothing.
func (m *Member) Close() error {
	m.mu.Lock()
	again := m.closed
	m.closed = true
	m.mu.Unlock()
	m.stop()
	m.wg.Wait()
	if again {
		return nil
	}
	ctx, cancel := context.WithTimeout(withLongRunning(m.c.ctx, 0), closeTimeout)
	defer cancel()
	if m.worker != nil {
		defer context.AfterFunc(m.worker.lastRequests, cancel)()
	}
	farewell := &quirev1.SyncGroupRequest{Member: m.id, Turn: m.generation, HeardTurn: m.generation, Leave: true}
	if m.done != m.committed && !m.tx.empty() {
		if err := m.sendTx(ctx); err != nil {
			_, _ = m.sync(ctx, farewell) // leave without committing; if that fails too, the session expires
			return err
		}
	}
	if m.done != m.committed {
		farewell.Cursor = m.done
	}
	_, err := m.sync(ctx, farewell)
	if code := status.CodeOf(err); farewell.Cursor == "" && (code == status.MemberFenced || code == status.ReaderNotFound) {
		return nil // no longer a member, and nothing to commit
	}
	return err
}

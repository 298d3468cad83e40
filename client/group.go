package client

import (
	"cmp"
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/lineage"
	"github.com/quirelog/quire/internal/tasks"
	"github.com/quirelog/quire/internal/wire"
	"github.com/quirelog/quire/internal/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// Member reads a topic together with the other members of a group: each record goes to one of
// them, and the records of a key to the same one, in their order, as long as that lives. The
// group remembers on the broker how far they are. Make one with [Client.Join], poll it from one
// goroutine, and close it, from any.
//
// Each record is worked on at least once: what was polled and not committed comes again when its
// member is closed or dies, or has said nothing for the time of its session. [Member.ID] tells a
// program what it has done already.
type Member struct {
	c            *Client
	topic, group string
	cfg          memberConfig

	// alive ends when the member is closed, or its client. Over is what runs for it: what tells the
	// group that it lives, and a poll or a commit.
	alive context.Context
	stop  context.CancelFunc
	over  sync.WaitGroup

	// polls is held for reading by a poll or a commit. What follows belongs to them, and to letGo. At is the
	// place up to which it has polled. Done and committed are the cursors up to which the program is done, and
	// up to which the group knows it.
	polls           sync.RWMutex
	at              lineage.Cursor
	done, committed string
	// refused is why what was polled before could not be committed, until it joins again.
	refused error
	// uncommitted is the number of records that were polled and are not committed yet.
	uncommitted int
	given       given
	hand        hand

	mu     sync.Mutex
	closed bool
	id     uint64
	// turn is the last one that it has followed, next the one to follow, if that is another.
	turn uint64
	next *quirev1.SyncGroupResponse
	// changed is closed and replaced when there is another turn, or none any more.
	changed chan struct{}
	// gone is why it is no member any more: others were given what it reads, and it joins again when it
	// polls, or the group was deleted.
	gone error
	// heard is when the last request began that the group has answered.
	heard time.Time
}

type memberConfig struct {
	name    string
	session time.Duration
	from    From
	patient bool // polls end only with records
	wait    time.Duration

	onFenced *func(Fenced) // a pointer keeps the struct comparable
}

// defaultSession is that of the broker.
const defaultSession = 10 * time.Second

// MemberOption says more about a [Client.Join].
type MemberOption func(*memberConfig)

// MemberName is what `quire group describe` shows of the member: at most 249 bytes of UTF-8, without
// control characters.
func MemberName(name string) MemberOption { return func(cfg *memberConfig) { cfg.name = name } }

// Session is for how long nothing may be heard of a member before others get what it reads: from
// a second to an hour, 10 seconds by default. The member is heard of in the background, however
// long the program works on its records.
func Session(d time.Duration) MemberOption { return func(cfg *memberConfig) { cfg.session = d } }

// BeginAt is where the group begins if there is none of this name yet; by default at the start
// of the topic.
func BeginAt(from From) MemberOption { return func(cfg *memberConfig) { cfg.from = from } }

// PollWait has a [Member.Poll] return without records when there were none for so long, also because
// no broker could be reached. By default it waits for ever. A poll that has something to commit waits for
// the broker as long as its context allows.
func PollWait(d time.Duration) MemberOption {
	return func(cfg *memberConfig) { cfg.patient, cfg.wait = false, max(d, 0) }
}

// Join makes the program a member of a group of readers of a topic. The first one to join makes the
// group.
func (c *Client) Join(ctx context.Context, topic, group string, opts ...MemberOption) (*Member, error) {
	m := &Member{c: c, topic: topic, group: group, cfg: memberConfig{patient: true}, changed: make(chan struct{})}
	for _, o := range opts {
		o(&m.cfg)
	}
	if err := m.join(ctx); err != nil {
		return nil, err
	}
	m.alive, m.stop = context.WithCancel(c.ctx)
	m.over.Go(m.live)
	return m, nil
}

// join makes it a new member.
func (m *Member) join(ctx context.Context) error {
	id := rand.Uint64() | 1
	res, err := m.sync(ctx, &quirev1.SyncGroupRequest{
		Member: id, Join: true, Name: m.cfg.name, SessionMs: uint32(millis(m.cfg.session)), Start: startOf(m.cfg.from),
	})
	if err != nil {
		return err
	}
	m.at, m.done, m.committed, m.refused = lineage.Cursor{}, "", "", nil
	m.mu.Lock()
	defer m.mu.Unlock()
	m.id, m.turn, m.next, m.gone = id, 0, nil, nil
	m.wake()
	m.hear(res)
	return nil
}

// sync tells the group something of the member.
func (m *Member) sync(ctx context.Context, req *quirev1.SyncGroupRequest) (*quirev1.SyncGroupResponse, error) {
	req.Topic, req.Group = m.topic, m.group
	began := time.Now()
	var res quirev1.SyncGroupResponse
	_, err := m.c.do(ctx, call{
		typ: wire.TypeSyncGroupRequest, req: req, want: wire.TypeSyncGroupResponse, resp: &res,
		again: always, waits: req.WaitMs > 0, cancel: true, doing: "reading " + m.topic + " as group " + m.group,
	})
	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil && began.After(m.heard) {
		m.heard = began
	}
	return &res, err
}

// still makes sure that this is a member, whose records nobody else has been given.
func (m *Member) still(ctx context.Context) error {
	m.mu.Lock()
	silence := time.Since(m.heard)
	m.mu.Unlock()
	if silence < cmp.Or(m.cfg.session, defaultSession) {
		return nil
	}
	_, err := m.sync(ctx, &quirev1.SyncGroupRequest{Member: m.id, Turn: m.turn, HeardTurn: m.turn})
	return err
}

// hear notes another turn. The caller has the lock.
func (m *Member) hear(res *quirev1.SyncGroupResponse) {
	if res.Cursor == "" || res.Turn == m.turn {
		return
	}
	m.next = res
	m.wake()
}

func (m *Member) wake() {
	close(m.changed)
	m.changed = make(chan struct{})
}

// liveWait is how long a member lets the broker wait for something to tell.
const liveWait = 3 * time.Second

// live has the broker hear of the member until that is closed.
func (m *Member) live() {
	for ctx := m.alive; ctx.Err() == nil; {
		m.mu.Lock()
		req := &quirev1.SyncGroupRequest{Member: m.id, Turn: m.turn, HeardTurn: m.turn, WaitMs: uint32(liveWait.Milliseconds())}
		if m.next != nil {
			req.HeardTurn = m.next.Turn
		}
		gone, changed := m.gone, m.changed
		m.mu.Unlock()
		if m.letGo(ctx); gone != nil {
			select {
			case <-changed:
			case <-ctx.Done():
			}
			continue
		}
		res, err := m.sync(ctx, req)
		m.mu.Lock()
		switch {
		case req.Member != m.id: // it has joined again
		case err == nil:
			m.hear(res)
		case status.CodeOf(err) == status.MemberFenced, status.CodeOf(err) == status.ReaderNotFound:
			m.gone = err
			m.wake()
		}
		m.mu.Unlock()
		if err != nil {
			tasks.Pause(ctx, 100*time.Millisecond)
		}
	}
}

// closeTime is how long a member or a producer may take to say what is left when it is closed, and the
// caller's time is over.
const closeTime = 5 * time.Second

// Close commits what the program is done with, as it has said by a [Member.Commit] or another
// [Member.Poll], and leaves the group, so that others get at once what this member has read. What was
// polled last comes again, unless it was committed. A poll that waits ends with [ErrClosed], and so does
// whatever comes later.
//
// It takes no context, since it is called when that of the program has often ended, and gives the broker
// 5 s. If it fails, what was not committed comes again. Closing again does nothing.
func (m *Member) Close() error {
	m.mu.Lock()
	again := m.closed
	m.closed = true
	m.mu.Unlock()
	m.stop()
	m.over.Wait()
	if again {
		return nil
	}
	farewell := &quirev1.SyncGroupRequest{Member: m.id, Turn: m.turn, HeardTurn: m.turn, Leave: true}
	if m.done != m.committed {
		farewell.Cursor = m.done
	}
	ctx, cancel := context.WithTimeout(lasting(m.c.ctx, 0), closeTime)
	defer cancel()
	_, err := m.sync(ctx, farewell)
	if code := status.CodeOf(err); farewell.Cursor == "" && (code == status.MemberFenced || code == status.ReaderNotFound) {
		return nil // it was no member any more, and has nothing to say
	}
	return err
}
